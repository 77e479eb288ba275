package engine

import (
	"context"
	"log/slog"
	"sync"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// capabilityRun is a Call as capabilities see it. It is a separate type so that Call gets no more exported methods.
type capabilityRun Call

var _ capability.Run = (*capabilityRun)(nil)

func (r *capabilityRun) Header(name string) (string, bool) { return r.Headers.Get(name) }
func (r *capabilityRun) Bucket() drivers.Bucket            { return r.Input.Bucket }
func (r *capabilityRun) Seat() Seat                        { return r.Input.Seat }
func (r *capabilityRun) Outbox() (any, string)             { return r.Input.Outbox, r.Queue }
func (r *capabilityRun) Deferred() []Send                  { return r.run.output.sends }
func (r *capabilityRun) Starting() bool                    { return (*Call)(r).isolated() }
func (r *capabilityRun) Context() context.Context          { return (*Call)(r).contextForWait() }

func (r *capabilityRun) Charge(bytes int)                   { r.run.watchdog.charge(bytes) }
func (r *capabilityRun) Resume()                            { r.run.watchdog.resume() }
func (r *capabilityRun) End(end abi.End)                    { r.run.ending.abort(end) }
func (r *capabilityRun) Refused(refusal capability.Refusal) { r.run.refusals.note(refusal) }

func (r *capabilityRun) Durable() bool           { return r.run.recording.durable() }
func (r *capabilityRun) Taped() bool             { return r.run.recording.active() }
func (r *capabilityRun) GiveUpRecord(why string) { r.run.recording.giveUp(why) }

func (r *capabilityRun) Account() *cputime.Account { return r.run.calls.account }

func (r *capabilityRun) Afterwork() *capability.Afterwork { return r.run.m.engine.afterwork }

func (r *capabilityRun) Hold(size int) bool             { return r.run.calls.memory.holdBody(uint64(size)) }
func (r *capabilityRun) Drop(size int)                  { r.run.calls.memory.dropBody(uint64(size)) }
func (r *capabilityRun) Release(x *capability.Exchange) { r.run.calls.releaseBodies(x) }

// Identity covers more than the message's id, because a producer may use the same id twice.
func (r *capabilityRun) Identity(header string) []string {
	value, _ := r.Header(header)
	parts := []string{r.Queue, (*Call)(r).job(), r.ID, value, string(r.Payload)}
	if r.Mark != "" { // the journals and records of earlier releases have no mark
		parts = append(parts, r.Mark)
	}
	return parts
}

func (r *capabilityRun) Debugs() bool {
	return (*Call)(r).logger().Enabled(context.Background(), slog.LevelDebug)
}

func (r *capabilityRun) Log(level slog.Level, text string, attrs ...slog.Attr) {
	r.run.log.Remark(level, []byte(text), attrs...)
	if level >= slog.LevelWarn {
		r.run.refusals.noteWarning(attrs)
	}
}

func (r *capabilityRun) MayStream(k *capability.Kind) bool {
	standsIn := r.StandIn != nil && r.StandIn.Has(k.Name)
	return !r.run.recording.repeats() && !r.run.m.cfg.Durable && !standsIn
}

func (r *capabilityRun) Kept(k *capability.Kind) *any {
	if r.run.instance == nil {
		return nil
	}
	return r.run.instance.capabilityState(k)
}

func (r *capabilityRun) Started(k *capability.Kind) *sync.Map {
	own, ok := r.run.m.startState.Load(k.Name)
	if !ok {
		own, _ = r.run.m.startState.LoadOrStore(k.Name, new(sync.Map))
	}
	return own.(*sync.Map)
}

func (r *capabilityRun) Defer(x *capability.Exchange, s Send) error {
	err := r.run.recording.checkSend(x.Kind, func() error {
		if r.Input.Outbox == nil {
			return nil
		}
		return r.Input.Outbox.Check(s.Queue, &s.Message)
	})
	if err == nil {
		r.run.output.sends = append(r.run.output.sends, s)
	}
	return err
}

func (r *capabilityRun) Await(x *capability.Exchange, text string) ([]byte, error) {
	return r.run.recording.await(x, text)
}

func (r *capabilityRun) Memory(ptr, n uint64) []byte {
	return (*Call)(r).slice(r.run.calls.caller, r.run.calls.importName, ptr, n)
}

func (r *capabilityRun) Session(k *capability.Kind) capability.Session { return r.run.calls.session(k) }

func (r *capabilityRun) Do(k *capability.Kind, op *capability.Op, call capability.Call) *capability.Exchange {
	x := r.run.calls.admit(k, op, call, false)
	if x.Err == nil {
		r.run.calls.do(x)
	}
	return &x.Exchange.Exchange
}

func (r *capabilityRun) Start(k *capability.Kind, op *capability.Op, call capability.Call) (uint32, error) {
	x := r.run.calls.admit(k, op, call, true)
	if x.Err != nil {
		return 0, x.Err
	}
	r.run.calls.start(x)
	return x.ID, nil
}

func (r *capabilityRun) Wait(k *capability.Kind, id uint32, former *capability.Exchange) *capability.Exchange {
	x := r.run.calls.find(id)
	if x == nil || x.Kind != k {
		return nil
	}
	r.Release(former)
	r.run.calls.close(x)
	r.Resume()
	r.run.calls.accept(x)
	return &x.Exchange.Exchange
}
