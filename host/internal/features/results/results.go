// Package results is the feature that keeps the results of messages for their senders. Package resultstore has its stores.
package results

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Feature describes the results.
var Feature = feature.Feature{Settings: settings, Stores: stores, Open: open}

// Results has a store for each broker that keeps the values of a queue.
type Results struct {
	site   *feature.Site
	file   *resultstore.File
	stores map[string]*resultstore.Store // by broker
	older  map[string]*olderHosts        // by broker
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	c := s.Config()
	r := &Results{site: s, file: resultstore.NewFile(filepath.Join(c.Data, "results.db"), c.Results.Max, s.Host != nil),
		stores: map[string]*resultstore.Store{}, older: map[string]*olderHosts{}}
	if c.Results.Keep > 0 {
		r.file.Gauge = s.Stores.Add(fill.Store{Name: "results", Measure: r.file.Size})
	}
	var own entry
	for broker := range s.Peers.Fleets {
		options := resultstore.Options{Keep: c.Results.Keep, Max: c.Results.Max, File: r.file, Broker: broker, Customer: r.customerOf,
			Logger: s.Log.With(logkey.Broker, broker)}
		if c.Store.Handlers { // plans need the store, but a reload can add the first one
			options.HasPlans = func() bool { return len(s.Config().Plans) > 0 }
			options.Owner = r.ownerOf
		}
		if b := c.Brokers[broker]; !b.NeedsStore() && !b.Alone() {
			bucket := resultstore.BucketOptions(c.Results.Max)
			options.Bucket = s.Bucket(broker, bucket)
			bucket.Existing = true
			existing := s.Bucket(broker, bucket)
			options.Existing = existing
			if c.Results.Keep > 0 {
				options.Gauge = s.Stores.Add(fill.Store{Name: "results", Place: broker, Measure: existing.Size})
			}
			r.older[broker] = &olderHosts{}
		}
		if c.Results.Keep > 0 {
			r.stores[broker] = resultstore.New(options)
			own.Format = resultstore.Format
		}
	}
	return feature.Part{Value: r, Stages: []stage.Stage{resultstore.Stage(r.StoreOf)}, Entry: own, Run: feature.RunEach(r.stores), Problems: r.problems,
		Letters: r.letters, Metrics: collector{r}, Close: r.close}, nil
}

func (r *Results) ownerOf(queue, job string) string {
	q := r.site.Config().Queues[queue]
	return r.site.Owners.Of(q.Route(job), time.Time{})
}

func (r *Results) customerOf(queue string, d *drivers.Delivery) string {
	q := r.site.Config().Queues[queue]
	return r.site.Finder().Message(r.site.Config(), &q, d)
}

func (r *Results) letters(queue string, q drivers.Queue, d drivers.DeadLetters) drivers.DeadLetters {
	if store := r.StoreOf(queue); store != nil {
		return &resultstore.Letters{DeadLetters: d, Queue: q, Name: queue, Store: store}
	}
	return d
}

// StoreOf returns the store that has the results of a queue, or nil.
func (r *Results) StoreOf(queue string) *resultstore.Store {
	c := r.site.Config()
	if _, known := c.Queues[queue]; !known {
		return nil
	}
	return r.stores[c.BucketBroker(queue)]
}

// Send sends messages from outside, each with a ticket that leads to its result.
func (r *Results) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	sent := make([]drivers.Sent, len(ms))
	valid, places := make([]drivers.Message, 0, len(ms)), make([]int, 0, len(ms))
	for i, m := range ms {
		sent[i].ID = m.ID
		if sent[i].Err = r.site.CheckProduced(queue, m); sent[i].Err == nil {
			m, sent[i].Err = resultstore.Stamp(m)
		}
		if sent[i].Err == nil {
			valid = append(valid, m)
			places = append(places, i)
		}
	}
	began := time.Now()
	results, err := r.site.Publish(ctx, queue, valid)
	if err != nil {
		return nil, err
	}
	if store := r.StoreOf(queue); store != nil {
		store.Sent(ctx, queue, valid, results, began)
	}
	for k, s := range results {
		sent[places[k]] = s
	}
	return sent, nil
}

// KeepCancelled keeps the ends of messages that a command has removed from their broker while no host runs here.
func (r *Results) KeepCancelled(queue string, removed []*drivers.Delivery) {
	store, c := r.StoreOf(queue), r.site.Config().Queues[queue]
	for _, d := range removed {
		if ref, waited := resultstore.RefOf(queue, d); waited && store != nil {
			store.Keep([]resultstore.End{{Ref: ref, Row: ledger.Row{ID: d.ID, Key: d.Key, Queue: queue, Job: c.Route(d.Job),
				Attempt: d.Carry.Attempt() - 1, Outcome: "cancelled", Code: -1, Finished: time.Now(), Settlement: ledger.Acked}}})
			store.Settled(ref)
		}
	}
}

// problems lists the stores that answer, but do not take this host's results.
func (r *Results) problems(away map[string]error) (all []problems.Problem) {
	for broker, s := range r.stores {
		if outage := s.Outage(); outage != nil && away[broker] == nil {
			text := fmt.Sprintf("broker %s does not take results; until it does, only this host has them: %v", broker, outage.Err)
			all = append(all, problems.New(problems.Unkept, "", "", text, outage.Since))
		}
	}
	return all
}

func (r *Results) close(context.Context) error {
	for _, s := range r.stores {
		s.Close()
	}
	if err := r.file.Close(); err != nil {
		r.site.Log.Warn("could not close the file of results", logkey.Error, err)
	}
	return nil
}
