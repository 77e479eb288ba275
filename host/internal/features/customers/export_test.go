package customers

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/kept"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// Through returns a copy that reaches the queues through a changed site, so that a test can stand in for another kind of broker.
func (c *Customers) Through(change func(*feature.Site)) *Customers {
	site := *c.site
	site.Host = new(*site.Host)
	change(&site)
	return &Customers{site: &site, history: c.history, results: c.results, list: c.list}
}

// Sweep deletes or counts what the brokers have of a customer.
func (c *Customers) Sweep(ctx context.Context, customer string, dryRun bool) (Counts, []string, error) {
	s := &sweep{dryRun: dryRun}
	err := c.eraseShared(ctx, newErasure(customer, limit{}), s)
	return s.Counts, s.notes, err
}

func (c *Customers) Replay(ctx context.Context, customer string) (Replayed, error) {
	return c.replay(ctx, customer, api.Caller{})
}

func (c *Customers) List(ctx context.Context) (Listing, error) {
	return c.listing(ctx, "", "", api.Caller{})
}

func (c *Customers) Stage() stage.Stage { return c.stage() }

// Overtaken returns and clears the note that a mark has come during an attempt.
func (c *Customers) Overtaken() bool { return c.local.overtaken.Swap(false) }

// Selection returns what an erasure with a mark at this time means on a host that reads the mark now.
func (c *Customers) Selection(customer string, at int64, places []string, own bool) kept.Erasure {
	e := erasureOf(mark{customer, at, limit{Places: places}})
	e.workers["late"], e.messages[[2]string{"job", "dropped"}] = true, true
	return c.resultsOf(own, e)
}

func (c *Customers) Ledger() *ledger.Ledger { return c.site.Lookup().Ledger }
