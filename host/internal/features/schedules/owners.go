package schedules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// This file decides whose a stored schedule is, and how many there may be.

const (
	// The bounds of all stored schedules. Limited tokens leave a tenth to the operator, and outside plans also room for these.
	maxStored      = 50_000
	maxStoredBytes = 64 << 20
	// defaultInterval is the default of schedule_interval.
	defaultInterval = time.Minute
)

// bounds are those of a plan. They are zero for a job without one.
type bounds struct {
	plan     string
	count    int
	interval time.Duration
}

func (s *Schedules) handlerOf(e *entry) string {
	q := s.site.Config().Queues[e.Queue]
	return q.Route(e.Job)
}

func (s *Schedules) boundsOf(e *entry) bounds {
	owner := s.site.Owners(s.handlerOf(e))
	if !owner.Exists() {
		return bounds{}
	}
	plan := s.site.Config().Plans[owner.Plan]
	return bounds{owner.Plan, config.SchedulesOf(plan), cmp.Or(plan.Customer.ScheduleInterval, defaultInterval)}
}

// customerOf returns the customer of a schedule. One that was made for a plan's job between an erasure and the next deploy stays with
// the erased customer.
func (s *Schedules) customerOf(e *entry) string {
	if s.site.Lives.Of(e.Customer).CameAfter(e.Created) && s.site.Owners(s.handlerOf(e)).Exists() {
		return ownership.Former(e.Customer)
	}
	return e.Customer
}

// whyHeld says why this host sends nothing for a schedule, or returns "". A payload must not reach another customer's handler.
func (s *Schedules) whyHeld(e *entry) string {
	job, shipper := s.handlerOf(e), feature.Of[shipping.Shipper](s.site.Parts)
	switch owner := s.site.Owners(job); {
	case s.site.Known(e.Queue) != nil:
		return "this host has no queue " + e.Queue
	case owner.Exists() && owner.Customer != s.customerOf(e), e.OfPlan && !owner.Exists():
		return "its job has another owner now"
	case shipper != nil && shipper.Owners.Removed(job):
		return "its handler is removed"
	case !owner.Moved.At.IsZero() && slices.Contains(s.Surplus(e.Customer, owner.Plan, s.site.Owners), e.parsed.Name):
		return fmt.Sprintf("its handler has moved to plan %s, which has no room for it; pause or remove another schedule", owner.Plan)
	}
	return ""
}

// sees reports whether a schedule is within a caller's limit.
func sees(c api.Caller, queue, job, customer string) bool {
	return c.Covers(queue, job) && cmp.Or(c.Scope.OnlyCustomer(), customer) == customer
}

// complete adds the headers and the customer of a schedule to one of its messages.
func (s *Schedules) complete(e *entry, m drivers.Message) (drivers.Message, error) {
	c := s.site.Config()
	own := m.Headers
	m.Headers = e.Headers.Clone()
	for name, values := range own {
		m.Headers[name] = values
	}
	if e.Customer == "" {
		return m, nil
	}
	fair := c.Queues[e.Queue].Fair
	return m, errors.Join(api.BindCustomer(&m, cmp.Or(c.Customer, fair, limit.Key("header:Customer")), e.Customer),
		api.BindCustomer(&m, fair, e.Customer))
}

// admit gives a new definition its customer, and refuses it unless the caller could send its message now.
func (s *Schedules) admit(ctx context.Context, r *api.Request, e *entry) error {
	c, by := s.site.Config(), r.Caller
	if shipper := feature.Of[shipping.Shipper](s.site.Parts); shipper != nil && len(c.Plans) > 0 && config.ValidJob(s.handlerOf(e)) {
		if err := shipper.ReadOwner(ctx, s.handlerOf(e)); err != nil { // another host may just have deployed the handler
			return err
		}
	}
	ms := []drivers.Message{{Job: e.Job, Payload: e.Payload, Headers: e.Headers}}
	if err := by.AllowSends(e.Queue, ms); err != nil {
		return err
	}
	if err := cmp.Or(s.site.Known(e.Queue), by.BindCustomers(c, s.site.Owners, e.Queue, ms)); err != nil {
		return err
	}
	settings, owner := c.Queues[e.Queue], s.site.Owners(s.handlerOf(e))
	named := cmp.Or(owner.Customer, ownership.Named(c, &settings, &drivers.Delivery{Headers: e.Headers, Payload: e.Payload}))
	switch {
	case !config.ValidJob(s.handlerOf(e)):
		return invalidf("%.100q is not a job name; %s", e.Job, config.JobNameRule)
	case named != "" && cmp.Or(e.Customer, named) != named:
		return invalidf("the job or the message belongs to the customer %.100s, not to %s", named, e.Customer)
	case named == "" && e.Customer != "" && cmp.Or(c.Customer, settings.Fair) == "": // a pause or an erasure would miss its messages
		return invalid(`the hosts do not know where a message names its customer; add customer = "header:Customer" ` +
			"at the top of the configuration, and reload")
	case named == "" && e.Customer != "" && strings.HasPrefix(string(cmp.Or(c.Customer, settings.Fair)), "json:"):
		return invalidf("messages name their customer at %s, so the payload must have %s there", cmp.Or(c.Customer, settings.Fair), e.Customer)
	}
	e.Customer, e.OfPlan = cmp.Or(e.Customer, named), owner.Exists()
	if b := s.boundsOf(e); e.Shortest < b.interval {
		return shipping.Refuse("two times of the schedule are %s apart, but schedule_interval of plan %s asks for at least %s",
			config.FormatDuration(e.Shortest), b.plan, config.FormatDuration(b.interval))
	}
	return s.checkMessage(ctx, r, e)
}

// checkMessage refuses what would only fail when the schedule is due.
func (s *Schedules) checkMessage(ctx context.Context, r *api.Request, e *entry) error {
	m, err := s.complete(e, e.parsed.Message(time.Now()))
	if err := cmp.Or(err, s.site.CheckProduced(e.Queue, m), api.CheckSize(r.Host, e.Queue, m)); err != nil {
		return err
	}
	out, err := m.Outgoing("any")
	if err != nil {
		return err
	}
	q, err := s.site.Queue(ctx, e.Queue)
	if err == nil && out.Headers.Level() != drivers.Normal && !q.Info().Caps.Priorities {
		return fmt.Errorf("queue %s: a priority is %w", e.Queue, drivers.ErrUnsupported)
	}
	return err
}

// checkRoom refuses a schedule for which there is no room. old is the one that it replaces, or nil. Changes through several
// hosts at the same moment can exceed a bound.
func (s *Schedules) checkRoom(by api.Caller, old, e *entry) error {
	count, size, ofCustomer, b := 1, e.size(), 1, s.boundsOf(e)
	sameShare := func(other *entry) bool {
		if other == nil || !other.OfPlan || s.customerOf(other) != e.Customer {
			return false
		}
		owner := s.site.Owners(s.handlerOf(other))
		return owner.Customer == e.Customer && owner.Plan == b.plan
	}
	s.store.entries(func(other *entry) bool {
		if other.parsed.Name != e.parsed.Name {
			count, size = count+1, size+other.size()
			if sameShare(other) {
				ofCustomer++
			}
		}
		return false
	})
	tenths := 10
	if by.Limited() && e.OfPlan {
		tenths = 9
	} else if by.Limited() {
		tenths = 5
	}
	switch {
	case e.OfPlan && ofCustomer > b.count && !sameShare(old):
		return shipping.Refuse("plan %s allows the customer %s %d schedules; remove one first", b.plan, e.Customer, b.count)
	case old == nil && count > maxStored*tenths/10, (old == nil || e.size() > old.size()) && size > maxStoredBytes*tenths/10:
		return shipping.Refuse("the store has room for %d schedules with %s in all, and this token may fill %d%% of it; remove some",
			maxStored, config.FormatSize(maxStoredBytes), 10*tenths)
	}
	return nil
}

// Erase removes the schedules of a customer for which covers returns true, and returns their number.
func (s *Schedules) Erase(ctx context.Context, of *feature.Erasure) (int, error) {
	if s.store == nil {
		return 0, nil
	}
	_, err := s.store.refresh(ctx) // if that fails, the host's copy still has most of them
	meant := func(e *entry) bool {
		return of.Has(s.customerOf(e)) && of.Limit.Covers(e.Queue, s.handlerOf(e)) && !(of.Again && e.Revision > of.At.UnixMicro())
	}
	all := s.store.entries(meant)
	for i := 0; i < len(all) && !of.DryRun; i++ {
		if err := s.store.remove(ctx, all[i].parsed.Name, meant); err != nil {
			return i, err
		}
	}
	return len(all), err
}
