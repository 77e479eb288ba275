package schedules

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Surplus names a customer's schedules that have come to a plan with their handlers, and find no room there. The schedules that were there
// first keep their places, and then the oldest. A paused schedule takes no place. Nothing of this is stored, so a move needs no second step.
func (s *Schedules) Surplus(customer, plan string, owners ownership.Owners) (names []string) {
	if s.store == nil {
		return nil
	}
	type member struct {
		*entry
		moved  ownership.Move
		joined time.Time
	}
	var all []member
	for _, e := range s.store.entriesOf(customer) {
		if o := owners(s.handlerOf(e)); o.Customer == s.customerOf(e) && o.Plan == plan && e.Paused.IsZero() {
			all = append(all, member{e, o.Moved, latest(e.Created, o.Moved.At)})
		}
	}
	slices.SortFunc(all, func(a, b member) int {
		return cmp.Or(a.joined.Compare(b.joined), a.Created.Compare(b.Created), strings.Compare(a.parsed.Name, b.parsed.Name))
	})
	allowed := config.SchedulesOf(s.site.Config().Plans[plan])
	for i, m := range all {
		if m.Created.Before(m.moved.At) && i >= max(allowed, m.moved.Schedules) {
			names = append(names, m.parsed.Name)
		}
	}
	return names
}

// Refresh brings this host's copy of the stored schedules up to date.
func (s *Schedules) Refresh(ctx context.Context) (err error) {
	if s.store != nil {
		_, err = s.store.refresh(ctx)
	}
	return err
}

// entriesOf returns this host's copies of a customer's schedules.
func (s *store) entriesOf(customer string) []*entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byCustomer[customer]))
}

// shares counts the schedules that are not paused, by plan and customer.
func (s *Schedules) shares() map[[2]string]int {
	counts := map[[2]string]int{}
	for _, e := range s.store.entries(func(e *entry) bool { return e.OfPlan && e.Paused.IsZero() }) {
		if o := s.site.Owners(s.handlerOf(e)); o.Customer == e.Customer {
			counts[[2]string{o.Plan, o.Customer}]++
		}
	}
	return counts
}

// notes names the customers that go on with more schedules than their plan allows, because it was lowered.
func (s *Schedules) notes() []problems.Problem {
	excess := map[string][]string{}
	for share, n := range s.shares() {
		plan, customer := share[0], share[1]
		if allowed := config.SchedulesOf(s.site.Config().Plans[plan]); n > allowed && n-len(s.Surplus(customer, plan, s.site.Owners)) > allowed {
			excess[plan] = append(excess[plan], customer)
		}
	}
	return problems.OfExcess(s.site.Name, "schedules", excess)
}
