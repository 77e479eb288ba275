package operations

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/jobfrom"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
)

// DeadSite returns what package dead needs to list, replay and drop dead letters.
func (o *Operations) DeadSite() dead.Site {
	return dead.Site{Name: o.Brokers.Options.Worker, Running: o.Worker != nil, Config: o.Config, Logger: o.Brokers.Options.Logger,
		Ledger: o.Ledger, Peers: o.Peers, Finder: o.features.Finder(), Turns: o.DeadTurns, Open: o.Dead, Count: o.Count, Journals: o.Journal}
}

// Dead gives access to a queue's dead letters.
func (o *Operations) Dead(ctx context.Context, queue string) (drivers.DeadLetters, error) {
	q, err := o.Brokers.Queue(ctx, queue)
	if err != nil {
		return nil, err
	}
	d, ok := jobfrom.Letters(o.Config().Queues[queue].JobFrom, q)
	if !ok {
		return nil, fmt.Errorf("dead letters of queue %s: %w", queue, drivers.ErrUnsupported)
	}
	return o.Features().Letters(queue, q, d), nil
}
