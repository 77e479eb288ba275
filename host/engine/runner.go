package engine

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
)

// runner is a Call as capabilities and its tape see it. It is another type so that Call gets no exported methods.
type runner Call

var (
	_ capability.Run = (*runner)(nil)
	_ tape.Run       = (*runner)(nil)
)

func (r *runner) call() *Call { return (*Call)(r) }

func (r *runner) Header(name string) (string, bool) { return r.Headers.Get(name) }
func (r *runner) Durable() bool                     { return r.run.tape.Durable() }
func (r *runner) Starting() bool                    { return r.call().sealed() }
func (r *runner) Charge(bytes int)                  { r.call().charge(bytes) }
func (r *runner) Release(x *capability.Exchange)    { r.call().release(x) }

func (r *runner) Refused(refusal capability.Refusal) { r.call().refused(refusal) }

func (r *runner) Debugs() bool {
	return r.call().logger().Enabled(context.Background(), slog.LevelDebug)
}

func (r *runner) Log(level slog.Level, text string, attrs ...slog.Attr) {
	r.call().log(level, []byte(text), attrs...)
	if level >= slog.LevelWarn {
		r.call().noteWarning(attrs)
	}
}

func (r *runner) Bucket() drivers.Bucket { return r.Input.Bucket }
func (r *runner) Seat() Seat             { return r.Input.Seat }
func (r *runner) Taped() bool            { return r.run.tape != nil }

func (r *runner) MayStream(k *capability.Kind) bool {
	return r.Journal == nil && r.Replay == nil && !r.run.m.cfg.Durable && (r.StandIn == nil || !r.StandIn.Has(k.Name))
}

func (r *runner) GiveUpRecord(why string) { r.run.tape.GiveUp(why) }
func (r *runner) Hold(size int) bool      { return r.run.account.holdBody(uint64(size)) }
func (r *runner) Drop(size int)           { r.run.account.dropBody(uint64(size)) }

func (r *runner) Kept(k *capability.Kind) *any {
	if r.run.worker != nil { // its sessions last
		return nil
	}
	inst := r.run.instance
	if inst == nil || (!r.run.m.reuse && !inst.snapshot.keeps()) {
		return nil
	}
	if inst.kept == nil {
		inst.kept = map[*capability.Kind]*any{}
	}
	if inst.kept[k] == nil {
		inst.kept[k] = new(any)
		if s := inst.snapshot; s.keeps() && s.kept[k] != nil {
			*inst.kept[k] = s.kept[k].Clone()
		}
	}
	return inst.kept[k]
}

func (r *runner) Started(k *capability.Kind) *sync.Map {
	own, ok := r.run.m.started.Load(k)
	if !ok {
		own, _ = r.run.m.started.LoadOrStore(k, new(sync.Map))
	}
	return own.(*sync.Map)
}

func (r *runner) MidStep() bool          { return r.run.stepper.MidStep() }
func (r *runner) CommitStep(name string) { r.run.stepper.CommitStep(r.Context(), name) }

func (r *runner) Defer(x *capability.Exchange, s Send) error {
	err := r.run.tape.Check(x.Kind, func() error {
		if r.Outbox == nil {
			return nil
		}
		return r.Outbox.Check(s.Queue, &s.Message)
	})
	if err == nil {
		r.run.sends = append(r.run.sends, s)
	}
	return err
}

func (r *runner) Await(x *capability.Exchange, text string) ([]byte, error) {
	return r.run.tape.Await(x, text)
}

func (r *runner) Memory(ptr, n uint64) []byte {
	return r.call().slice(r.run.caller, r.run.called, ptr, n)
}

func (r *runner) Session(k *capability.Kind) capability.Session { return r.call().session(k) }

func (r *runner) Do(k *capability.Kind, op *capability.Op, call capability.Call) *capability.Exchange {
	x := r.call().admit(k, op, call, false)
	if x.Err == nil {
		r.call().do(x)
	}
	return &x.Exchange.Exchange
}

func (r *runner) Start(k *capability.Kind, op *capability.Op, call capability.Call) (uint32, error) {
	x := r.call().admit(k, op, call, true)
	if x.Err != nil {
		return 0, x.Err
	}
	r.call().start(x)
	return x.ID, nil
}

func (r *runner) Wait(k *capability.Kind, id uint32, former *capability.Exchange) *capability.Exchange {
	x := r.call().openCall(id)
	if x == nil || x.Kind != k {
		return nil
	}
	r.Release(former)
	r.call().closeCall(x)
	r.Resume()
	r.call().accept(x)
	return &x.Exchange.Exchange
}

func (r *runner) Context() context.Context { return r.call().context() }
func (r *runner) Left() time.Duration      { return time.Until(r.run.deadline) }
func (r *runner) Resume()                  { r.call().resume() }
func (r *runner) Stopped() bool            { return r.call().stopCause() != "" }
func (r *runner) End(end abi.End)          { r.call().end(end) }
func (r *runner) TimeOut()                 { r.call().abort(abi.Timeout, r.call().timeoutText()) }
func (r *runner) Busy() bool               { return len(r.run.open) > 0 }
func (r *runner) Poll(p *tape.Poll) bool   { return r.call().poll(p) }
func (r *runner) Finish(x *tape.Exchange)  { r.call().finishCall(x) }

func (r *runner) Become(t drivers.Tally, maxAttempts int) { r.Tally, r.MaxAttempts = t, maxAttempts }

// newTape returns the tape of a run, or nil if it needs none.
func (m *Module) newTape(c *Call) *tape.Tape {
	if c.Record == nil && c.Replay == nil && c.Journal == nil {
		return nil
	}
	given := tape.Record{ID: c.ID, Job: c.job(), Queue: c.Queue, Digest: m.info.Digest, Tally: c.Tally, MaxAttempts: c.MaxAttempts,
		EnqueuedAt: c.EnqueuedAt, Headers: c.Headers, Payload: c.Payload, State: c.State, Mark: c.Mark}
	switch {
	case c.Sample:
	case m.cfg.Origin == nil:
		given.Incomplete = "the module was loaded without an origin"
	case m.reuse:
		given.Incomplete = "messages share instances"
	default:
		given.Start = *m.cfg.Origin
	}
	given.Reseeded = m.Reseeds()
	c.noteBucket(&given)
	t := tape.New((*runner)(c), &given, tape.Options{
		Record: (*tape.Record)(c.Record), Replay: (*tape.Record)(c.Replay), Journal: c.Journal,
		Durable: m.cfg.Durable, Timeout: m.cfg.Timeout, Reads: m.cfg.Reads, Secrets: m.scrub,
	})
	c.State, c.EnqueuedAt, c.Mark = given.State, given.EnqueuedAt, given.Mark
	return t
}

// outsideGuest runs a step of the tape while no function of the guest runs, so that nothing else would catch its end.
func outsideGuest(step func()) {
	defer func() {
		if p := recover(); p != nil && p != errEnded {
			panic(p)
		}
	}()
	step()
}
