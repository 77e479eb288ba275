package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/compile"
	"github.com/guesthand/guesthand/host/engine/internal/samples"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
)

// rehearsal is a replay of a sample. It calls nothing outside, and logs nothing.
type rehearsal struct {
	samples.Trace
	end   abi.End
	took  time.Duration
	ended time.Time // by the guest's clock

	unrecorded string // the first call for which the sample has no answer
	guessed    bool   // a library's own question was among those
	leaves     string // what no image can keep
}

func (r *rehearsal) succeeded() bool {
	return r.end.Cause == abi.Returned && r.end.Outcome.Kind == abi.Success
}

// fault returns why the run does not stand for its sample, or "".
func (r *rehearsal) fault() string {
	switch {
	case r.unrecorded != "":
		return "has no answer for the call " + r.unrecorded
	case !r.succeeded():
		return "does not succeed: " + joinText(r.end.Word(), r.end.Text, ": ")
	}
	return ""
}

// everyGrant is the StandIn of a rehearsal, because `guesthand test` needs no grant for a listed call. The tape answers.
type everyGrant struct{}

func (everyGrant) Has(string) bool { return true }

func (everyGrant) Answer(string, *OutsideCall) (Answer, error) {
	return Answer{}, capability.ErrUnavailable
}

// rehearsalCall returns a Call that replays a record. Its tape tells watch.
func (m *Module) rehearsalCall(record *tape.Record, watch *tape.Rehearsal) *Call {
	c := &Call{Input: (*Record)(record).Input()}
	c.Logger, c.StandIn = slog.New(slog.DiscardHandler), everyGrant{}
	c.prepare(m)
	c.noteBucket(record)
	c.run.tape = tape.Rehearse((*runner)(c), record, watch)
	c.begin(time.Now(), m.cfg.StartTimeout)
	return c
}

// rehearse replays a record on an instance, and leaves the memory as it is then. An error means that the host has ended it.
func (m *Module) rehearse(ctx context.Context, inst *instance, record tape.Record) (*rehearsal, error) {
	r, watch := new(rehearsal), new(tape.Rehearsal)
	c := m.rehearsalCall(&record, watch)
	watch.Asked = func(x *capability.Exchange, recorded bool) { r.asked(c, x, recorded) }
	defer context.AfterFunc(ctx, func() { c.Stop(abi.Cancelled) })()
	m.call(c, inst, &r.end)
	for _, s := range c.run.sessions {
		if own, ok := s.Session.(capability.Rehearser); ok {
			r.leaves = cmp.Or(r.leaves, own.Leaves())
		}
		if h, ok := s.Session.(capability.Holder); ok && !h.Ends(&r.end) {
			r.leaves = cmp.Or(r.leaves, "unfinished calls of "+s.kind.Name)
		}
	}
	if inst.spoiled != "" {
		r.leaves = cmp.Or(r.leaves, "a goroutine, a promise or a timer behind")
	}
	inst.memory.bodies = 0
	r.Drawn, r.ended = watch.Drawn, time.Unix(0, c.run.tape.Now())
	r.noteEnd(c)
	if r.end.Cause == abi.Interrupted {
		return nil, errors.New(r.end.Text)
	}
	return r, context.Cause(ctx)
}

func (r *rehearsal) asked(c *Call, x *capability.Exchange, recorded bool) {
	role := capability.Role{Target: x.Target}
	if own, ok := c.session(x.Kind).(capability.Rehearser); ok {
		role = own.Rehearse(x)
	}
	if !recorded && !role.Answered {
		r.unrecorded = cmp.Or(r.unrecorded, x.Name+" "+role.Target)
		r.guessed = r.guessed || role.Aside
	}
	r.Call(&x.Call, role)
	if r.Full() {
		c.abort(abi.Limit, "its calls are too many to compare; use a smaller sample")
	}
}

// noteEnd leaves out the text of an error, because that may have addresses in the memory.
func (r *rehearsal) noteEnd(c *Call) {
	r.Add("the outcome", fmt.Sprintln(r.end.Cause, r.end.Outcome.Code, int64(r.end.Outcome.Delay)), nil)
	r.Add("what the host refuses", fmt.Sprintln(c.run.worst.Class, c.run.strict, c.run.keepSends), nil)
	r.Add("the result", "", c.run.output)
	r.Add("the state", fmt.Sprint(c.run.stateSet), c.run.state)
	for _, s := range c.run.sends {
		payload := s.Message.Payload
		s.Message.Payload = nil
		r.Add("a message to "+s.Queue, fmt.Sprintln(s.Queue, int64(s.Delay), s.Message), payload)
	}
}

// stage gives each rehearsal the fresh memory of one image, as messages get it.
type stage struct {
	m    *Module
	snap *snapshot
	inst *instance // nil until a rehearsal needs it
}

// open makes sure that the stage has an instance.
func (s *stage) open() (err error) {
	if s.inst == nil {
		var c Call
		c.prepare(s.m)
		s.inst, err = s.m.fromSnapshot(&c, s.snap)
	}
	return err
}

func (s *stage) rehearse(ctx context.Context, record tape.Record) (*rehearsal, error) {
	if err := s.open(); err != nil {
		return nil, err
	}
	began, used := time.Now(), compile.ProcessorTime()
	r, err := s.m.rehearse(ctx, s.inst, record)
	if err != nil {
		return nil, err
	}
	if r.end.Cause != abi.Returned || !s.inst.restore() || !s.inst.files.end() {
		s.close()
	}
	r.took = min(time.Since(began), compile.ProcessorTime()-used) // other processes add to one, other goroutines to the other
	return r, nil
}

func (s *stage) close() {
	if s.inst != nil {
		s.inst.close()
		s.inst = nil
	}
}
