package host

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/worker"
)

// Target selects among the messages of a queue that have the same id.
type Target = worker.Target

// Targeter is implemented by a Service that can tell messages with the same id apart.
type Targeter interface {
	// CancelTarget is Service.Cancel for the messages that t selects. Other messages do not affect the answer.
	CancelTarget(ctx context.Context, queue string, t Target) (Cancelled, error)
	// PromoteTarget is the same for Service.Promote.
	PromoteTarget(ctx context.Context, queue string, t Target) error
}

// TargeterOf returns s if it is a Targeter. Otherwise the result refuses targets with more than an id, with ErrUnsupported.
func TargeterOf(s Service) Targeter {
	if t, ok := s.(Targeter); ok {
		return t
	}
	return byID{s}
}

// byID is the Targeter of a Service that knows only ids.
type byID struct{ s Service }

var errOnlyIDs = fmt.Errorf("this program finds messages only by their id, not by job or ticket: %w", drivers.ErrUnsupported)

func (b byID) CancelTarget(ctx context.Context, queue string, t Target) (Cancelled, error) {
	if t.Narrow() {
		return "", errOnlyIDs
	}
	return b.s.Cancel(ctx, queue, t.ID)
}

func (b byID) PromoteTarget(ctx context.Context, queue string, t Target) error {
	if t.Narrow() {
		return errOnlyIDs
	}
	return b.s.Promote(ctx, queue, t.ID)
}

// narrowedQueue is a queue in which only the messages of a target can be found.
type narrowedQueue struct {
	drivers.Queue
	drivers.Finder
}

// finderOf returns what finds only the messages of a target, or nil if the broker cannot.
func (o *Operations) finderOf(q drivers.Queue, queue string, t Target) drivers.Finder {
	if !t.Narrow() {
		f, _ := q.(drivers.Finder)
		return f
	}
	n, ok := q.(drivers.Narrower)
	if !ok {
		return nil
	}
	c := o.config().Queues[queue]
	return n.Narrow(func(d *drivers.Delivery) bool { return t.Selects(&c, d) })
}
