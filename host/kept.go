package host

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/diagnose/problems"
	"github.com/guesthand/guesthand/host/internal/kept"
	"github.com/guesthand/guesthand/host/internal/peers"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
)

// Ref names a message: by its Queue, Job, ID and the Ticket from its send. Without a ticket, it names the latest message with
// that id. The job and the queue may then be "" too.
type Ref = kept.Ref

// Await is Service.End for one message among those with the same id. For a merged message, it waits for the message that
// runs in its place, and returns the last run of that message.
func (o *Operations) Await(ctx context.Context, r Ref) (*ledger.Row, error) {
	return o.lookup().AwaitRow(ctx, r, true)
}

// End implements Service.
func (o *Operations) End(ctx context.Context, queue, id string) (*ledger.Row, error) {
	return o.lookup().AwaitRow(ctx, Ref{Queue: queue, ID: id}, false)
}

// Lookup is for package admin, which tells the state of one message from its parts.
func (o *Operations) Lookup() peers.Lookup { return o.lookup() }

// keptResults has the stores of results.
type keptResults struct {
	file   *kept.File
	stores map[string]*kept.Store // by broker
	older  map[string]*olderHosts // by broker
}

// openKept makes a store of results for each broker that keeps the values of a queue. It does no I/O. isHost is false for a command.
func (o *Operations) openKept(isHost bool) {
	c := o.config()
	o.kept = keptResults{file: kept.NewFile(filepath.Join(c.Data, "results.db"), c.Results.Max, isHost),
		stores: map[string]*kept.Store{}, older: map[string]*olderHosts{}}
	for broker, f := range o.peers.Fleets {
		options := kept.Options{Keep: c.Results.Keep, Max: c.Results.Max, File: o.kept.file, Broker: broker,
			Logger: o.logger().With(logkey.Broker, broker)}
		if b := c.Brokers[broker]; !b.NeedsStore() && !b.Alone() {
			bucket := kept.BucketOptions(c.Results.Max)
			options.Bucket = o.brokers.bucket(broker, bucket)
			bucket.Existing = true
			options.Existing = o.brokers.bucket(broker, bucket)
			o.kept.older[broker] = &olderHosts{fleet: f}
		}
		if c.Results.Keep > 0 {
			o.kept.stores[broker] = kept.New(options)
		}
	}
}

func (o *Operations) logger() *slog.Logger { return cmp.Or(o.brokers.options.Logger, slog.Default()) }

// keptOf returns the store that has the results of a queue, or nil.
func (o *Operations) keptOf(queue string) *kept.Store {
	if _, known := o.config().Queues[queue]; !known {
		return nil
	}
	return o.kept.stores[o.config().BucketBroker(queue)]
}

func (o *Operations) closeKept() {
	for _, s := range o.kept.stores {
		s.Close()
	}
	if err := o.kept.file.Close(); err != nil {
		o.logger().Warn("could not close the file of results", logkey.Error, err)
	}
}

// keptProblems lists the stores that answer, but do not take this host's results.
func (o *Operations) keptProblems(away map[string]error) (all []Problem) {
	for broker, s := range o.kept.stores {
		if outage := s.Outage(); outage != nil && away[broker] == nil {
			text := fmt.Sprintf("broker %s does not take results; until it does, only this host has them: %v", broker, outage.Err)
			all = append(all, problems.New(problems.Unkept, "", "", text, outage.Since))
		}
	}
	return all
}

// keepCancelled keeps the ends of messages that a command has removed from their broker while no host runs here.
func (o *Operations) keepCancelled(queue string, removed []*drivers.Delivery) {
	store, c := o.keptOf(queue), o.config().Queues[queue]
	for _, d := range removed {
		if r, waited := kept.RefOf(queue, d); waited && store != nil {
			store.Keep([]kept.End{{Ref: r, Row: ledger.Row{ID: d.ID, Key: d.Key, Queue: queue, Job: c.Route(d.Job),
				Attempt: d.Carry.Attempt() - 1, Outcome: "cancelled", Code: -1, Finished: time.Now(), Settlement: ledger.Acked}}})
			store.Settled(r)
		}
	}
}

// olderFresh is how long a host relies on what it has read about the other hosts' versions.
const olderFresh = 2 * time.Second

// olderHosts knows whether a host runs that keeps no results.
type olderHosts struct {
	fleet *fleet.Fleet

	mu   sync.Mutex
	read time.Time
	any  bool
}

// hasOlderHosts reports whether a message of a queue may end on a host that keeps no results. Its end is then only in the
// ledger of that host.
func (o *Operations) hasOlderHosts(ctx context.Context, queue string) bool {
	h := o.kept.older[o.config().BucketBroker(queue)]
	if h == nil {
		return false
	}
	h.mu.Lock()
	stale, last := time.Since(h.read) >= olderFresh, h.any
	if stale {
		h.read = time.Now() // the other callers use the last answer meanwhile
	}
	h.mu.Unlock()
	if !stale {
		return last
	}
	entries, err := h.fleet.Entries(ctx)
	if err != nil {
		if !errors.Is(err, ctx.Err()) {
			o.logger().Debug("could not read the versions of the other hosts", logkey.Error, err)
		}
		return last
	}
	found := slices.ContainsFunc(entries, func(text json.RawMessage) bool {
		var e fleetEntry
		return json.Unmarshal(text, &e) == nil && e.Results == 0
	})
	h.mu.Lock()
	defer h.mu.Unlock()
	h.any = found
	return found
}
