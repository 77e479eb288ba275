package customers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/hoststores"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

// Customer is one line of `guesthand customers`.
type Customer struct {
	Customer string    `json:"customer"`
	Handlers []string  `json:"handlers"`
	Paused   time.Time `json:"paused,omitzero"` // since when
	// WaitingBytes is roughly how many bytes of its messages wait at the brokers.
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

// listing lists the customers within the caller's limit. only and job may be "".
func (c *Customers) listing(ctx context.Context, only, job string, by api.Caller) (all Listing, err error) {
	found := map[string]*Customer{}
	of := func(name string) *Customer {
		if found[name] == nil {
			found[name] = &Customer{Customer: name, Handlers: []string{}}
		}
		return found[name]
	}
	for _, j := range c.shipper().Owners.All() {
		if !j.Removed && by.Names(j.Job) && by.Owns(j.Job) {
			of(j.Customer).Handlers = append(of(j.Customer).Handlers, j.Job)
		}
	}
	for _, q := range hoststores.QueuesIn(c.site, by) {
		if !q.Info.Caps.BrowseDead { // reading would receive the letters
			all.Silent = append(all.Silent, "the dead letters of queue "+q.Name)
			continue
		}
		_, err := hoststores.EachLetter(ctx, c.site, q.Name, func(_ drivers.DeadLetter, d *drivers.Delivery) error {
			if by.Covers(q.Name, q.Config().Route(d.Job)) {
				of(q.Customer(d)).Dead++
			}
			return nil
		})
		if err != nil {
			all.Silent = append(all.Silent, fmt.Sprintf("the dead letters of queue %s (%v)", q.Name, err))
		}
	}
	report, err := feature.Of[usage.Usage](c.site.Parts).Report(ctx, meter.Query{By: "customer", Customer: only,
		Visible: func(a meter.Account) bool {
			return by.Covers(a.Queue, a.Job) || (a.Queue == "" && by.Names(a.Job) && by.Owns(a.Job)) // a start has no queue
		}})
	if err != nil {
		return all, err
	}
	now := c.list.now.Load()
	for _, item := range report.Items {
		if found[item.Customer] != nil || now.erased[item.Customer] == nil { // only `usage` shows a customer that has left
			of(item.Customer).Runs, of(item.Customer).CPUMS = item.Runs, item.CPUMS
		}
	}
	for _, m := range now.Paused {
		if found[m.Customer] != nil || limitOf(by).includes(m.limit) {
			of(m.Customer).Paused = m.time()
		}
	}
	for name, bytes := range feature.Of[quota.Quota](c.site.Parts).Waiting() {
		if found[name] != nil || (bytes > 0 && !by.Limited()) {
			of(name).WaitingBytes = bytes
		}
	}
	all.Items, all.Silent = []Customer{}, append(all.Silent, report.Silent...)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if name != "" && (only == "" || only == name) && (job == "" || slices.Contains(found[name].Handlers, job)) {
			all.Items = append(all.Items, *found[name])
		}
	}
	return all, nil
}

// Changed is the answer to a pause or a resume, which is stored in any case.
type Changed struct {
	Customer string `json:"customer"`
	// Silent names the hosts that have not confirmed it. They learn of it from the store.
	Silent []string `json:"silent,omitempty"`
}

// setPause pauses or resumes the customer's messages within the caller's limit, on all hosts.
func (c *Customers) setPause(ctx context.Context, customer string, by api.Caller, pause bool) (Changed, error) {
	if pause || c.list.broker == "" {
		if err := c.list.checkHosts(ctx); err != nil {
			return Changed{}, err
		}
	}
	m := mark{Customer: customer, At: time.Now().UnixMilli(), limit: limitOf(by)}
	err := c.list.change(ctx, m.limit, func(l *list) {
		if !pause {
			l.Paused = without(l.Paused, m)
		} else if !slices.ContainsFunc(l.Paused, func(old mark) bool { return old.Customer == customer && old.equals(m.limit) }) {
			l.Paused = append(l.Paused, m)
		}
	})
	if err != nil {
		return Changed{}, err
	}
	others, err := ask.Gather[progress](ctx, c.site.Peers, question{&inquiry{}})
	if err == nil && !pause && c.list.now.Load().paused[customer] != nil {
		err = fmt.Errorf("%w: %s stays paused, because a token with other rights than %s has paused it too", api.ErrForbidden, customer, by.Name)
	}
	return Changed{customer, others.Silent}, err
}

// Replayed is the answer to a replay of a customer's dead letters.
type Replayed struct {
	Customer string `json:"customer"`
	Replayed int    `json:"replayed"`
}

// replay replays the customer's dead letters within the caller's limit, the oldest first. A letter that dies again is not repeated.
func (c *Customers) replay(ctx context.Context, customer string, by api.Caller) (Replayed, error) {
	done := Replayed{Customer: customer}
	for _, q := range hoststores.QueuesIn(c.site, by) {
		var entries []string
		letters, err := hoststores.EachLetter(ctx, c.site, q.Name, func(l drivers.DeadLetter, d *drivers.Delivery) error {
			if by.Covers(q.Name, q.Config().Route(d.Job)) && q.Customer(d) == customer {
				entries = append(entries, l.Entry)
			}
			return nil
		})
		for i := 0; i < len(entries) && err == nil; i++ {
			if err = letters.ReplayDead(ctx, entries[i]); err == nil {
				done.Replayed++
			} else if errors.Is(err, drivers.ErrNotFound) { // someone else was faster
				err = nil
			}
		}
		if err != nil {
			return done, fmt.Errorf("queue %s, after %d replayed dead letters: %w", q.Name, done.Replayed, err)
		}
	}
	return done, nil
}
