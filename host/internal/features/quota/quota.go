// Package quota is the feature that bounds the bytes which a plan's customer has waiting at the brokers.
//
// Each host counts the messages that it sends and finishes, and adds that to a count in the store (count.go). Crashes, replays and
// producers that bypass the hosts make the count wrong, so now and then one host counts what the broker really has (census.go).
// Over the bound, sends from outside are refused (this file), and runs that send wait (stage.go).
package quota

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// ErrFull means that a customer's waiting messages have as many bytes as its plan allows.
var ErrFull = errors.New("the customer has too many bytes waiting")

// Feature describes the quota.
var Feature = feature.Feature{Stores: stores, Open: open, Errors: []api.Error{{Err: ErrFull, Code: "customer_full", Status: http.StatusTooManyRequests}}}

// Without the setting waiting, a customer may have one part in brokerShare of the smallest broker, and at most maxByDefault bytes.
const (
	brokerShare  = 16
	maxByDefault = 256 << 20
)

// Quota has the counts of all queues. Its methods may be called concurrently.
type Quota struct {
	site   *feature.Site
	counts map[string]*count        // by queue; empty for a command
	gauges map[string]drivers.Sizer // by broker; see measure
	// byDefault is the bound of a plan without the setting.
	byDefault atomic.Int64
	urgent    chan struct{} // has an entry if the other hosts should learn of a change now

	mu      sync.Mutex               // guards what follows, and the counts
	senders map[step]bool            // whose runs have had to wait lately
	keys    map[string]*rate.Limiter // by customer
	stopped map[string]*stop         // by customer
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	q := newQuota(s)
	if s.Host == nil {
		return feature.Part{Value: q}, nil
	}
	c := s.Config()
	for name, queue := range c.Queues {
		q.counts[name] = newCount(name, s.Bucket(c.BucketBroker(name), bucketOptions))
		if !c.Brokers[queue.Broker].NeedsStore() {
			q.gauges[queue.Broker] = s.Bucket(queue.Broker, bucketOptions)
		}
	}
	return feature.Part{Value: q, Stages: []stage.Stage{q.stage()}, Run: q.run, Serve: q.serve, Problems: q.problems}, nil
}

func newQuota(s *feature.Site) *Quota {
	q := &Quota{site: s, counts: map[string]*count{}, urgent: make(chan struct{}, 1), senders: map[step]bool{},
		gauges: map[string]drivers.Sizer{}, stopped: map[string]*stop{}, keys: map[string]*rate.Limiter{}}
	q.byDefault.Store(maxByDefault)
	return q
}

func (q *Quota) hasPlans() bool { return len(q.counts) > 0 && len(q.site.Config().Plans) > 0 }

// Bound returns how many bytes a customer of a plan may have waiting.
func (q *Quota) Bound(plan string) int64 {
	if maximum := q.site.Config().Plans[plan].Customer.Waiting; maximum > 0 {
		return maximum
	}
	return q.byDefault.Load()
}

// Waiting returns the bytes of each customer that has any.
func (q *Quota) Waiting() map[string]int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := map[string]int64{}
	for _, c := range q.counts {
		for _, part := range []bytesOf{c.shared, c.sending, c.unsent} {
			for customer := range part {
				if n := q.waiting(customer); n > 0 {
					all[customer] = n
				}
			}
		}
	}
	return all
}

// waiting returns the bytes of one customer. The caller holds the lock.
func (q *Quota) waiting(customer string) (n int64) {
	for _, c := range q.counts {
		n += max(0, c.shared[customer]+c.sending[customer]+c.unsent[customer])
	}
	return n
}

// add counts bytes that were sent, or with n < 0 finished. bound is that of the customer. The caller holds the lock.
func (q *Quota) add(queue, customer string, n, bound int64) {
	const urgentShare = 16
	unsent := q.counts[queue].unsent
	unsent.add(customer, n)
	if max(unsent[customer], -unsent[customer]) >= bound/urgentShare {
		chans.Ring(q.urgent)
	}
}

// Sender is the type of feature.Site.Send.
type Sender = func(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error)

// Send passes messages from outside on to send, except for the messages of customers that are over their bound.
func (q *Quota) Send(ctx context.Context, queue string, ms []drivers.Message, send Sender) ([]drivers.Sent, error) {
	if !q.hasPlans() || q.counts[queue] == nil {
		return send(ctx, queue, ms)
	}
	settings := q.site.Config().Queues[queue]
	sent := make([]drivers.Sent, len(ms))
	owners := make([]ownership.Owner, len(ms))
	var admitted []drivers.Message
	var places []int
	for i, m := range ms {
		owners[i] = q.site.Owners(settings.Route(m.Job))
		if err := q.reserve(queue, owners[i], sizeOf(m.Headers, len(m.Payload))); err != nil {
			sent[i] = drivers.Sent{ID: m.ID, Err: err}
			continue
		}
		admitted = append(admitted, m)
		places = append(places, i)
	}
	if len(admitted) == 0 {
		return sent, nil
	}
	results, err := send(ctx, queue, admitted)
	q.mu.Lock()
	defer q.mu.Unlock()
	for k, i := range places {
		if err == nil {
			sent[i] = results[k]
		}
		if o := owners[i]; o.Exists() && (err != nil || sent[i].Err != nil || sent[i].Duplicate) {
			q.add(queue, o.Customer, -sizeOf(ms[i].Headers, len(ms[i].Payload)), q.Bound(o.Plan))
		}
	}
	if err != nil {
		return nil, err
	}
	return sent, nil
}

// reserve counts a message before it is sent, so that simultaneous sends cannot pass the bound together.
func (q *Quota) reserve(queue string, o ownership.Owner, size int64) error {
	if !o.Exists() {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	bound := q.Bound(o.Plan)
	if n := q.waiting(o.Customer); n >= bound {
		return q.refuse(o.Customer, o.Plan, n)
	}
	q.add(queue, o.Customer, size, bound)
	return nil
}

// refuse notes that a customer was stopped, and returns the reason. The caller holds the lock.
func (q *Quota) refuse(customer, plan string, waiting int64) error {
	q.noteStop(customer, plan)
	return fmt.Errorf("%w: %s has about %.1f MiB of unfinished messages, and plan %s allows %s; send again when some have ended, "+
		"or raise waiting under [plans.%[4]s.customer]", ErrFull, customer, float64(waiting)/(1<<20), plan, config.FormatSize(uint64(q.Bound(plan))))
}
