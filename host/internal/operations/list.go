package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// QueueStatus is one line of `guesthand queues`.
type QueueStatus struct {
	Queue    string `json:"queue"`
	Broker   string `json:"broker"`
	Driver   string `json:"driver"`
	Depth    int    `json:"depth"`
	InFlight int    `json:"in_flight"`
	Delayed  int    `json:"delayed"`
	Dead     int    `json:"dead"`
	// Here is how many messages the answering host has received and not yet entered in its ledger.
	Here int `json:"here,omitempty"`
	// Paused is true if this host takes nothing from the queue. Pauses lists what is paused of it, and until when.
	Paused bool           `json:"paused"`
	Pauses []worker.Pause `json:"pauses,omitempty"`
	// Oldest is when the oldest unfinished message was enqueued. It is zero if there is none, or if the broker does not
	// report it.
	Oldest time.Time `json:"oldest,omitzero"`
	Error  string    `json:"error,omitempty"` // why the counts could not be read
	// Unshared says why pauses and other changes reach no other host that reads the queue. It is "" if they do.
	Unshared string `json:"unshared,omitempty"`
}

// Queues lists all queues. Those of a broker that does not answer carry the error.
func (o *Operations) Queues(ctx context.Context) ([]QueueStatus, error) {
	out := o.CountAll(ctx)
	return out, o.AddPauses(out)
}

// CountBudget is how long brokers may take to count their messages.
const CountBudget = 5 * time.Second

// CountAll asks all brokers at once for the counts of their queues.
func (o *Operations) CountAll(ctx context.Context) []QueueStatus {
	c := o.Config()
	names := slices.Sorted(maps.Keys(c.Queues))
	out := make([]QueueStatus, len(names))
	ctx, cancel := context.WithTimeout(ctx, CountBudget)
	defer cancel()
	var counting sync.WaitGroup
	for i, name := range names {
		counting.Go(func() {
			broker := c.Queues[name].Broker
			s := QueueStatus{Queue: name, Broker: broker, Driver: c.Brokers[broker].Driver, Unshared: config.Unshared(c, name)}
			n, err := o.Count(ctx, name)
			if err == nil {
				err = o.readPauses(ctx, name)
			}
			if err != nil {
				s.Error = err.Error()
			}
			s.Depth, s.InFlight, s.Delayed, s.Dead, s.Oldest = n.Depth, n.InFlight, n.Delayed, n.Dead, n.Oldest
			if o.Worker != nil { // after the counts: a message that the broker no longer counts is here or in the ledger
				s.Here = o.Worker.InFlight(name)
			}
			out[i] = s
		})
	}
	counting.Wait()
	return out
}

// Count returns the counts of one queue.
func (o *Operations) Count(ctx context.Context, queue string) (drivers.Counts, error) {
	q, err := o.Brokers.Queue(ctx, queue)
	if err != nil {
		return drivers.Counts{}, err
	}
	return q.Counts(ctx)
}

// Backlog returns a page of the messages that wait at a queue's broker.
func (o *Operations) Backlog(ctx context.Context, q peers.BacklogQuery) (peers.Backlog, error) {
	if err := o.Brokers.Known(q.Queue); err != nil {
		return peers.Backlog{}, err
	}
	if o.Worker == nil { // a running host always knows the pauses and marks
		if err := o.Peers.Of(q.Queue).Sync(ctx); err != nil && !errors.Is(err, drivers.ErrUnsupported) {
			return peers.Backlog{}, fmt.Errorf("read the pauses and cancellations of queue %s: %w", q.Queue, err)
		}
	}
	page, err := o.Lookup().Backlog(ctx, q)
	c := o.Config().Queues[q.Queue]
	if shared, ok := o.sharedStates.Load(o.Config().BucketBroker(q.Queue)); ok {
		shared.(peers.State).ShowMarks(&c, page.Items)
	}
	return page, err
}

// Lookup returns what finds runs and messages on all hosts.
func (o *Operations) Lookup() peers.Lookup {
	return peers.Lookup{Config: o.Config, Ledger: o.Ledger, Worker: o.Worker, Peers: o.Peers, Queue: o.Brokers.Queue, Pauses: o.Pauses,
		Finder: o.features.Finder(), Ends: o.Ends, Censuses: &o.censuses, Kept: o.results.StoreOf, Older: o.results.HasOlderHosts,
		Unsent: o.cohorts.Unsent}
}
