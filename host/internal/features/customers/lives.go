package customers

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/hoststores"
)

// This file tells a deploy whether it begins a new customer with the name of an erased one.

// bySelf reports whether the customer has made the mark.
func (m mark) bySelf() bool { return m.Own || m.Team }

// Refresh implements shipping.Customers.
func (c *Customers) Refresh(ctx context.Context) error { return c.list.refresh(ctx) }

// Left implements shipping.Customers.
func (c *Customers) Left(customer string) (last time.Time) {
	for _, m := range c.list.now.Load().erased[customer] {
		if !m.bySelf() {
			last = clock.Later(last, m.time())
		}
	}
	return last
}

// Succeed implements shipping.Customers. The hosts have read these messages under the name, so they must read them again.
func (c *Customers) Succeed(ctx context.Context, customer string) shipping.Remains {
	c.forget(customer)
	c.site.Peers.Ask(ctx, question{&inquiry{Forget: customer}}) // a silent host only shows the operator the name without its mark
	s := &census{Customers: c, found: map[string]*Customer{}}
	for _, q := range hoststores.QueuesIn(c.site, s.by) {
		s.addDead(ctx, q)
		s.addWaiting(ctx, q)
	}
	former := s.of(ownership.Former(customer))
	return shipping.Remains{Waiting: former.Waiting, Dead: former.Dead, Incomplete: len(s.silent) > 0}
}
