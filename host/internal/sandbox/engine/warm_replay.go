package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/samples"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// sampleRun is one replay of a sample. It calls nothing outside, and logs nothing.
type sampleRun struct {
	samples.Trace // everything about the run that could be seen from outside
	end           abi.End
	took          time.Duration
	ended         time.Time // by the guest's clock

	unrecorded string // the first call for which the sample has no answer, or ""
	// unrecordedAside is true if one of the calls without an answer was a library's own question, such as for the schema.
	unrecordedAside bool
	leftover        string // what the run has left unfinished, which no image can keep; or ""
}

// fault returns why the run does not represent its sample, or "".
func (r *sampleRun) fault() string {
	switch {
	case r.unrecorded != "":
		return "has no answer for the call " + r.unrecorded
	case r.end.Cause != abi.Returned || r.end.Outcome.Kind != abi.Success:
		return "does not succeed: " + joinText(r.end.Word(), r.end.Text, ": ")
	}
	return ""
}

// everyGrant is the StandIn of a sample's replay. A sample comes from `guesthand test`, where a call needs no grant, so the
// replay must not need one either. The tape answers the calls, so Answer is never reached.
type everyGrant struct{}

func (everyGrant) Has(string) bool { return true }

func (everyGrant) Answer(string, *OutsideCall) (Answer, error) {
	return Answer{}, capability.ErrUnavailable
}

// newSampleCall returns a Call that replays a record. The Call's tape reports the guest's calls to observer.
func newSampleCall(m *Module, record *tape.Record, observer *tape.Rehearsal) *Call {
	c := &Call{Input: (*Record)(record).Input()}
	c.Logger = slog.New(slog.DiscardHandler)
	c.StandIn = everyGrant{}
	c.prepare(m)
	c.run.recording.beginSample(record, observer)
	c.run.watchdog.begin(time.Now(), m.cfg.StartTimeout)
	return c
}

// replaySample replays a record on an instance, and does not restore the instance's memory afterwards. An error means that
// the host has ended the run. With locate, the trace says which lines of a script have drawn random numbers and made calls.
func replaySample(ctx context.Context, inst *instance, record tape.Record, locate bool) (*sampleRun, error) {
	r := new(sampleRun)
	observer := new(tape.Rehearsal)
	c := newSampleCall(inst.m, &record, observer)
	c.countForStart(ctx)
	observer.Asked = func(x *capability.Exchange, recorded bool) { r.noteCall(c, x, recorded) }
	if locate && inst.guest != nil {
		shares, _ := inst.m.program.sections.text([]byte(sharesSection))
		r.Shared = samples.Shared{ByPackages: strings.Split(shares, "\n"), ByOperator: inst.m.cfg.RandomAtStart}
		r.Stack = func() []profile.Frame { return scriptStack(c, inst) }
		observer.Drew = func(size int) { r.Drew(size, r.Stack()) }
	}
	defer context.AfterFunc(ctx, func() { c.Stop(abi.Cancelled) })()
	inst.lifecycle.Serve(c, &r.end)
	for _, s := range c.run.calls.sessions {
		if own, ok := s.Session.(capability.Rehearser); ok {
			r.leftover = cmp.Or(r.leftover, own.Leaves())
		}
		if h, ok := s.Session.(capability.Holder); ok && !h.Ends(&r.end) {
			r.leftover = cmp.Or(r.leftover, "unfinished calls of "+s.kind.Name)
		}
	}
	if inst.leftover != "" {
		r.leftover = cmp.Or(r.leftover, "a goroutine, a promise or a timer behind")
	}
	inst.memory.bodies = 0
	r.Drawn = observer.Drawn
	r.ended = time.Unix(0, c.run.recording.walltime())
	r.noteEnd(&c.run)
	if r.end.Cause == abi.Interrupted {
		return nil, errors.New(r.end.Text)
	}
	return r, context.Cause(ctx)
}

// sharesSection lists the places whose random numbers all messages may share, one on each line.
const sharesSection = "guesthand.shares"

// scriptStack asks a script for its calls, from within a host function. Meanwhile the guest may only compute.
func scriptStack(c *Call, inst *instance) []profile.Frame {
	r := &c.run
	running := r.function
	r.inquiryEnd = c.stop.Deadline()
	defer func() { r.function, r.inquiryEnd = running, time.Time{} }()
	return profile.ScriptStack(inst.mod, inst.guest, func(f api.Function) ([]uint64, error) {
		r.function = f
		return f.Call(c.guestContext())
	})
}

// noteCall adds a call to the trace. recorded is true if the sample has an answer for the call.
func (r *sampleRun) noteCall(c *Call, x *capability.Exchange, recorded bool) {
	role := capability.Role{Target: x.Target}
	if own, ok := c.run.calls.session(x.Kind).(capability.Rehearser); ok {
		role = own.Rehearse(x)
	}
	if !recorded && !role.Answered {
		r.unrecorded = cmp.Or(r.unrecorded, x.Name+" "+role.Target)
		r.unrecordedAside = r.unrecordedAside || role.Aside
	}
	call := x.Call
	if c.run.output.errorText != "" { // a report of the error, such as Sentry's, has memory addresses like the error's text
		call.Header, call.Body = nil, nil
	}
	r.Call(&call, role)
	if r.Full() {
		c.abort(abi.Limit, "its calls are too many to compare; use a smaller sample")
	}
}

// noteEnd adds the run's outcome and output to the trace. It leaves out the text of an error, because that text may contain
// memory addresses, which differ between images.
func (r *sampleRun) noteEnd(run *run) {
	out := &run.output
	r.Add("the outcome", fmt.Sprintln(r.end.Cause, r.end.Outcome.Code, int64(r.end.Outcome.Delay)), nil)
	r.Add("what the host refuses", fmt.Sprintln(run.refusals.worst.Class, run.refusals.strict, out.keepSends), nil)
	r.Add("the result", "", out.result)
	r.Add("the state", fmt.Sprint(out.stateSet), out.state)
	for _, s := range out.sends {
		payload := s.Message.Payload
		s.Message.Payload = nil
		r.Add("a message to "+s.Queue, fmt.Sprintln(s.Queue, int64(s.Delay), s.Message), payload)
	}
}

// replayer replays samples from one snapshot. Each replay finds fresh memory, as a message would.
type replayer struct {
	m    *Module
	snap *snapshot
	inst *instance // nil until a replay needs it

	locates bool // see replaySample
}

// open makes sure that the replayer has an instance.
func (p *replayer) open() (err error) {
	if p.inst == nil {
		var c Call
		c.prepare(p.m)
		p.inst, err = p.snap.newInstance(&c)
	}
	return err
}

func (p *replayer) replay(ctx context.Context, record tape.Record) (*sampleRun, error) {
	if err := p.open(); err != nil {
		return nil, err
	}
	began := time.Now()
	cpuBefore := compile.ProcessorTime()
	r, err := replaySample(ctx, p.inst, record, p.locates)
	if err != nil {
		return nil, err
	}
	if r.end.Cause != abi.Returned || !p.inst.restore() || !p.inst.files.discardChanges() {
		p.close()
	}
	// Other processes inflate the elapsed time, and other goroutines inflate the processor time.
	r.took = min(time.Since(began), compile.ProcessorTime()-cpuBefore)
	return r, nil
}

func (p *replayer) close() {
	if p.inst != nil {
		p.inst.lifecycle.Close()
		p.inst = nil
	}
}
