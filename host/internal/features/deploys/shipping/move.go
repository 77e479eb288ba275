package shipping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// This file moves handlers to another plan without a deploy. It starts no version first, and does not claim the job, because a customer
// must not be able to hold up its downgrade. A deploy that is under way fails, since the record has changed.

// InPlan returns an owner after a move to a plan. The handlers of one move share its time, so that their order decides nothing.
func InPlan(c *config.Config, o ownership.Owner, plan string, at time.Time) ownership.Owner {
	if o.Plan != plan {
		o.Plan, o.Moved = plan, ownership.Move{At: at.UTC(), Schedules: config.SchedulesOf(c.Plans[plan]), Whole: o.Moved.Whole}
	}
	return o
}

// Lowered names the settings of a job's serving version that a plan would lower, and a start that would not fit any more.
func (s *Shipper) Lowered(ctx context.Context, job, plan string) ([]string, error) {
	r, _ := s.records.of(job)
	serving, _ := r.Version(r.Serving)
	sidecar, err := s.contents.get(ctx, serving.Sidecar)
	all := loweredBy(s.config(), plan, job, sidecar)
	resolved, _, wrong := s.config().ResolveInPlan(plan, job, sidecar)
	if needs := s.startMemory(job); wrong == nil && needs > resolved.Handler.Memory {
		all = append(all, fmt.Sprintf("memory: its start takes %s, and plan %s allows %s, so it will not start", config.FormatSize(needs), plan,
			config.FormatSize(resolved.Handler.Memory)))
	}
	return all, err
}

// startMemory returns the memory of a job's handler after its start. It is 0 if this host has not loaded the module, which a
// preview must not cost.
func (s *Shipper) startMemory(job string) uint64 {
	p, _ := s.Plugins.Acquire(job)
	if p == nil {
		return 0
	}
	defer p.Release()
	if !p.Idle() {
		if start := p.Module().Info().Start; start != nil {
			return start.Memory
		}
	}
	return 0
}

func loweredBy(c *config.Config, plan, job string, sidecar []byte) (all []string) {
	_, excess, _ := c.ResolveInPlan(plan, job, sidecar) // the load reports a wrong sidecar, and a job without a plan has no excess
	for _, issue := range excess {
		all = append(all, issue.Key+": "+issue.Text)
	}
	return all
}

// CheckRoom refuses to move so many handlers of a customer into a plan.
func (s *Shipper) CheckRoom(customer, plan string, moving int) error {
	if maximum, all := s.config().Plans[plan].MaxHandlers, s.Owners.count(plan, customer)+moving; maximum > 0 && moving > 0 && all > maximum {
		return fail(ErrRefused, "max_handlers: plan %s allows %d, but the customer %s has %d; remove some first", plan, maximum, customer, all)
	}
	return nil
}

var errReplaced = errors.New("the handler was replaced or moved")

// Move gives a handler the plan of its whole customer. It does nothing if that handler is replaced, or has left the plan that it had in j.
// It also moves a removed handler, so that a customer cannot shake off a move by removing its handlers.
func (s *Shipper) Move(ctx context.Context, j OwnedJob, plan string, at time.Time) error {
	if j.Plan != plan {
		if err := s.carryBudgets(ctx, j.Job, j.Owner, InPlan(s.config(), j.Owner, plan, at)); err != nil {
			return err
		}
	}
	defer s.jobs.follow()
	err := s.store.catalog.Change(ctx, j.Job, catalog.Operator, func(r *record.Record) error {
		if r.Owner.ID != j.ID || r.Owner.Plan != j.Plan {
			return errReplaced
		}
		if r.Serving == 0 { // an older host has not noted the time
			r.Owner.Removed = cmp.Or(r.Owner.Removed, r.Changed)
		}
		r.Owner = InPlan(s.config(), r.Owner, plan, at)
		r.Owner.Moved.Whole = ownership.WholeMove{Plan: plan, At: at.UTC()}
		return nil
	})
	if errors.Is(err, errReplaced) {
		return nil
	}
	return err
}

// carryBudgets comes before a move, so that no crash gives a customer a new budget.
func (s *Shipper) carryBudgets(ctx context.Context, job string, from, to ownership.Owner) error {
	limiter := s.allowance.limiter()
	if limiter == nil {
		return nil
	}
	own, shared := limitsInPlan(s.config(), job, from)
	nextOwn, nextShared := limitsInPlan(s.config(), job, to)
	if err := cmp.Or(limiter.Carry(ctx, job, own, nextOwn), limiter.Carry(ctx, job, shared, nextShared)); err != nil {
		return fmt.Errorf("move the budgets of %s: %w", job, err)
	}
	return nil
}

// AwaitHosts waits until no host is loading a job, or until ctx ends. It returns a host that does not serve it then, or nil.
func (s *Shipper) AwaitHosts(ctx context.Context, job string) (*HostState, error) {
	for {
		r, deployed := s.records.of(job)
		hosts, err := s.hosts.states(ctx, r, deployed)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(hosts, func(h HostState) bool { return h.State == Refused || h.State == Loading })
		if i < 0 {
			return nil, nil
		}
		if hosts[i].State == Refused || !clock.Sleep(ctx, tick/2) {
			return &hosts[i], nil
		}
	}
}

// Excess returns the customers that have more handlers than their plan allows, by plan.
func (s *Shipper) Excess() map[string][]string {
	counts, excess := map[[2]string]int{}, map[string][]string{}
	for _, j := range s.Owners.All() {
		if maximum := s.config().Plans[j.Plan].MaxHandlers; maximum > 0 && !j.Removed {
			share := [2]string{j.Plan, j.Customer}
			if counts[share]++; counts[share] == maximum+1 {
				excess[j.Plan] = append(excess[j.Plan], j.Customer)
			}
		}
	}
	return excess
}
