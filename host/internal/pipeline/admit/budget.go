package admit

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// budget is the rule for the budgets of processor time among the shared limits. A message takes nothing from a budget before
// its run, so the rule comes before the rules that have places.
func (r *Room) budget(ctx context.Context, m *Message, _ time.Time) (Place, *Wait) {
	if len(m.Handler.Limits) == 0 || m.causedLoad {
		return nil, nil
	}
	group, until := r.o.Limiter().OverBudget(ctx, m.Handler.Job, m.Handler.Limits, m.Delivery)
	if until.IsZero() {
		return nil, nil
	}
	r.o.Warn("budget "+m.Handler.Job, "messages wait for a budget of processor time among their limits",
		logkey.Job, m.Handler.Job, "until", until.UTC().Format(time.RFC3339))
	if m.claim != nil { // the messages behind this one must not wait for it
		m.claim.Quit()
	}
	// A message is asked again after groupWait at the latest, because a reload may raise the budget.
	sleep := func(ctx context.Context) bool { return clock.Sleep(ctx, min(time.Until(until), groupWait)) }
	w := &Wait{Why: Budget, Cause: sharedLimit{r, m.Handler.Job, group.Limit}, For: groupWait + time.Second}
	w.Hold = func(ctx context.Context) (Place, bool) { return nil, sleep(ctx) || w.inSlot }
	w.delay = func(ctx context.Context) time.Duration { return r.untilBudget(ctx, m, group, until) }
	// If the host died during the wait, that would count as a further stall of this message.
	stalled := (m.Redelivered && m.Held) || policy.Suspect(m.Carry.Tally)
	switch {
	case group.Limit.Key == "" && r.o.Config().Handler != "" && !stalled: // no other message could use the slot
		w.inSlot = true
	case r.fair.holdsUp(m, group.Limit):
		w.preferSubqueue = stalled // otherwise the customer's first message stays here, where operators see why it waits
		w.awaitResume = func(ctx context.Context) { sleep(ctx) }
	case stalled || time.Until(until) > groupWait:
		w.Own = true
		w.Hold = nil
	default:
		w.Own = true
	}
	return nil, w
}

// untilBudget waits until the message may be put back, and returns the delay. It returns 0 if the queue stops. A backlog
// returns about as fast as the budget lets it run.
func (r *Room) untilBudget(ctx context.Context, m *Message, group limit.Group, until time.Time) time.Duration {
	if !m.awaitPutBack(ctx, 0) {
		return 0
	}
	now := time.Now()
	perSecond := float64(returnRate)
	if length := m.gate.runLength(now); length > 0 {
		processors := group.Limit.CPU.Seconds() / group.Limit.Per.Seconds()
		perSecond = min(max(perSecond, processors/length.Seconds()), passRate/2)
	}
	minimum := min(max(until.Sub(now), time.Second), groupWait)
	return r.groupSchedules[m.level].of(group).again.next(now, minimum, maxRatedPutBack, perSecond)
}
