// Package signal is the capability to wait for a signal. Package journal stores signals, and wakes their messages.
package signal

import (
	"context"
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Kind describes the capability. Every durable handler has it.
var Kind = &capability.Kind{
	Name: "signal", Key: "durable", Ops: []*capability.Op{op}, Begin: begin, Words: capability.OfSDK("awaitSignal|await_signal"),
	Errors:  []capability.Error{{Err: errNotDurable, Code: abi.ErrNotGranted, Why: errNotDurable.Error()}},
	Imports: []capability.Import{{Name: op.Name, Params: 4, Time: true, Func: capability.Method((*session).await)}},
}

var op = &capability.Op{Name: "signal_await", Effect: capability.Waits, Noted: capability.TargetAsText}

var errNotDurable = errors.New("only a handler with durable = true can wait for signals")

type session struct {
	kind *capability.Kind
	run  capability.Run
}

func begin(k *capability.Kind, r capability.Run, _ any) capability.Session { return &session{k, r} }

// Admit implements capability.Session.
func (*session) Admit(x *capability.Exchange) error {
	x.TTL = max(0, x.TTL)
	if len(x.Target) == 0 || len(x.Target) > abi.MaxSignalName || x.TTL > abi.MaxDelay {
		return fmt.Errorf("%w: a signal's name has 1 to %d bytes, and a wait takes at most 365 days",
			capability.ErrMalformed, abi.MaxSignalName)
	}
	return nil
}

// Do implements capability.Session.
func (s *session) Do(_ context.Context, x *capability.Exchange) (a capability.Answer, err error) {
	if !s.run.Durable() {
		return a, errNotDurable
	}
	a.Body, err = s.run.Await(x, fmt.Sprintf("the handler waits for the signal %q", x.Target))
	return a, err
}

// Answered implements capability.Session.
func (*session) Answered(*capability.Exchange) {}

func (s *session) await(params []uint64) int32 {
	name, dst := s.run.Memory(params[0], params[1]), s.run.Memory(params[2], params[3])
	c := capability.Call{Name: op.Name, Target: string(name[:min(len(name), abi.MaxSignalName+1)]),
		TTL: capability.Milliseconds(int64(params[4]))}
	return s.run.Do(s.kind, op, c).Fill(dst)
}
