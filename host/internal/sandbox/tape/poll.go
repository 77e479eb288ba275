package tape

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Poll is a guest's wait for the first of some events.
type Poll struct {
	Calls  []*Exchange
	Stream bool          // true if the guest also waits for a stream, which is always ready
	After  time.Duration // the time until the guest's earliest timer; negative if it has none
}

// Ready reports whether a stream or a call is ready, so that the guest need not wait.
func (p *Poll) Ready() bool {
	return p.Stream || slices.ContainsFunc(p.Calls, func(x *Exchange) bool { return x.Done })
}

// Poll waits for an event and records the result, or replays a recorded wait. It returns true if the timer ended the
// wait.
func (t *Tape) Poll(p *Poll) (due bool) {
	switch {
	case len(p.Calls) == 0 && p.Stream:
		return false
	case len(p.Calls) == 0:
		t.sleep(p.After)
		return true
	case t.rehearsal != nil:
		return t.improvise(p)
	case t.replay != nil:
		return t.repeat(p)
	}
	due = t.run.Poll(p)
	w := Wait{At: t.passed(t.realTime()), Due: due}
	for _, x := range p.Calls {
		w.Relayed = w.Relayed || !x.Op.Taped()
		if x.Done {
			w.Ready = append(w.Ready, x.ID)
		}
	}
	t.note(Step{Wait: &w})
	t.keepWait(w)
	return due
}

func (t *Tape) keepWait(w Wait) {
	if t.grow(entrySize) {
		t.record.Waits = append(t.record.Waits, w)
	}
}

// repeat ends a wait for calls in the way that the earlier run's wait ended. If the guest now waits for something else,
// its oldest call is finished.
func (t *Tape) repeat(p *Poll) (due bool) {
	var w Wait
	if t.waitsBefore(t.calls) {
		w = t.waits[0]
		t.waits = t.waits[1:]
		t.wasDue = w.Due
		defer t.step()
	} else if t.repeating() {
		// Another version of the guest may poll once more before it looks at its timers, so report the timer again.
		w.Due = t.wasDue
		t.wasDue = false
		if at, ok := p.leftAfter(t.now); ok { // The earlier run may have found its timer due without polling, and cancelled the call.
			w.At = at
			w.Due = true
		}
	}
	t.keepWait(w)
	t.passed(w.At)
	for _, x := range p.Calls {
		if slices.Contains(w.Ready, x.ID) {
			t.run.Finish(x)
		}
	}
	due = w.Due && p.After >= 0
	if !due && !p.Ready() {
		t.run.Finish(p.Calls[0])
	}
	return due
}

// leftAfter returns the time at which an earlier run cancelled one of the polled calls, if the poll's timer expires by
// then. ok is false once the clock has reached that time, so that the guest cannot poll for ever.
func (p *Poll) leftAfter(now int64) (at int64, ok bool) {
	for _, x := range p.Calls {
		if !x.Replayed || x.Err == nil || x.Err.Error() != capability.ErrLeft.Error() {
			// Compare the texts, because a journal keeps only the text of this error.
			continue
		}
		if p.After >= 0 && x.at > now && x.at-now >= int64(p.After) {
			return x.at, true
		}
	}
	return 0, false
}

// waitsBefore reports whether a recorded wait that is not repeated yet came before the call with this index. Only
// journals know that order, so for a record any remaining wait counts.
func (t *Tape) waitsBefore(call int) bool {
	if t.repeating() && call < len(t.waited) {
		return len(t.replay.Waits)-len(t.waits) < t.waited[call]
	}
	return len(t.waits) > 0
}

// skipWaits skips the recorded waits before a call that the guest has not repeated. A new version of the guest may poll
// less often for its answers, and still make the same calls.
func (t *Tape) skipWaits(call int) {
	t.wasDue = false
	for t.waitsBefore(call) {
		t.waits = t.waits[1:]
		t.step()
	}
}
