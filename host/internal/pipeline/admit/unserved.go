package admit

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// This file is about messages whose handler has no module in memory.

// quickLoad is how long after the first demand for a module its messages wait in their slots. Most modules are loaded by then, so a
// burst of messages keeps its order, and none of them returns to the broker.
const quickLoad = 250 * time.Millisecond

// module is the rule for a handler that is checked, but not loaded. It follows the rules for limits, so that a message which may
// not run causes no load.
func (r *Room) module(_ context.Context, m *Message, now time.Time) (Place, *Wait) {
	if r.o.Loaded(m, now) {
		return nil, nil
	}
	demand, err := r.o.Demand(m.Handler.Job)
	if err != nil {
		return nil, r.waitForRepair(r.o.Config().UnknownJob.Wait)
	}
	w := r.waitForLoad()
	w.inSlot = demand == nil || time.Since(demand.Since) < quickLoad
	hasBudget := slices.ContainsFunc(m.Handler.Limits, func(l limit.Limit) bool { return l.CPU > 0 })
	if hasBudget && demand != nil && !demand.Since.Before(now) {
		m.causedLoad = true
	}
	if m.causedLoad { // a message that is put back would have to pass the budget again
		w.For = groupWait
	}
	w.Hold = func(ctx context.Context) (Place, bool) {
		if w.inSlot {
			awaitQuickLoad(ctx, demand)
			return nil, true
		}
		select {
		case <-demand.Ended:
			return nil, true
		case <-ctx.Done():
			return nil, false
		}
	}
	return nil, w
}

// moduleBeforeRate is the rule module for a handler with a shared rate. A start of such a rate expires during a slow load, and
// at the next start the module may have been dropped again.
func (r *Room) moduleBeforeRate(ctx context.Context, m *Message, now time.Time) (Place, *Wait) {
	if !slices.ContainsFunc(m.Handler.Limits, func(l limit.Limit) bool { return l.Starts > 0 }) {
		return nil, nil
	}
	return r.module(ctx, m, now)
}

// awaitQuickLoad reports whether a demand has ended within quickLoad. A nil demand has ended.
func awaitQuickLoad(ctx context.Context, demand *plugindir.Demand) bool {
	if demand == nil {
		return true
	}
	select {
	case <-demand.Ended:
		return true
	case <-time.After(quickLoad - time.Since(demand.Since)):
	case <-ctx.Done():
	}
	return false
}

func (r *Room) waitForLoad() *Wait {
	return &Wait{Why: NoHandler, delay: func(context.Context) time.Duration { return r.loading.nextSlow(slotWait) }}
}

func (r *Room) waitForRepair(minimum time.Duration) *Wait {
	return &Wait{
		Why:         NoHandler,
		awaitResume: func(ctx context.Context) { clock.Sleep(ctx, standbyWait) },
		delay:       func(context.Context) time.Duration { return r.unserved.nextSlow(minimum) },
	}
}

// AwaitCheck is for a message whose handler's first version is not checked yet, so that no rule can be asked. It moves that check
// ahead of others, and reports whether the check has ended soon.
func (r *Room) AwaitCheck(ctx context.Context, job string) bool {
	demand, err := r.o.Demand(job)
	return err != nil || awaitQuickLoad(ctx, demand)
}

// Loading puts back a message whose handler is being checked.
func (r *Room) Loading(ctx context.Context, m *Message) {
	m.waits(NoHandler)
	r.returnToBroker(ctx, m, r.waitForLoad())
}

// Broken puts back a message whose handler cannot be loaded. minimum is the shortest delay.
func (r *Room) Broken(ctx context.Context, m *Message, minimum time.Duration) {
	m.waits(NoHandler)
	r.returnToBroker(ctx, m, r.waitForRepair(minimum))
}

// Absent puts back a message for whose job no handler exists. minimum is the shortest delay. c is the message's
// new carry, which counts how often the handler was missing.
func (r *Room) Absent(m *Message, c drivers.Carry, minimum time.Duration) {
	m.waits(NoHandler)
	r.putBackWith(m, c, r.unserved.nextSlow(minimum))
}

// nextSlow is like next, with a low fixed rate of returns. It is for messages that have no handler which could run
// them.
func (s *schedule) nextSlow(minimum time.Duration) time.Duration {
	return s.next(time.Now(), minimum, maxPutBack, passRate/4)
}
