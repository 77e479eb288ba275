package tape

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Ask records a call before it is made. If an earlier run has the answer, Ask stores that answer in x, and sets
// x.Replayed.
func (t *Tape) Ask(x *Exchange) {
	if t.CatchUp(); t.durable != nil && !x.Op.Tentative {
		t.writer.commit()
	}
	c := x.Call
	if x.Op.Noted != nil {
		c = x.Op.Noted(c)
	}
	if t.grow(entrySize + len(c.Target) + len(c.Body) + headerSize(c.Header)) {
		kept := c
		kept.Header = c.Header.Clone()
		kept.Body = bytes.Clone(c.Body)
		t.record.Calls = append(t.record.Calls, kept)
	}
	x.index = t.calls
	t.asked = t.now
	t.calls++
	switch {
	case t.durable != nil:
		t.meet(x, &c)
	case t.rehearsal != nil:
		t.rehearsal.cue(x, &c, &t.left)
	case t.replay != nil:
		t.followResumes()
		x.replay(t.left.find(&c))
	}
}

// Omits reports whether this run repeats an earlier run that did not make a call with this name at this point. t may be
// nil.
func (t *Tape) Omits(c *capability.Call) bool {
	if t == nil {
		return false
	}
	switch t.CatchUp(); {
	case t.replay == nil:
		return false
	case t.durable != nil:
		return len(t.past) == 0 || t.past[0].Name != c.Name
	}
	return !slices.ContainsFunc(t.left, func(r *capability.Call) bool { return r.Name == c.Name })
}

func headerSize(h map[string][]string) (n int) {
	for name, values := range h {
		for _, v := range values {
			n += len(name) + len(v)
		}
	}
	return n
}

// unrepeated has the calls of a record that the guest has not repeated yet.
type unrepeated []*capability.Call

// take removes and returns the first call that is best, or else the first that will do. It returns nil if there is neither.
func (u *unrepeated) take(best, willDo func(*capability.Call) bool) *capability.Call {
	i := slices.IndexFunc(*u, best)
	if i < 0 {
		i = slices.IndexFunc(*u, willDo)
	}
	if i < 0 {
		return nil
	}
	r := (*u)[i]
	*u = slices.Delete(*u, i, i+1)
	return r
}

// find returns the recorded call that a call repeats: an identical call, or else the next call with the same name and
// target. It returns nil if the record has neither.
func (u *unrepeated) find(o *capability.Call) *capability.Call {
	same := func(r *capability.Call) bool { return r.Name == o.Name && r.Target == o.Target }
	return u.take(func(r *capability.Call) bool { return same(r) && r.Same(o) }, same)
}

// replay gives x the answer of a recorded call. recorded is nil if the record has no matching call.
func (x *Exchange) replay(recorded *capability.Call) {
	x.Replayed = true
	switch {
	case recorded == nil && x.Op.Unrecorded == nil:
		x.Err = fmt.Errorf("%w: the recorded run did not ask for this", capability.ErrUnavailable)
	case recorded == nil:
		if x.Err = x.Op.Unrecorded(); x.Err == nil {
			x.Answer = &capability.Answer{}
		}
	case recorded.Answer == nil:
		x.unanswered = true
		x.Err = capability.ErrLeft
	default:
		x.recall(recorded.Answer)
	}
}

// recall sets the answer that an earlier run got.
func (x *Exchange) recall(a *capability.Answer) {
	x.Replayed = true
	x.at = a.At
	x.Answer = nil
	if x.Err = x.Kind.Restore(a.Error, a.Kind); x.Err == nil {
		x.Answer = &capability.Answer{Status: a.Status, Header: a.Header.Clone(), Body: a.Body}
	}
}

// Answered notes the answer that the guest gets now.
func (t *Tape) Answered(x *Exchange) {
	if x.unanswered {
		t.run.TimeOut()
	}
	if x.expired != nil {
		x.renewed()
	}
	if t.durable != nil && t.writer.held != nil && x.write && !x.Op.Tentative && !t.run.MidStep() {
		// Commit the held steps now, or a later failure would lose the answer to this write.
		t.writer.commit()
	}
	relays := len(t.waits) > 0 && t.waits[0].Relayed
	if t.repeating() && !t.run.Busy() && !relays {
		// The guest has no open call, so it will not repeat any further wait before its next call.
		t.skipWaits(t.calls)
	}
	a := new(capability.Answer)
	a.Error, a.Kind = x.Kind.Describe(x.Err)
	if x.Err == nil {
		*a = *x.Answer
	}
	a.At = x.at
	if !x.Replayed {
		a.At = t.realTime()
	}
	a.At = t.passed(a.At)
	if t.grow(len(a.Body)+headerSize(a.Header)) && x.index < len(t.record.Calls) {
		t.record.Calls[x.index].Answer = a
	}
	switch {
	case t.durable == nil:
	case x.Replayed:
		t.step()
	default:
		s := stepAnswer(x.index, a)
		s.Expired = t.renewals.sourcesOf(x.Expired)
		t.writer.store(Step{Answer: s}, x.write)
	}
}

// Left records that the guest has cancelled a call. Without this step, the next durable run would make the call again.
func (t *Tape) Left(x *Exchange) {
	if t.durable != nil {
		x.Answer = nil
		x.Err = capability.ErrLeft
		t.Answered(x)
	}
}

// Check calls check to learn whether a queue would accept a message, and records a refusal. A replay returns the
// recorded result instead. t may be nil.
func (t *Tape) Check(k *capability.Kind, check func() error) (err error) {
	if t == nil {
		return check()
	}
	r := RefusedSend{Send: t.checks}
	t.checks++
	if t.replay == nil {
		err = check()
	} else if i := slices.IndexFunc(t.replay.Refused, func(old RefusedSend) bool { return old.Send == r.Send }); i >= 0 {
		err = k.Restore(t.replay.Refused[i].Error, t.replay.Refused[i].Kind)
	}
	if err == nil {
		return nil
	}
	r.Error, r.Kind = k.Describe(err)
	t.note(Step{Refused: &r})
	if t.grow(entrySize) {
		t.record.Refused = append(t.record.Refused, r)
	}
	return err
}
