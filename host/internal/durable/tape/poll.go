package tape

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/capability"
)

// Poll is a guest's wait for the first of some events.
type Poll struct {
	Calls  []*Exchange
	Stream bool          // it also waits for a stream, which is always ready
	After  time.Duration // until its earliest timer; negative if it has none
}

// Ready reports whether there is an event other than a timer's.
func (p *Poll) Ready() bool {
	return p.Stream || slices.ContainsFunc(p.Calls, func(x *Exchange) bool { return x.Done })
}

// Poll notes or replays a wait. It returns true if the timer ended it.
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
	w := Wait{At: t.passed(time.Now().UnixNano()), Due: due}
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

// repeat returns from a wait for calls as the earlier run did. If the guest now waits for something else, it gets its
// oldest call.
func (t *Tape) repeat(p *Poll) (due bool) {
	var w Wait
	if t.waitsBefore(t.calls) {
		w, t.waits = t.waits[0], t.waits[1:]
		t.wasDue = w.Due
		defer t.step()
	} else if t.repeating() { // another version of the guest may poll once more before it looks at its timers
		w.Due, t.wasDue = t.wasDue, false
		if at, ok := t.leftAfter(p); ok { // the earlier run may have found its timer due without any poll
			w.At, w.Due = at, true
		}
	}
	t.keepWait(w)
	t.passed(w.At)
	for _, x := range p.Calls {
		if slices.Contains(w.Ready, x.ID) {
			t.run.Finish(x)
		}
	}
	if due = w.Due && p.After >= 0; !due && !p.Ready() {
		t.run.Finish(p.Calls[0])
	}
	return due
}

// leftAfter returns when an earlier run cancelled one of these calls, if the timer came first. Once the clock is there, it
// returns false, so the guest cannot poll for ever.
func (t *Tape) leftAfter(p *Poll) (at int64, ok bool) {
	for _, x := range p.Calls {
		if !x.Replayed || x.Err == nil || x.Err.Error() != capability.ErrLeft.Error() { // a journal keeps only the text
			continue
		}
		if p.After >= 0 && x.at > t.now && x.at-t.now >= int64(p.After) {
			return x.at, true
		}
	}
	return 0, false
}

// waitsBefore reports whether a wait that has not been repeated came before a call. Only journals know this order.
func (t *Tape) waitsBefore(call int) bool {
	if t.repeating() && call < len(t.waited) {
		return len(t.replay.Waits)-len(t.waits) < t.waited[call]
	}
	return len(t.waits) > 0
}

// skipWaits passes over the waits before a call that the guest has not repeated. A new version may ask less often whether
// its requests have an answer, and still make the same calls.
func (t *Tape) skipWaits(call int) {
	t.wasDue = false
	for t.waitsBefore(call) {
		t.waits = t.waits[1:]
		t.step()
	}
}
