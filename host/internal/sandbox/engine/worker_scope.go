package engine

import (
	"context"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Home has what instances of the kind Worker use while they have no message. Other instances get these things with each
// Input. Each field may be nil.
type Home struct {
	// Seat returns an instance's own seat at the handler's resource.
	Seat func() Seat
	// Commits is true if the resource commits a message's writes with its outcome.
	Commits bool
	Bucket  drivers.Bucket
	// Send sends a message of background work. It returns when the broker has confirmed the message.
	Send func(ctx context.Context, s Send) error
	// SendTotal bounds the messages that background work sends, with all their follow-ups; 0 means no bound.
	SendTotal int
	// Observer is told of the calls between messages.
	Observer Observer
	// Left is called after Module.Close, when the last instance has stopped.
	Left func()
}

// The methods below, with poll and throttle in worker_idle.go, make a worker the scope of its own Call.

func (w *worker) message() *Call                { return w.serving }
func (w *worker) context() context.Context      { return w.ctx }
func (w *worker) capabilityRun() capability.Run { return workerRun{(*capabilityRun)(&w.own), w} }

func (w *worker) descriptor(fd uint32) *exchange {
	if fd == wakeFD {
		return &w.idle.wake
	}
	return nil
}

func (w *worker) attribute(name []byte) (value string, ok bool) {
	switch string(name) {
	case "worker":
		w.knowsPhase = true
		return string(w.phase), true
	case "worker.ahead":
		return strconv.FormatInt(w.clockAhead.Milliseconds(), 10), true
	}
	return "", false
}

func (w *worker) setSide(side capability.Side) bool {
	w.side = side
	w.own.run.refusals.next.background = side == capability.InBackground
	return true
}

// workerRun is a worker's own Call as capabilities see it.
type workerRun struct {
	*capabilityRun
	w *worker
}

var _ capability.Worker = workerRun{}

// Kept returns nil. A worker's sessions last as long as the guest's memory, so they need no other place for their state.
func (workerRun) Kept(*capability.Kind) *any { return nil }

func (r workerRun) OwnSeat() Seat { return r.w.seat }

func (r workerRun) Side() capability.Side {
	if r.w.serving == nil {
		return capability.InBackground
	}
	return r.w.side
}

func (r workerRun) SendNow(ctx context.Context, s Send) error {
	cfg := &r.w.m.cfg
	if cfg.Home.Send == nil {
		return fmt.Errorf("%w: background work has no broker here", capability.ErrUnavailable)
	}
	if err := r.w.sends.Spend(&s.Message); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	r.run.processor.pause()
	err := cfg.Home.Send(ctx, s)
	r.Resume()
	return err
}
