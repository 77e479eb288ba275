package admit

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

const (
	// groupWait is how long a message is held in this host while its limit group is full.
	groupWait = 30 * time.Second
	// maxGroupPutBack is the longest delay for a message that is put back because its limit group is full. The bound
	// exists because the group's runs may become faster meanwhile.
	maxGroupPutBack = 5 * time.Minute
	// slowestReturn is the least number of put-back messages of a limit group that return from the broker each second,
	// even if the group starts fewer runs than that.
	slowestReturn = 2
)

// limits is the rule for the shared limits, which all hosts enforce together. Messages with the same value at a limit's
// key form a group. If a group is full, a few of its messages are held in this host. The others are put back for about
// as long as the messages ahead of them will take. In a fair queue they stay in their subqueue instead.
func (r *Room) limits(ctx context.Context, m *Message, _ time.Time) (Place, *Wait) {
	if len(m.Handler.Limits) == 0 {
		return nil, nil
	}
	c := r.claim(m)
	full, behind := r.groupSchedules[m.level].ahead(c, time.Now())
	if behind {
		// Queue behind the put-back messages only if the group really has waiting messages. If the group has spare
		// capacity, each new put-back would cause the next one, for ever.
		group := c.Group(full)
		behind = group.Waiting > 0 && !m.Redelivered && !m.limited && !r.fair.holdsUp(m, group.Limit)
	}
	if !behind {
		entered := false
		if full, entered = c.Enter(ctx); entered {
			m.limited = false
			return func(ran bool) {
				if ran {
					c.Leave()
				} else {
					c.Undo()
				}
			}, nil
		}
	}
	m.limited = true
	return nil, r.waitForGroup(m, full, behind)
}

// waitForGroup decides how a message waits whose limit group is full. full is the index of that group in the message's
// claim. behind is true if older messages of the group have been put back and have not returned.
func (r *Room) waitForGroup(m *Message, full int, behind bool) *Wait {
	c := m.claim
	group := c.Group(full)
	w := &Wait{Why: Limit, Cause: sharedLimit{r, m.Handler.Job, group.Limit}, For: groupWait, heldCount: &r.overLimit[m.level]}
	w.Hold = func(ctx context.Context) (Place, bool) {
		woken := c.Wait(ctx, full)
		staysInFair := m.fairEntry.Load() != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
		return nil, woken || staysInFair || w.inSlot
	}
	w.delay = func(ctx context.Context) time.Duration { return r.behindGroup(ctx, m, group) }
	switch {
	case group.Limit.Key == "" && r.o.Config().Handler != "": // no other message could use the slot
		w.inSlot = true
	case r.fair.holdsUp(m, group.Limit):
		w.preferSubqueue = !m.staysFor(group)
		w.awaitResume = func(ctx context.Context) {
			// Stop waiting now and then, because a reload may change the limits.
			waiting, cancel := context.WithTimeout(ctx, groupWait)
			defer cancel()
			c.AwaitRoom(waiting)
		}
	case !behind && m.mayWait(group) && r.fits(w.heldCount, m, false):
		w.Own = true
	case m.gate.putBacksLag(time.Now()):
		w.Own = true
		w.inSlot = true
	default:
		w.Own = true
		w.Hold = nil
	}
	return w
}

// claim returns the message's claim under the current shared limits. It makes a new claim if a reload has changed the
// limits while the message waited.
func (r *Room) claim(m *Message) *limit.Claim {
	job := m.Handler.Job
	limits := m.Handler.Limits
	if m.claim != nil {
		if m.claim.Under(limits) {
			return m.claim
		}
		m.claim.Quit()
	}
	m.claim = r.o.Limiter().Claim(job, limits, m.Delivery, m.Owner.Interrupt)
	if key := m.claim.Missing; key != "" {
		r.o.Warn("key "+job, "a message has no value for the key of a limit; all such messages share one limit",
			logkey.Job, job, logkey.ID, m.ID, "key", key)
	}
	if r.fair != nil {
		m.claim.WaitsSince(r.fair.lastServed(m))
	}
	return m.claim
}

// staysFor reports whether m, the first message of a fair queue's customer, should wait in this host for the group,
// with the customer's other messages behind it. If other hosts use up the limit, the messages go to the subqueue
// instead, so that those hosts run them in order.
func (m *Message) staysFor(group limit.Group) bool {
	var patience time.Duration
	switch l := group.Limit; {
	case l.Running == 0:
		patience = groupWait + 2*l.Every()
	case l.Key == "":
		patience = groupWait
	}
	return group.Slots > 0 || time.Since(m.Received) < patience
}

// mayWait reports whether a message may be held in this host until its limit group has capacity.
func (m *Message) mayWait(group limit.Group) bool {
	enough := max(1, 1.5*m.gate.startsPerSecond(group, group.Slots))
	if m.Redelivered { // The message was probably put back before, so later messages of its group may already be returning.
		enough *= 4
	}
	// If the host died during the wait, that would count as a further stall of this message.
	stalled := m.Redelivered && m.Held || policy.Suspect(m.Carry.Tally)
	return !stalled && float64(group.Waiting) < enough
}

// behindGroup waits until the message may be put back, and returns the delay: about as long as the earlier messages of
// its limit group will take. It returns 0 if the queue stops.
func (r *Room) behindGroup(ctx context.Context, m *Message, group limit.Group) time.Duration {
	if !m.awaitPutBack(ctx, m.gate.perSecond(time.Now())) {
		return 0
	}
	longest := maxGroupPutBack
	if group.Limit.Running == 0 {
		longest = maxRatedPutBack
	}
	schedules := r.groupSchedules[m.level].of(group)
	returns := &schedules.first
	if m.Redelivered { // A message that was put back before returns ahead of messages that are put back for the first time.
		returns = &schedules.again
	}
	perSecond := max(slowestReturn, 1.1*m.gate.startsPerSecond(group, group.Limit.Running))
	return returns.next(time.Now(), time.Second, longest, perSecond)
}

// startsPerSecond estimates how many messages of a limit group start each second if the group may have the given number
// of concurrent runs.
func (g *gate) startsPerSecond(group limit.Group, slots int) float64 {
	if l := group.Limit; l.Running == 0 {
		return float64(l.Starts) / l.Per.Seconds()
	}
	length := g.runLength(time.Now())
	if length == 0 { // Too few runs have ended for an estimate.
		return passRate / 4
	}
	return min(passRate/2, float64(slots)/length.Seconds())
}

// groupSchedules knows, for each limit group, when the messages that this queue has put back will return.
type groupSchedules struct {
	mu     sync.Mutex
	groups map[string]*groupSchedule
	pruned time.Time
	others groupSchedule // shared by all groups beyond maxGroupSchedules
}

// groupSchedule is when the put-back messages of one limit group return from the broker.
type groupSchedule struct {
	limit limit.Limit
	first schedule // for messages that are put back for the first time
	again schedule // for messages that returned too early, and are put back again
}

// maxGroupSchedules is how many limit groups can have a schedule of their own.
const maxGroupSchedules = 100_000

func (r *groupSchedules) of(group limit.Group) *groupSchedule {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Sub(r.pruned) > 10*time.Second {
		maps.DeleteFunc(r.groups, func(_ string, one *groupSchedule) bool { return one.first.over(now) && one.again.over(now) })
		r.pruned = now
	}
	one := r.groups[group.Name]
	switch {
	case one != nil && one.limit == group.Limit:
		return one
	case one != nil: // The times are those of another limit.
	case len(r.groups) >= maxGroupSchedules:
		return &r.others
	case r.groups == nil:
		r.groups = map[string]*groupSchedule{}
	}
	one = &groupSchedule{limit: group.Limit}
	r.groups[group.Name] = one
	return one
}

// ahead returns the index of a group in the claim whose older messages have been put back and have not returned. A new
// message must not overtake those messages. some is false if the claim has no such group.
func (r *groupSchedules) ahead(c *limit.Claim, now time.Time) (i int, some bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.groups) == 0 {
		return 0, false
	}
	for i, name := range c.Names() {
		if one := r.groups[name]; one != nil && !one.first.over(now) {
			return i, true
		}
	}
	return 0, false
}
