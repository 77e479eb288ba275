package customers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// Moved is the answer to a move to another plan, and to its preview.
type Moved struct {
	Customer string `json:"customer"`
	Plan     string `json:"plan"`
	// Handlers leaves out the handlers that had the plan already.
	Handlers []MovedHandler `json:"handlers"`
	// HeldSchedules are those for which the plan has no room.
	HeldSchedules []string `json:"held_schedules"`
	// Notes name the handlers that a host does not serve in the new plan.
	Notes []string `json:"notes,omitempty"`
}

// MovedHandler is a handler with its earlier plan.
type MovedHandler struct {
	Job  string `json:"job"`
	From string `json:"from"`
	// Lowered names the settings of its sidecar that get the plan's values.
	Lowered []string `json:"lowered,omitempty"`
}

const (
	// moveRounds is how often a move looks for handlers, because the customer may deploy meanwhile.
	moveRounds = 3
	// loadsTime is how long a move waits until the hosts serve the handlers in their new plan.
	loadsTime = 2 * time.Minute
)

var olderForMoves = feature.Older{Says: "lets neither pauses nor the number of schedules follow a customer's move",
	Lacks: feature.Lacks(func(e entry) bool { return !e.Moves })}

// planMove returns what a move would change now, and the handlers that it must move. It refuses a move that cannot be whole.
func (c *Customers) planMove(ctx context.Context, customer, plan string, by api.Caller, at time.Time) (m Moved, moving []shipping.OwnedJob, err error) {
	m = Moved{Customer: customer, Plan: plan, Handlers: []MovedHandler{}}
	timetable := feature.Of[schedules.Schedules](c.site.Parts)
	if err := cmp.Or(c.allowMove(plan, by), c.list.checkHosts(ctx, olderForMoves)); err != nil {
		return m, nil, err
	}
	if err := errors.Join(c.shipper().Sync(ctx), timetable.Refresh(ctx)); err != nil {
		return m, nil, err
	}
	all := c.handlersOf(customer)
	if len(all) == 0 && c.keeperOfMove(customer, by) == nil {
		return m, nil, fmt.Errorf("the customer %.100q has no handler, and gets its plan with its first deploy: %w", customer, drivers.ErrNotFound)
	}
	for _, j := range all {
		switch {
		case j.Plan == plan:
			continue
		case !by.Names(j.Job) || !by.Scope.Covers(j.Owner):
			return m, nil, by.Outside("a handler of " + customer + " in another plan or under another name")
		}
		lowered, err := c.shipper().Lowered(ctx, j.Job, plan)
		if err != nil {
			return m, nil, fmt.Errorf("read the sidecar of %s: %w", j.Job, err)
		}
		moving, m.Handlers = append(moving, j), append(m.Handlers, MovedHandler{j.Job, j.Plan, lowered})
	}
	m.HeldSchedules = append([]string{}, timetable.Surplus(customer, plan, func(job string) ownership.Owner {
		return shipping.InPlan(c.site.Config(), c.site.Owners(job), plan, at)
	})...)
	return m, moving, c.shipper().CheckRoom(customer, plan, len(moving))
}

// keeperOfMove returns a job whose record can keep a move if no handler changes its plan, or nil. A removed job counts only after
// an earlier move, which would otherwise hold for ever.
func (c *Customers) keeperOfMove(customer string, by api.Caller) *shipping.OwnedJob {
	life := c.shipper().NextLife(customer)
	jobs := slices.DeleteFunc(c.jobsOf(customer, limitOf(by)), func(j shipping.OwnedJob) bool { return j.Life.ID() != life.ID() })
	if i := slices.IndexFunc(jobs, func(j shipping.OwnedJob) bool { return !j.Removed }); i >= 0 {
		return &jobs[i]
	}
	if len(jobs) > 0 && c.shipper().Moved(customer) {
		return &jobs[0]
	}
	return nil
}

func (c *Customers) allowMove(plan string, by api.Caller) error {
	plans := c.site.Config().Plans
	switch _, exists := plans[plan]; {
	case by.Limited() && by.Scope.Customer != config.AnyCustomer:
		return fmt.Errorf(`%w: only a token for all customers can move one, but token %s lacks customer = "*"`, api.ErrForbidden, by.Name)
	case by.Limited() && !slices.Contains(by.Scope.Plans, plan):
		return by.Outside(fmt.Sprintf("the plan %.100q", plan))
	case !exists:
		return fmt.Errorf("there is no plan %.100q; the plans are %s: %w", plan,
			cmp.Or(strings.Join(slices.Sorted(maps.Keys(plans)), ", "), "none"), drivers.ErrNotFound)
	}
	return nil
}

// move gives all handlers of a customer a plan. It finds its work from scratch, so a second call finishes the work of a first one.
func (c *Customers) move(ctx context.Context, customer, plan string, by api.Caller) (Moved, error) {
	// The latest move decides, so this one must follow one from a fast clock.
	at := clock.Later(time.Now(), c.shipper().LastMove(customer).Add(time.Microsecond))
	done, moving, err := c.planMove(ctx, customer, plan, by, at)
	if err != nil {
		return done, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTime) // a caller that leaves must not leave two plans
	defer cancel()
	if keeper := c.keeperOfMove(customer, by); len(moving) == 0 && keeper != nil {
		moving = append(moving, *keeper)
	}
	for round := 0; len(moving) > 0 && err == nil; round++ {
		if round == moveRounds {
			err = errors.New("it keeps getting handlers in other plans")
		}
		for i := 0; i < len(moving) && err == nil; i++ {
			err = c.shipper().Move(ctx, moving[i], plan, at)
		}
		if err == nil {
			var more Moved
			more, moving, err = c.planMove(ctx, customer, plan, by, at)
			done.Handlers, done.HeldSchedules = append(done.Handlers, more.Handlers...), more.HeldSchedules
		}
	}
	if err != nil {
		return done, fmt.Errorf("only a part of %s may have moved, so repeat the move: %w", customer, err)
	}
	done.Notes = c.awaitLoads(ctx, done.Handlers)
	return done, nil
}

func (c *Customers) awaitLoads(ctx context.Context, moved []MovedHandler) (notes []string) {
	ctx, cancel := context.WithTimeout(ctx, loadsTime)
	defer cancel()
	for _, h := range moved {
		switch host, err := c.shipper().AwaitHosts(ctx, h.Job); {
		case err != nil || (host != nil && host.State == shipping.Loading):
			if err != nil && ctx.Err() == nil {
				c.site.Log.Warn("could not find out whether the hosts have followed a move", logkey.Job, h.Job, logkey.Error, err)
			}
			return append(notes, fmt.Sprintf("some hosts may still serve %s and others in their earlier plan; see: guesthand versions %[1]s", h.Job))
		case host != nil:
			notes = append(notes, fmt.Sprintf("%s cannot start in this plan, so its messages wait: %s", h.Job, host.Why))
		}
	}
	return notes
}
