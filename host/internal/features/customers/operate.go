package customers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/hoststores"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// Customer is one line of `guesthand customers`.
type Customer struct {
	Customer string    `json:"customer"`
	Handlers []string  `json:"handlers"`
	Plans    []string  `json:"plans"`           // of the handlers
	Paused   time.Time `json:"paused,omitzero"` // since when
	// PausedPartly is true if the pause leaves out a handler or a waiting message of the customer.
	PausedPartly bool `json:"paused_partly,omitempty"`
	// Waiting is how many of its messages wait at the brokers, and WaitingBytes is roughly their size.
	Waiting      int   `json:"waiting"`
	WaitingBytes int64 `json:"waiting_bytes"`
	Dead         int   `json:"dead"`
	// Runs and CPUMS are its usage in this month.
	Runs  int64   `json:"runs"`
	CPUMS float64 `json:"cpu_ms"`
}

// Listing has customers by their names.
type Listing struct {
	Items []Customer `json:"items"`
	// More is how many customers the limit has left out.
	More int `json:"more,omitempty"`
	// Silent names the hosts and brokers whose part may be missing.
	Silent []string `json:"silent,omitempty"`
}

// census is a Listing in the making.
type census struct {
	*Customers
	by     api.Caller
	found  map[string]*Customer
	silent []string
}

func (s *census) of(name string) *Customer {
	if s.found[name] == nil {
		s.found[name] = &Customer{Customer: name, Handlers: []string{}, Plans: []string{}}
	}
	return s.found[name]
}

// listing lists the customers within the caller's limit. only and job may be "".
func (c *Customers) listing(ctx context.Context, only, job string, by api.Caller) (all Listing, err error) {
	s := &census{Customers: c, by: by, found: map[string]*Customer{}}
	jobs := slices.DeleteFunc(c.shipper().Owners.All(), func(j shipping.OwnedJob) bool { return j.Removed })
	for _, j := range jobs {
		if by.Names(j.Job) && by.Owns(j.Job) {
			one := s.of(j.Customer)
			if one.Handlers = append(one.Handlers, j.Job); !slices.Contains(one.Plans, j.Plan) {
				one.Plans = append(one.Plans, j.Plan)
			}
		}
	}
	for _, q := range hoststores.QueuesIn(c.site, by) {
		s.addDead(ctx, q)
		s.addWaiting(ctx, q)
	}
	report, err := c.usageOf(ctx, only, by)
	if err != nil {
		return all, err
	}
	now := c.list.now.Load()
	for _, item := range report.Items {
		if !item.Erased && (s.found[item.Customer] != nil || now.erased[item.Customer] == nil) { // only `usage` shows a customer that has left
			s.of(item.Customer).Runs += item.Runs
			s.of(item.Customer).CPUMS += item.CPUMS
		}
	}
	s.addPauses(jobs)
	for name, bytes := range feature.Of[quota.Quota](c.site.Parts).Waiting() {
		if s.found[name] != nil || (bytes > 0 && !by.Limited()) {
			s.of(name).WaitingBytes += bytes
		}
	}
	all.Items, all.Silent = []Customer{}, append(s.silent, report.Silent...)
	for _, name := range slices.Sorted(maps.Keys(s.found)) {
		if name != "" && (only == "" || only == name) && (job == "" || slices.Contains(s.found[name].Handlers, job)) {
			all.Items = append(all.Items, *s.found[name])
		}
	}
	return all, nil
}

// usageOf returns this month's usage by customer. only may be "".
func (c *Customers) usageOf(ctx context.Context, only string, by api.Caller) (meter.Report, error) {
	return feature.Of[usage.Usage](c.site.Parts).Report(ctx, meter.Query{By: "customer", Customer: only, Visible: usage.VisibleTo(by, nil)})
}

func (s *census) addDead(ctx context.Context, q *stage.Queue) {
	if !q.Info.Caps.BrowseDead { // reading would receive the letters
		s.silent = append(s.silent, "the dead letters of queue "+q.Name)
		return
	}
	_, err := hoststores.EachLetter(ctx, s.site, q.Name, func(_ drivers.DeadLetter, d *drivers.Delivery) error {
		if s.by.Covers(q.Name, q.Config().Route(d.Job)) {
			s.of(q.Customer(d)).Dead++
		}
		return nil
	})
	if err != nil {
		s.silent = append(s.silent, fmt.Sprintf("the dead letters of queue %s (%v)", q.Name, err))
	}
}

// waitingTime is how long the list of customers reads the waiting messages of one queue.
const waitingTime = 3 * time.Second

// addWaiting adds only the bytes that the quota does not count, which are those of the operator's own jobs.
func (s *census) addWaiting(ctx context.Context, q *stage.Queue) {
	if first, _ := config.CustomerIn(q.Host.Config(), q.Config()); first == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, waitingTime)
	defer cancel()
	driver, err := s.site.Queue(ctx, q.Name)
	if _, lists := driver.(drivers.Lister); err == nil && !lists {
		err = errors.New("its broker cannot list them")
	}
	quotas := feature.Of[quota.Quota](s.site.Parts)
	var unread error
	visit := func(m *drivers.Listed) bool {
		job, name := q.Config().Route(m.Job), q.Customer(&m.Delivery)
		switch {
		case !s.by.Covers(q.Name, job) || s.Erased(q, &m.Delivery):
		case name != "":
			one := s.of(name)
			one.Waiting, one.WaitingBytes = one.Waiting+1, one.WaitingBytes+quotas.Uncounted(job, m)
			one.PausedPartly = one.PausedPartly || !s.Paused(name, s.site.Owners(job).Plan, q.Name, job)
		case q.Host.Past.Unsure(q.Host.Config(), q.Config(), m):
			unread = errors.New("some do not name their customer in the beginning of their payload")
		}
		return ctx.Err() == nil
	}
	if err == nil {
		jobFrom := q.Config().JobFrom
		err = cmp.Or(peers.Scan(ctx, jobFrom, driver, true, visit), peers.Scan(ctx, jobFrom, driver, false, visit))
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("they were read for only %s", waitingTime)
	}
	if err := cmp.Or(err, unread); err != nil {
		s.silent = append(s.silent, fmt.Sprintf("the waiting messages of queue %s (%v)", q.Name, err))
	}
}

// addPauses looks at all handlers, because a backend must know if its pause leaves out one that it cannot reach.
func (s *census) addPauses(jobs []shipping.OwnedJob) {
	for name, marks := range s.list.now.Load().paused {
		if s.found[name] != nil || len(withoutPauses(slices.Clone(marks), markOf(name, s.by))) < len(marks) {
			s.of(name).Paused = pausedSince(marks)
		}
	}
	for _, j := range jobs {
		if one := s.found[j.Customer]; one != nil && !one.Paused.IsZero() {
			runs := func(queue string) bool { return !s.Paused(j.Customer, j.Plan, queue, j.Job) }
			one.PausedPartly = one.PausedPartly || slices.ContainsFunc(s.queuesOf(j.Job), runs)
		}
	}
	for _, one := range s.found {
		one.PausedPartly = one.PausedPartly && !one.Paused.IsZero()
	}
}
