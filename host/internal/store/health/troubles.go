package health

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

const (
	// caughtFor is how long a caught refusal stays a trouble.
	caughtFor = time.Hour
	// OftenCutOff is the number of interruptions and stalls from which a message may never get to its end.
	OftenCutOff = 3
)

// Trouble is something wrong with a job's runs that is not a failure.
type Trouble struct {
	CutOff      bool   // messages keep starting again
	Starting    bool   // instances do; if neither is set, runs have caught a refusal
	What        string // stays the same while the cause changes
	Cause       string
	Count       int // of those messages, instances or runs
	First, Last time.Time
}

// Troubles keeps those of one job. The zero value is ready for use, and the methods may be called concurrently.
type Troubles struct {
	Starts Starts // List does not include it

	mu     sync.Mutex
	caught []Trouble
	cutOff []*string // describes each such message that runs now
}

// Caught notes a run that has succeeded after a refusal. what must be one of a few fixed texts.
func (t *Troubles) Caught(what, cause string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire()
	now := time.Now().UTC()
	i := slices.IndexFunc(t.caught, func(one Trouble) bool { return one.What == what })
	if i < 0 {
		i = len(t.caught)
		t.caught = append(t.caught, Trouble{What: what, First: now})
	}
	one := &t.caught[i]
	one.Cause = cause
	one.Last = now
	one.Count++
}

func (t *Troubles) expire() {
	t.caught = slices.DeleteFunc(t.caught, func(one Trouble) bool { return time.Since(one.Last) > caughtFor })
}

// StartsAgain notes the run of a message that was cut off that many times. Call ended after the run.
func (t *Troubles) StartsAgain(id string, times int) (ended func()) {
	cause := fmt.Sprintf("%s was interrupted %d times", drivers.Abridge(id, maxCause), times)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cutOff = append(t.cutOff, &cause)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.cutOff = slices.DeleteFunc(t.cutOff, func(other *string) bool { return other == &cause })
	}
}

// List returns the current troubles.
func (t *Troubles) List() []Trouble {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire()
	all := slices.Clone(t.caught)
	if n := len(t.cutOff); n > 0 {
		all = append(all, Trouble{CutOff: true, What: "its messages keep starting again", Cause: *t.cutOff[0], Count: n})
	}
	return all
}
