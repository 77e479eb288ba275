package host

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/internal/kept"
	"github.com/guesthand/guesthand/host/internal/peers"
	"github.com/guesthand/guesthand/host/internal/shipping"
	"github.com/guesthand/guesthand/host/logkey"
)

// openCohorts makes a store at each broker that keeps the values of a queue. It does no I/O.
func (o *Operations) openCohorts() {
	o.cohorts = map[string]*cohort.Store{}
	for broker, f := range o.peers.Fleets {
		if o.config().Brokers[broker].NeedsStore() {
			continue
		}
		o.cohorts[broker] = cohort.New(cohort.Options{
			Bucket:   o.brokers.bucket(broker, drivers.BucketOptions{Name: cohort.BucketName}),
			Existing: o.brokers.bucket(broker, drivers.BucketOptions{Name: cohort.BucketName, Existing: true}),
			Queue:    func(ctx context.Context, name string) (drivers.Info, error) { return o.cohortQueue(ctx, broker, name) },
			Send:     o.sendOfCohort,
			Ready:    func(ctx context.Context) error { return allHostsCount(ctx, f) },
			Open:     o.brokers.Queue,
			Held:     func() map[string]bool { return o.heldCohorts(broker) },
			AllTell:  func(ctx context.Context) (bool, error) { return allHostsTell(ctx, f) },
			Logger:   cmp.Or(o.brokers.options.Logger, slog.Default()).With(logkey.Broker, broker),
		})
	}
}

// cohortsOf returns the store that has the cohorts of a queue, or nil.
func (o *Operations) cohortsOf(queue string) *cohort.Store {
	return o.cohorts[o.config().BucketBroker(queue)]
}

// sendOfCohort sends members or a closing message.
func (o *Operations) sendOfCohort(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	if len(ms) == 1 && ms[0].Headers[abi.HeaderCohortEnd] != nil {
		o.labelClosing(ctx, queue, ms[0]) // its first label may have expired
	}
	return o.publish(ctx, queue, ms)
}

// labelClosing lets the id of a closing message lead to its result. A sender asks for that as soon as the cohort has ended,
// which is before the message is sent.
func (o *Operations) labelClosing(ctx context.Context, queue string, m drivers.Message) {
	if store := o.keptOf(queue); store != nil {
		store.Sent(ctx, queue, []drivers.Message{m}, make([]drivers.Sent, 1), time.Now())
	}
}

func (o *Operations) cohortQueue(ctx context.Context, store, name string) (drivers.Info, error) {
	q, err := o.brokers.Queue(ctx, name)
	if err != nil {
		return drivers.Info{}, err
	}
	if o.config().BucketBroker(name) != store {
		return drivers.Info{}, cohort.Refuse(drivers.ErrUnsupported,
			"the cohort is at broker %s, but queue %s is not; for a cohort over several brokers, name one under [store]", store, name)
	}
	return q.Info(), nil
}

// fleetEntry describes a host to all others.
type fleetEntry struct {
	HostStatus
	shipping.Peer
	Cohorts int `json:"cohorts"` // the highest format that it counts members in
	Results int `json:"results"` // the format in which it keeps results; 0 if it keeps none
	// Tells is true if the host notes in a cancelled cohort that it still holds members; see cohort.Options.AllTell.
	Tells bool `json:"tells_cohorts"`
}

func (h *Host) fleetEntry() fleetEntry {
	e := fleetEntry{HostStatus: peers.Brief(h.status()), Peer: h.shipping.Peer(), Cohorts: cohort.Format, Tells: true}
	if len(h.kept.stores) > 0 {
		e.Results = kept.Format
	}
	return e
}

// heldCohorts returns the cohorts at a broker of which this host has members.
func (o *Operations) heldCohorts(broker string) map[string]bool {
	ids := map[string]bool{}
	for queue := range o.config().Queues {
		if o.config().BucketBroker(queue) == broker {
			o.worker.EachHeld(queue, func(d *drivers.Delivery) {
				if ref, ok := cohort.RefOf(d.Headers); ok {
					ids[ref.Cohort()] = true
				}
			})
		}
	}
	return ids
}

func fleetEntries(ctx context.Context, f *fleet.Fleet) (all []fleetEntry, err error) {
	entries, err := f.Entries(ctx)
	if err != nil {
		return nil, err
	}
	for _, text := range entries {
		var e fleetEntry
		if err := json.Unmarshal(text, &e); err != nil {
			return nil, fmt.Errorf("the entry of another host: %w", err)
		}
		all = append(all, e)
	}
	return all, nil
}

func allHostsTell(ctx context.Context, f *fleet.Fleet) (bool, error) {
	entries, err := fleetEntries(ctx, f)
	return err == nil && !slices.ContainsFunc(entries, func(e fleetEntry) bool { return !e.Tells }), err
}

// allHostsCount refuses while a host runs that would end members without counting them.
func allHostsCount(ctx context.Context, f *fleet.Fleet) error {
	entries, err := fleetEntries(ctx, f)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Cohorts < cohort.Format {
			return cohort.Refuse(drivers.ErrUnsupported,
				"host %s runs an older guesthand, which does not count the members of cohorts; upgrade all hosts first", e.Worker)
		}
	}
	return nil
}
