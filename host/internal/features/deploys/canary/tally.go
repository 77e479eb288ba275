package canary

import (
	"container/list"
	"fmt"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

const (
	// A run hangs if it takes hangFactor times as long as the serving version's slow runs, and at least minPatience.
	hangFactor  = 5
	minPatience = 10 * time.Second
	// newPatience is the least time for a message that the serving version may not know, and may therefore be no measure of.
	newPatience = time.Minute
)

// state says which messages a canary gets.
type state int

const (
	open     state = iota // its share, and those that it claims
	accepted              // those that it claims, until its version serves on this host
	failing               // only durable messages that have begun on it
	rejected              // the same, and its runs are interrupted
)

// Tally has the messages of a canary on this host. Its methods may be called concurrently.
//
// A success counts only when all messages that began before it have ended. Otherwise a canary that hangs on half of its
// messages would collect enough successes before its first failure.
type Tally struct {
	mu      sync.Mutex
	running list.List     // of *run, oldest first
	pending record.Counts // not stored yet
	stored  int           // the failures of all hosts, including the failures that Store is passing on
	ended   state         // open until Accept or Reject
}

// run is a message in flight. Tally.mu guards its fields until Tally.release.
type run struct {
	turn      *list.Element
	successes int // of later messages, which wait for this one
	began     time.Time
	isNew     bool          // see newPatience
	interrupt func()        // nil when the canary's run is over, or was interrupted
	hung      string        // the error of a run that was interrupted because it hangs
	excusedBy time.Duration // a longer run of the serving version shows that it has not hung
	rejected  bool          // the run was interrupted by Reject
}

func (t *Tally) begin(interrupt func(), isNew bool) *run {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &run{began: time.Now(), isNew: isNew, interrupt: interrupt}
	r.turn = t.running.PushBack(r)
	if t.ended == rejected {
		r.rejected = true
		r.stop()
	}
	return r
}

func (r *run) stop() {
	r.interrupt()
	r.interrupt = nil
}

// release follows the canary's run, so that no interruption can reach the next run of the message.
func (t *Tally) release(r *run) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r.interrupt = nil
}

func (t *Tally) end(r *run, counts record.Counts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	counts.Succeeded += r.successes
	if earlier := r.turn.Prev(); earlier != nil {
		earlier.Value.(*run).successes += counts.Succeeded
		counts.Succeeded = 0
	}
	t.running.Remove(r.turn)
	t.pending.Add(counts)
}

// eachRun calls f for the runs that can be interrupted. The caller holds mu.
func (t *Tally) eachRun(f func(*run)) {
	for e := t.running.Front(); e != nil; e = e.Next() {
		if r := e.Value.(*run); r.interrupt != nil {
			f(r)
		}
	}
}

// state returns the canary's state. After enough failures it gets no messages, even if the store is out of reach.
func (t *Tally) state(r record.Rules) state {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended == open && r.Judge(record.Counts{Failed: t.stored + t.pending.Failed}) != record.Running {
		return failing
	}
	return t.ended
}

// Activity reports whether the canary has messages in flight on this host, and counts that are not stored yet.
func (t *Tally) Activity() (running, unstored bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running.Len() > 0, t.pending != record.Counts{}
}

// Accept stops drawing messages for the canary.
func (t *Tally) Accept() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = accepted
}

// Reject interrupts the canary's runs, and gives their messages to the serving version.
func (t *Tally) Reject() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = rejected
	t.eachRun(func(r *run) {
		r.rejected = true
		r.stop()
	})
}

// EndHangs interrupts the runs that hang. slow is how long the slow runs of the serving version take, or 0 if that is not known.
func (c *Canary) EndHangs(slow time.Duration, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.eachRun(func(r *run) {
		patience, why := c.Rules.Patience(), "the canary's patience"
		r.excusedBy = patience
		if patience == 0 && slow > 0 {
			patience = max(hangFactor*slow, minPatience)
			if r.isNew {
				patience = max(patience, newPatience)
			}
			r.excusedBy = patience / hangFactor
			why = fmt.Sprintf("and the serving version needs at most %v for 99%% of its runs; if the canary needs more, deploy it with --patience", slow)
		}
		if patience > 0 && now.Sub(r.began) > patience {
			r.hung = fmt.Sprintf("the run had not ended after %v, %s", patience, why)
			r.stop()
		}
	})
}

// Store passes the counts that are not stored yet to add, which returns the sum of all hosts.
//
// After an error the counts may or may not be stored. Failures are then passed again and successes are not, so that an error never
// helps a canary.
func (t *Tally) Store(add func(record.Counts) (record.Counts, error)) (record.Counts, error) {
	t.mu.Lock()
	taken := t.pending
	t.pending = record.Counts{}
	t.stored += taken.Failed
	t.mu.Unlock()
	sum, err := add(taken)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.stored = sum.Failed
		return sum, nil
	}
	t.stored -= taken.Failed
	taken.Succeeded = 0
	taken.Add(t.pending)
	t.pending = taken
	return sum, err
}
