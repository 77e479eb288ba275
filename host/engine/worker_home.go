package engine

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/tree"
)

// Home has what instances of the kind Worker use without a message. Others get all that with their Input. Each field may be nil.
type Home struct {
	// Seat returns an instance's own seat at the handler's resource.
	Seat func() Seat
	// Commits is true if the resource commits a message's writes with its outcome.
	Commits bool
	Bucket  drivers.Bucket
	// Send returns when the broker has confirmed a message.
	Send func(ctx context.Context, s Send) error
	// SendTotal bounds how many messages may follow from those; 0: no bound.
	SendTotal int
	// Observer is told of the calls between messages.
	Observer Observer
	// Left is called after Module.Close, when the last instance has stopped.
	Left func()
}

// workerRun is a worker's Call as capabilities see it.
type workerRun struct{ *runner }

var _ capability.Worker = workerRun{}

func (r workerRun) OwnSeat() Seat { return r.run.worker.seat }

func (r workerRun) Side() capability.Side {
	if w := r.run.worker; w.message != nil {
		return w.side
	}
	return capability.InBackground
}

func (r workerRun) SendNow(ctx context.Context, s Send) error {
	cfg := &r.run.m.cfg
	if cfg.Home.Send == nil {
		return fmt.Errorf("%w: background work has no broker here", capability.ErrUnavailable)
	}
	if err := r.run.worker.share(&s.Message); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	err := cfg.Home.Send(ctx, s)
	r.Resume()
	return err
}

// Nobody knows from which message background work follows. So an instance has one budget for it, to which each message adds
// its own share. Messages that only lead to each other use that up. The messages of one budget are one tree.

// inherit adds a message's share to the budget.
func (w *worker) inherit(h drivers.Header) {
	share := w.m.cfg.Home.SendTotal
	if _, ok := h.Get(abi.HeaderFollowUps); ok {
		share = min(share, h.Count(abi.HeaderFollowUps))
	}
	w.earn(share)
}

// earn adds to the budget. When a whole budget has been added, a new tree begins.
func (w *worker) earn(n int) {
	total := w.m.cfg.Home.SendTotal
	w.mayFollow = min(total, w.mayFollow+n)
	if w.earned += n; w.earned >= total {
		w.earned, w.tree = 0, ""
	}
}

// share takes a message from the budget, and gives it a thousandth for its follow-ups. Half of the budget is never given away.
func (w *worker) share(m *drivers.Message) error {
	total := w.m.cfg.Home.SendTotal
	if total == 0 {
		return nil
	}
	if w.mayFollow == 0 {
		return fmt.Errorf("%w: background work has used up send_total = %d; 0 lifts the bound", capability.ErrTooLarge, total)
	}
	share := max(0, min(w.mayFollow/1000, w.mayFollow-1-total/2))
	w.mayFollow -= 1 + share
	if m.Headers == nil {
		m.Headers = drivers.Header{}
	}
	m.Headers.Set(abi.HeaderFollowUps, strconv.Itoa(share))
	if w.tree == "" {
		w.tree = tree.Place{Mark: tree.Name(rand.Text())}.Within(total).String()
	}
	m.Headers.Set(tree.Header, w.tree)
	return nil
}

// sides are the targets of "run_side".
var sides = map[string]capability.Side{
	"":           capability.UnknownSide,
	"message":    capability.ForMessage,
	"background": capability.InBackground,
}

// takeSide returns the result of call_start for "run_side".
func (c *Call) takeSide(target []byte) int32 {
	c.charge(len(target))
	side, ok := sides[string(target)]
	if !ok || c.run.worker == nil {
		c.run.refusal = refusal{"malformed", "run_side is for worker instances, and its target is message, background or empty"}
		return abi.ErrMalformed
	}
	c.run.worker.side, c.run.worker.toldAside = side, side == capability.InBackground
	return noticeID
}

// attribute returns one that only workers have.
func (w *worker) attribute(name []byte) (value string, ok bool) {
	switch string(name) {
	case "worker":
		w.aware = true
		return string(w.phase), true
	case "worker.ahead":
		return strconv.FormatInt(w.ahead.Milliseconds(), 10), true
	}
	return "", false
}
