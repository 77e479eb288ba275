package engine

import (
	"errors"
	"fmt"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

var (
	errNoSignal   = errors.New("the signal did not come in time")
	errNotDurable = errors.New("only a handler with durable = true can wait for signals")
)

// signalAwait copies as much of a signal's payload as fits, and returns its full size to the guest.
func signalAwait(c *Call, mod api.Module, stack []uint64) {
	name := c.slice(mod, "signal_await", stack[0], stack[1])
	dst := c.slice(mod, "signal_await", stack[2], stack[3])
	timeout, _ := ttlOf(max(0, int64(stack[4])))
	if refusedWhileStarting(c, stack) {
		return
	}
	if len(name) == 0 || len(name) > abi.MaxSignalName || timeout > abi.MaxDelay {
		result(stack, abi.ErrMalformed)
		return
	}
	c.check()
	switch payload, err := c.awaitSignal(name, timeout); {
	case err == nil:
		answer(stack, dst, payload, true)
	case errors.Is(err, errNoSignal):
		result(stack, abi.ErrTimedOut)
	default:
		c.run.refusal = refusal{notGranted, err.Error()}
		result(stack, abi.ErrNotGranted)
	}
}

// awaitSignal returns a signal's payload, errNoSignal or errNotDurable. If it would have to wait, it ends the run. The
// journal then has a call without an answer, so the next run makes this call again.
func (c *Call) awaitSignal(name []byte, timeout time.Duration) ([]byte, error) {
	t := c.run.tape
	if t == nil {
		return nil, errNotDurable
	}
	until := time.Unix(0, t.now).Add(timeout) // the same in every run, because the next one takes over after this call
	return t.do(c, OutsideCall{Name: "signal_await", Target: keyText(name), TTL: timeout}, func() ([]byte, error) {
		if t.durable == nil {
			return nil, errNotDurable
		}
		began := time.Now()
		payload, err := t.journal.Signal(c.context(), string(name))
		if !errors.Is(err, drivers.ErrNotFound) {
			c.afterJournal(began, err)
			return payload, nil
		}
		c.resume()
		if time.Now().Before(until) {
			c.run.awaits = string(name)
			c.suspend(until, fmt.Sprintf("the handler waits for the signal %q", name))
		}
		return nil, errNoSignal
	})
}
