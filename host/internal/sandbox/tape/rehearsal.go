package tape

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Rehearsal configures a warm-up run. That is a lenient replay, whose record may come from another machine, and whose
// guest may make different first calls. Only timers advance the clock. The recorded times of the answers count from the
// beginning of the run, and only decide the order of the answers.
type Rehearsal struct {
	// Asked is called for each call, with its answer. recorded is false if the record has no matching call.
	Asked func(x *capability.Exchange, recorded bool)
	Drawn int // how many random bytes the guest has read
	// Drew is called for each draw, if it is set.
	Drew func(size int)

	seed    []byte
	began   int64 // when the recorded run began
	streams map[int]*rand.ChaCha8
}

type variationsKey struct{}

// WithVariations returns a context for a start that also checks its warm image with messages that differ from the samples.
func WithVariations(ctx context.Context) context.Context {
	return context.WithValue(ctx, variationsKey{}, true)
}

// Varies reports whether a context comes from WithVariations.
func Varies(ctx context.Context) bool { return ctx.Value(variationsKey{}) != nil }

// Rehearse returns the tape of a warm-up run.
func Rehearse(run Run, replay *Record, r *Rehearsal) *Tape {
	t := New(run, &Record{Incomplete: "the run is a rehearsal"}, Options{Replay: replay})
	t.rehearsal = r
	r.seed = replay.Seed
	r.began = replay.Began
	r.streams = map[int]*rand.ChaCha8{}
	return t
}

// maxStreams bounds Rehearsal.streams.
const maxStreams = 1024

// Read returns random bytes from a separate stream for each size of b. So a run that seeds one more generator still
// makes the same ids.
func (r *Rehearsal) Read(b []byte) (int, error) {
	size := min(len(b), maxStreams)
	if r.streams[size] == nil {
		r.streams[size] = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, r.seed, size)))
	}
	r.Drawn += len(b)
	if r.Drew != nil {
		r.Drew(len(b))
	}
	return r.streams[size].Read(b)
}

// cue answers a call of a warm-up run. Targets depend on settings and may contain ids, so the next recorded call with
// the same name is good enough. But a Tentative call needs the same target, because its target says what the call does.
func (r *Rehearsal) cue(x *Exchange, c *capability.Call, left *unrepeated) {
	recorded := left.take(
		func(old *capability.Call) bool { return old.Name == c.Name && old.Target == c.Target },
		func(old *capability.Call) bool { return old.Name == c.Name && !x.Op.Tentative })
	x.replay(recorded)
	x.due = r.began + x.at
	x.at = 0
	if x.unanswered {
		x.due = math.MaxInt64
	}
	r.Asked(&x.Exchange, recorded != nil)
}

// improvise ends a wait of a warm-up run with the earliest answer, or with the timer if the timer is earlier.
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

// minStep is the least time that a poll takes, so that the clock advances for a guest that polls without waiting.
const minStep = 100 * time.Microsecond
