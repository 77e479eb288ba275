// Package cohorts is the feature that counts messages together. Package cohort has its stores, and cohortstage its stage.
package cohorts

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/cohorts/cohortstage"
	"github.com/guesthand/guesthand/host/internal/features/results"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// Feature describes the cohorts.
var Feature = feature.Feature{
	Routes: routes,
	Errors: []api.Error{{Err: cohort.ErrClosed, Code: "sealed", Status: http.StatusConflict}},
	Links:  showLinks,
	Stores: stores,
	Open:   open,
}

// Cohorts has a store at each broker that keeps the values of a queue. It implements Service and Deleter.
type Cohorts struct {
	site    *feature.Site
	results *results.Results
	stores  map[string]*cohort.Store // by broker
	stage   cohortstage.Cohorts
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	c := &Cohorts{site: s, results: feature.Of[results.Results](s.Parts), stores: map[string]*cohort.Store{}}
	c.stage.StoreOf = c.storeOf
	for broker, f := range s.Peers.Fleets {
		if s.Config().Brokers[broker].NeedsStore() {
			continue
		}
		existing := s.Bucket(broker, drivers.BucketOptions{Name: cohort.BucketName, Existing: true})
		gauge := s.Stores.Add(fill.Store{Name: "cohorts", Place: broker, Measure: existing.Size})
		c.stores[broker] = cohort.New(cohort.Options{
			Bucket:   gauge.Watch(s.Bucket(broker, drivers.BucketOptions{Name: cohort.BucketName})),
			Existing: existing,
			Queue: func(ctx context.Context, name string) (drivers.Info, error) {
				return c.describeQueue(ctx, broker, name)
			},
			Send:    c.send,
			Ready:   func(ctx context.Context) error { return allHostsCount(ctx, s, broker) },
			Open:    s.Queue,
			Held:    func() map[string]bool { return c.held(broker) },
			AllTell: func(ctx context.Context) (bool, error) { return allHostsTell(ctx, f) },
			Whose:   c.whose,
			Erased:  c.erased,
			Logger:  s.Log.With(logkey.Broker, broker),
		})
	}
	return feature.Part{Value: c, Stages: []stage.Stage{c.stage.Stage()}, Letters: c.letters, Canceller: c.canceller,
		Entry: entry{Format: cohort.Format, Tells: true}, Run: feature.RunEach(c.stores)}, nil
}

// OnOpened sets cohortstage.Cohorts.Opened. A later feature calls it while it is opened.
func (c *Cohorts) OnOpened(f func(ctx context.Context, queue string, d *drivers.Delivery, ids []string) error) {
	c.stage.Opened = f
}

func (c *Cohorts) letters(queue string, q drivers.Queue, d drivers.DeadLetters) drivers.DeadLetters {
	if store := c.storeOf(queue); store != nil {
		return cohort.Letters{DeadLetters: d, Queue: q, Store: store}
	}
	return d
}

func (c *Cohorts) canceller(queue string, q drivers.Queue, plain drivers.Canceller) drivers.Canceller {
	if store := c.storeOf(queue); store != nil {
		return cohort.Canceller{Canceller: plain, Queue: q, Name: queue, Store: store}
	}
	return plain
}

// storeOf returns the store that has the cohorts of a queue, or nil.
func (c *Cohorts) storeOf(queue string) *cohort.Store {
	return c.stores[c.site.Config().BucketBroker(queue)]
}

// Unsent is cohort.Store.Unsent for a message of a queue.
func (c *Cohorts) Unsent(ctx context.Context, queue, id string) bool {
	store := c.storeOf(queue)
	return store != nil && store.Unsent(ctx, id)
}

// send sends members or a closing message.
func (c *Cohorts) send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	if len(ms) == 1 && ms[0].Headers[abi.HeaderCohortEnd] != nil {
		c.labelClosing(ctx, queue, ms[0]) // its first label may have expired
	}
	return c.site.Publish(ctx, queue, ms)
}

// labelClosing lets the id of a closing message lead to its result. A sender asks for that as soon as the cohort has ended,
// which is before the message is sent.
func (c *Cohorts) labelClosing(ctx context.Context, queue string, m drivers.Message) {
	if store := c.results.StoreOf(queue); store != nil {
		store.Sent(ctx, queue, []drivers.Message{m}, make([]drivers.Sent, 1), time.Now())
	}
}

func (c *Cohorts) describeQueue(ctx context.Context, store, name string) (drivers.Info, error) {
	q, err := c.site.Queue(ctx, name)
	if err != nil {
		return drivers.Info{}, err
	}
	if c.site.Config().BucketBroker(name) != store {
		return drivers.Info{}, cohort.Refuse(drivers.ErrUnsupported,
			"the cohort is at broker %s, but queue %s is not; for a cohort over several brokers, name one under [store]", store, name)
	}
	return q.Info(), nil
}

// held returns the cohorts at a broker of which this host has members.
func (c *Cohorts) held(broker string) map[string]bool {
	ids := map[string]bool{}
	for queue := range c.site.Config().Queues {
		if c.site.Config().BucketBroker(queue) == broker {
			c.site.Host.Worker().EachHeld(queue, func(d *drivers.Delivery) {
				if ref, ok := cohort.RefOf(d.Headers); ok {
					ids[ref.Cohort()] = true
				}
			})
		}
	}
	return ids
}

// entry is what a host announces about its cohorts.
type entry struct {
	Format int `json:"cohorts"` // the highest format that it counts members in
	// Tells is true if the host notes in a cancelled cohort that it still holds members; see cohort.Options.AllTell.
	Tells bool `json:"tells_cohorts"`
}

func allHostsTell(ctx context.Context, f *membership.Fleet) (bool, error) {
	entries, err := feature.Entries[entry](ctx, f)
	return err == nil && !slices.ContainsFunc(entries, func(e entry) bool { return !e.Tells }), err
}

// allHostsCount refuses while a host runs that would end members without counting them.
func allHostsCount(ctx context.Context, s *feature.Site, broker string) error {
	err := older.Check(ctx, s, broker)
	if errors.As(err, new(*feature.OlderError)) {
		return cohort.Refuse(drivers.ErrUnsupported, "%v", err)
	}
	return err
}
