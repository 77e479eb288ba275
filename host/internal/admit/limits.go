package admit

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/policy"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/logkey"
)

const (
	// roomWait is how long a message waits in this host for room in its group.
	roomWait = 30 * time.Second
	// longestGroupRest is when a message returns from the broker at the latest, because its group may have become faster.
	longestGroupRest = 5 * time.Minute
	// slowestReturn is how many messages of a group return each second, even if its runs take longer.
	slowestReturn = 2
)

// limits is the rule for the limits that all hosts keep together. A few messages of each group are held, and the others go
// back to the broker for about as long as those before them take. In a fair queue they stay in their subqueue instead.
func (r *Room) limits(ctx context.Context, m *Message, _ time.Time) (Place, *Wait) {
	if len(m.Handler.Limits) == 0 {
		return nil, nil
	}
	c := r.claim(m)
	full, behind := r.rests[m.level].ahead(c, time.Now())
	if behind { // unless the group has room to spare: then each new message would keep the next one away, for ever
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
	return nil, r.awaitRoom(m, full, behind)
}

// awaitRoom says how a message waits whose group is full. behind: older messages of the group are away.
func (r *Room) awaitRoom(m *Message, full int, behind bool) *Wait {
	c := m.claim
	group := c.Group(full)
	w := &Wait{Why: Limit, For: roomWait, line: &r.overLimit[m.level]}
	w.Hold = func(ctx context.Context) (Place, bool) {
		woken := c.Wait(ctx, full)
		keepsSeat := m.seat.Load() != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
		return nil, woken || keepsSeat || w.inSlot
	}
	w.delay = func(ctx context.Context) time.Duration { return r.behindGroup(ctx, m, group) }
	switch {
	case group.Limit.Key == "" && r.o.Config().Handler != "": // no other message could use the slot
		w.inSlot = true
	case r.fair.holdsUp(m, group.Limit):
		w.asideFirst = !m.staysFor(group)
		w.aside = func(ctx context.Context) {
			waiting, cancel := context.WithTimeout(ctx, roomWait) // the limits may change
			defer cancel()
			c.AwaitRoom(waiting)
		}
	case !behind && m.mayWait(group) && r.fits(w.line, m, false):
		w.Own = true
	case m.gate.putBacksLag(time.Now()):
		w.Own, w.inSlot = true, true
	default:
		w.Own, w.Hold = true, nil
	}
	return w
}

// claim returns the message's claim under the limits in force. A reload may have changed them while it waited.
func (r *Room) claim(m *Message) *limit.Claim {
	job, limits := m.Handler.Job, m.Handler.Limits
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

// staysFor reports whether the first message of a fair queue's customer should wait in this host, and the others behind it.
// If other hosts use up the limit, they get the messages, so that these stay in order.
func (m *Message) staysFor(group limit.Group) bool {
	var patience time.Duration
	switch l := group.Limit; {
	case l.Running == 0:
		patience = roomWait + 2*l.Every()
	case l.Key == "":
		patience = roomWait
	}
	return group.Slots > 0 || time.Since(m.Received) < patience
}

// mayWait reports whether a message may wait in this host for room in its group.
func (m *Message) mayWait(group limit.Group) bool {
	enough := max(1, 1.5*m.gate.startsPerSecond(group, group.Slots))
	if m.Redelivered { // it was put back before, so messages behind it may be on their way
		enough *= 4
	}
	stalled := m.Redelivered && m.Held || policy.Suspect(m.Carry.Tally) // the wait could count as another stall
	return !stalled && float64(group.Waiting) < enough
}

// behindGroup waits until the message may be put back. It returns about when those before it have run; 0 if the queue stops.
func (r *Room) behindGroup(ctx context.Context, m *Message, group limit.Group) time.Duration {
	if !m.awaitPutBack(ctx, m.gate.perSecond(time.Now())) {
		return 0
	}
	longest := longestGroupRest
	if group.Limit.Running == 0 {
		longest = longestRatedRest
	}
	rest := r.rests[m.level].of(group.Name)
	returns := &rest.first
	if m.Redelivered { // it goes before messages that are away for the first time
		returns = &rest.again
	}
	perSecond := max(slowestReturn, 1.1*m.gate.startsPerSecond(group, group.Limit.Running))
	return returns.next(time.Now(), time.Second, longest, perSecond)
}

// startsPerSecond estimates how many messages of a group start each second if it has so many slots.
func (g *gate) startsPerSecond(group limit.Group, slots int) float64 {
	if l := group.Limit; l.Running == 0 {
		return float64(l.Starts) / l.Per.Seconds()
	}
	length := g.runLength(time.Now())
	if length == 0 { // it is not known yet
		return passing / 4
	}
	return min(passing/2, float64(slots)/length.Seconds())
}

// rests knows for each group which of its messages are away, because this queue has put them back.
type rests struct {
	mu     sync.Mutex
	groups map[string]*rest
	pruned time.Time
	others rest // for the groups that are too many
}

// rest is when the messages of a group return.
type rest struct {
	first schedule // of messages that were put back once
	again schedule // of messages that had returned too early
}

// maxRests is how many groups have a schedule of their own.
const maxRests = 100_000

func (r *rests) of(group string) *rest {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Sub(r.pruned) > 10*time.Second {
		maps.DeleteFunc(r.groups, func(_ string, one *rest) bool { return one.first.over(now) && one.again.over(now) })
		r.pruned = now
	}
	one := r.groups[group]
	switch {
	case one != nil:
		return one
	case len(r.groups) >= maxRests:
		return &r.others
	case r.groups == nil:
		r.groups = map[string]*rest{}
	}
	one = &rest{}
	r.groups[group] = one
	return one
}

// ahead returns a group of the claim of which older messages are away. A new message must not overtake them.
func (r *rests) ahead(c *limit.Claim, now time.Time) (i int, some bool) {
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
