package host

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// Operations implements Service on brokers and ledger, with or without a running host.
type Operations struct{ ops *operations.Operations }

var _ Service = (*Operations)(nil)

// NewOperations returns the operations for commands while no host runs.
func NewOperations(c *config.Config, b *Brokers, l *ledger.Ledger) *Operations {
	return &Operations{operations.ForCommand(c, b.all, l)}
}

// Close stops all batches, and closes the stores of results. It does not close brokers and ledger, and leaves the stores of a Host
// to Host.Close.
func (o *Operations) Close() { o.ops.Close() }

// Features is for package admin, whose routes use the open features. Its type is internal, and may change.
func (o *Operations) Features() feature.Parts { return o.ops.Features() }

// Send implements Service.
func (o *Operations) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	return o.ops.Send(ctx, queue, ms)
}

// Send implements Service.
func (h *Host) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	return h.ops.SendMetered(ctx, queue, ms)
}

// MaxPayload returns the largest payload that a queue's broker takes, in bytes, or 0 if that is not known.
func (o *Operations) MaxPayload(ctx context.Context, queue string) (int, error) {
	q, err := o.ops.Brokers.Queue(ctx, queue)
	if err != nil {
		return 0, err
	}
	return q.Info().MaxPayload, nil
}

// Pause implements Service.
func (o *Operations) Pause(ctx context.Context, p worker.Pause) error { return o.ops.Pause(ctx, p) }

// Resume implements Service.
func (o *Operations) Resume(ctx context.Context, p worker.Pause) error {
	return o.ops.Resume(ctx, p)
}

// Cancel implements Service.
func (o *Operations) Cancel(ctx context.Context, queue, id string) (Cancelled, error) {
	return o.ops.CancelTarget(ctx, queue, Target{ID: id})
}

// CancelTarget is Cancel for the messages that t selects. Other messages with the same id do not affect the answer.
func (o *Operations) CancelTarget(ctx context.Context, queue string, t Target) (Cancelled, error) {
	return o.ops.CancelTarget(ctx, queue, t)
}

// Promote implements Service.
func (o *Operations) Promote(ctx context.Context, queue, id string) error {
	return o.ops.PromoteTarget(ctx, queue, Target{ID: id})
}

// PromoteTarget is Promote for the messages that t selects.
func (o *Operations) PromoteTarget(ctx context.Context, queue string, t Target) error {
	return o.ops.PromoteTarget(ctx, queue, t)
}

// Signal implements Service.
func (o *Operations) Signal(ctx context.Context, queue, name string, payload []byte) ([]string, error) {
	s, err := o.ops.Wake(ctx, queue, name, payload)
	return s.Waited, err
}

// Wake implements Waker.
func (o *Operations) Wake(ctx context.Context, queue, name string, payload []byte) (Signalled, error) {
	return o.ops.Wake(ctx, queue, name, payload)
}
