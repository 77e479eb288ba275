package shipping

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

const (
	// startsInAnHour is the processor time for the starts of a customer that is paused, or whose budget is spent.
	startsInAnHour = 500 * time.Millisecond
	// minCharge bounds the number of trials, because a module can be cheap to start and dear to compile.
	minCharge = 10 * time.Millisecond
)

// allowance bounds the starts that such a customer causes with deploys, rollbacks and secrets. It is a budget like any other: the first
// start may overdraw it, so that the customer can ship a fix.
type allowance struct {
	config    func() *config.Config
	limiter   func() *limit.Limiter
	customers Customers
	hosts     func() int
	trials    sync.Map // from a job to the *atomic.Int64 with the time that its trial has used
}

// enter refuses the trial of a version if its customer needs the allowance, and has spent it. Otherwise the caller must call charge
// after the trial.
func (a *allowance) enter(ctx context.Context, job string, o ownership.Owner) (charge func(started bool), err error) {
	why, err := a.neededFor(ctx, job, o)
	if err != nil {
		return nil, err
	}
	if why == "" {
		return func(bool) {}, nil
	}
	limits := []limit.Limit{{Running: 1}, {CPU: startsInAnHour, Per: time.Hour}} // simultaneous trials would all find it unspent
	for i := range limits {
		limits[i].Pool = "starts:" + o.Pool()
	}
	claim := a.limiter().Claim(job, limits, &drivers.Delivery{}, func() {})
	defer claim.Quit()
	for full, ok := claim.Enter(ctx); !ok; full, ok = claim.Enter(ctx) {
		if !claim.Wait(ctx, full) {
			return nil, ctx.Err()
		}
	}
	if group, until := a.limiter().OverBudget(ctx, job, limits, &drivers.Delivery{}); !until.IsZero() {
		claim.Undo()
		if group.Unknown {
			return nil, limit.ErrUnknown
		}
		return nil, fail(ErrLater, "the customer %s %s, so the starts for its deploys and secrets may use %s of processor time an hour, "+
			"which is spent; try again at %s", o.Customer, why, config.FormatDuration(startsInAnHour), until.UTC().Add(time.Second).Format(time.RFC3339))
	}
	used := new(atomic.Int64)
	a.trials.Store(job, used)
	return func(started bool) {
		defer claim.Leave()
		a.trials.Delete(job)
		starts := 1
		if started { // each host will start it too
			starts += max(1, a.hosts())
		}
		a.limiter().Charge(job, limits, nil, max(minCharge, time.Duration(used.Load()*int64(starts))))
	}, nil
}

// neededFor returns "" if a job's starts need no allowance.
func (a *allowance) neededFor(ctx context.Context, job string, o ownership.Owner) (string, error) {
	if !o.Exists() || a.limiter() == nil {
		return "", nil
	}
	if a.customers.PausedAnywhere(o.Customer, o.Plan, job) {
		return "is paused", nil
	}
	switch group, until := a.limiter().OverBudget(ctx, job, slices.Concat(limitsInPlan(a.config(), job, o)), &drivers.Delivery{}); {
	case group.Unknown:
		return "", limit.ErrUnknown
	case !until.IsZero():
		return "has spent a budget", nil
	}
	return "", nil
}

// count is called with the processor time of each trial.
func (a *allowance) count(job string, cpu time.Duration) {
	if used, ok := a.trials.Load(job); ok {
		used.(*atomic.Int64).Add(int64(cpu))
	}
}
