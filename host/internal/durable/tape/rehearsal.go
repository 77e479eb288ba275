package tape

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/capability"
)

// Rehearsal makes a replay fit for a record from another machine, and for memories that make different first calls. Only
// timers move the clock. The times of the answers count from the beginning of the run, and only decide their order.
type Rehearsal struct {
	// Asked gets each call with its answer. recorded is false if the record has none.
	Asked func(x *capability.Exchange, recorded bool)
	Drawn int // random bytes

	seed    []byte
	streams map[int]*rand.ChaCha8
}

// Rehearse returns the tape of a rehearsal.
func Rehearse(run Run, replay *Record, r *Rehearsal) *Tape {
	t := New(run, &Record{Incomplete: "the run is a rehearsal"}, Options{Replay: replay})
	t.rehearsal = r
	r.seed, r.streams = replay.Seed, map[int]*rand.ChaCha8{}
	return t
}

// maxStreams bounds Rehearsal.streams.
const maxStreams = 1024

// Read has a stream of random bytes for each size. So a run that seeds one more generator still makes the same ids.
func (r *Rehearsal) Read(b []byte) (int, error) {
	size := min(len(b), maxStreams)
	if r.streams[size] == nil {
		r.streams[size] = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, r.seed, size)))
	}
	r.Drawn += len(b)
	return r.streams[size].Read(b)
}

// cue answers a call. Addresses depend on settings and may have ids in them, so the next call of that name will do. The
// target of a Tentative call says what it does, so that must be the same.
func (t *Tape) cue(x *Exchange, c *capability.Call) {
	i := slices.IndexFunc(t.left, func(r *capability.Call) bool { return r.Name == c.Name && r.Target == c.Target })
	if i < 0 && !x.Op.Tentative {
		i = slices.IndexFunc(t.left, func(r *capability.Call) bool { return r.Name == c.Name })
	}
	var recorded *capability.Call
	if i >= 0 {
		recorded = t.left[i]
		t.left = slices.Delete(t.left, i, i+1)
	}
	x.replay(recorded)
	x.due, x.at = t.replay.Began+x.at, 0
	if x.unanswered {
		x.due = math.MaxInt64
	}
	t.rehearsal.Asked(&x.Exchange, recorded != nil)
}

// improvise ends a wait with the earliest answer, or with the timer if that comes before.
func (t *Tape) improvise(p *Poll) (due bool) {
	if p.Ready() {
		return false
	}
	next := slices.MinFunc(p.Calls, func(a, b *Exchange) int { return cmp.Compare(a.due, b.due) })
	if p.After >= 0 && int64(p.After) < next.due-t.now {
		t.sleep(max(p.After, minStep))
		return true
	}
	t.run.Finish(next)
	return false
}

// minStep lets time pass for a guest that polls without waiting.
const minStep = 100 * time.Microsecond
