package worker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/policy"
)

// A message over a limit of all hosts waits like one on standby: a few of each group wait in this host, without a slot,
// and the others go back to the broker for about as long as those before them take. In a fair queue they
// stay in their subqueue instead.

const (
	// roomWait is how long a message waits in this host for room in its group.
	roomWait = 30 * time.Second
	// maxRoomWaiting is how many messages of a queue wait like this. If the host dies, they count as stalled.
	maxRoomWaiting = 256
	// longestGroupRest is when a message returns from the broker at the latest, because its group may have become faster.
	longestGroupRest = 5 * time.Minute
	// slowestReturn is how many messages of a group return each second, even if its runs take longer.
	slowestReturn = 2
)

// enterLimits gets the message what the limits of all hosts require. leave gives back what the message got from its
// host, and may be nil. If there is no room, enterLimits calls it, and the message waits elsewhere.
func (a *attempt) enterLimits(ctx context.Context, leave func()) (leaveAll func(), p progress) {
	q, d := a.q, a.d
	c := a.claim()
	full, behind := q.rests.ahead(c, time.Now())
	if behind { // unless the group has room to spare: then each new message would keep the next one away, for ever
		group := c.Group(full)
		behind = group.Waiting > 0 && !d.Redelivered && !d.limited.Load() && !q.fair.holdsUp(d, group.Limit)
	}
	if !behind {
		entered := false
		if full, entered = c.Enter(ctx); entered {
			d.limited.Store(false)
			return both(c.Leave, leave), admitted
		}
	}
	d.limited.Store(true)
	a.gate.limits.Load().refund()
	if leave != nil {
		leave()
	}
	group := c.Group(full)
	switch {
	case ctx.Err() != nil:
		q.putBack(d, 0)
	case group.Limit.Key == "" && q.config().Handler != "": // no other message could use the slot
		return nil, a.waitInLine(ctx, full)
	case q.fair.holdsUp(d, group.Limit):
		a.waitWithCustomer(ctx, full, group)
	default:
		q.fair.pass(d)
		if !behind && a.mayWait(group) && a.waitForRoom(ctx, full, group) {
			break
		}
		if a.gate.putBacksLag(time.Now()) {
			return nil, a.waitInLine(ctx, full)
		}
		a.putBackOverLimit(ctx, group)
	}
	return nil, released
}

// waitInLine waits a while for room in a group, without giving up the slot.
func (a *attempt) waitInLine(ctx context.Context, full int) progress {
	waiting, cancel := context.WithTimeout(ctx, slotWait)
	defer cancel()
	a.d.claim.Wait(waiting, full)
	return retry
}

// claim returns the message's claim under the limits in force. A reload may have changed them while it waited.
func (a *attempt) claim() *limit.Claim {
	q, d, limits := a.q, a.d, a.plugin.Handler().Limits
	if d.claim != nil {
		if d.claim.Under(limits) {
			return d.claim
		}
		d.claim.Quit()
	}
	d.claim = q.worker.Limits(q.name).Claim(a.job, limits, d.Delivery, func() { d.stop(abi.Interrupted) })
	if key := d.claim.Missing; key != "" {
		q.worker.once.warn(q.log, "key "+a.job, "a message has no value for the key of a limit; all such messages share one limit",
			logkey.Job, a.job, logkey.ID, d.ID, "key", key)
	}
	if q.fair != nil {
		d.claim.WaitsSince(q.fair.lastServed(d))
	}
	return d.claim
}

// waitWithCustomer lets the first message of a fair queue's customer wait, and the others behind it. If other hosts use up
// the limit, they get the messages, so that these stay in order.
func (a *attempt) waitWithCustomer(ctx context.Context, full int, group limit.Group) {
	d, l := a.d, group.Limit
	var patience time.Duration
	switch {
	case l.Running == 0:
		patience = roomWait + 2*l.Every()
	case l.Key == "":
		patience = roomWait
	}
	stays := group.Slots > 0 || time.Since(d.Received) < patience
	if stays && a.waitForRoom(ctx, full, group) {
		return
	}
	claim := d.claim
	await := func() {
		waiting, cancel := context.WithTimeout(ctx, roomWait) // the limits may change
		defer cancel()
		claim.AwaitRoom(waiting)
	}
	if !a.q.fair.rest(d, await) && !a.waitForRoom(ctx, full, group) {
		a.putBackOverLimit(ctx, group)
	}
}

// mayWait reports whether a message may wait in this host for room in its group.
func (a *attempt) mayWait(group limit.Group) bool {
	d := a.d
	enough := max(1, 1.5*a.startsPerSecond(group, group.Slots))
	if d.Redelivered { // it was put back before, so messages behind it may be on their way
		enough *= 4
	}
	stalled := d.Redelivered && d.Held || policy.Suspect(a.message.Tally) // the wait could count as another stall
	return !stalled && float64(group.Waiting) < enough
}

// waitForRoom lets a message wait for room in its group, without a slot. It returns false if too many do so already. If it
// returns true, the caller must not touch the message any more.
func (a *attempt) waitForRoom(ctx context.Context, full int, group limit.Group) bool {
	q, d := a.q, a.d
	size, bytes := int64(len(d.Payload)), &q.worker.gates.standbyBytes
	most := int64(maxRoomWaiting)
	if d.seat.Load() != nil { // one for each customer, or some would never get their turn
		most += maxSubqueues
	}
	if q.inRoom.Load() >= most || bytes.Load()+size > maxStandbyBytes {
		return false
	}
	q.fair.block(d)
	q.inRoom.Add(1)
	bytes.Add(size)
	q.standby.Go(func() {
		defer q.inRoom.Add(-1)
		defer bytes.Add(-size)
		waiting, cancel := context.WithTimeout(ctx, roomWait)
		defer cancel()
		d.callOnStop(cancel)
		woken := d.claim.Wait(waiting, full)
		keepsSeat := d.seat.Load() != nil && errors.Is(waiting.Err(), context.DeadlineExceeded)
		if (woken || keepsSeat) && q.again(d) {
			return
		}
		if !a.dropLost() {
			a.putBackOverLimit(ctx, group)
		}
	})
	return true
}

// again gives a message that has waited to the next free slot. It returns false if the queue stops.
func (q *queue) again(d *delivery) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped {
		return false
	}
	q.backlog = slices.Insert(q.backlog, 0, d)
	q.wakeOne()
	return true
}

// putBackOverLimit puts a message back until about the time when those before it have run.
func (a *attempt) putBackOverLimit(ctx context.Context, group limit.Group) {
	q := a.q
	if !a.awaitPutBack(ctx, a.gate.perSecond(time.Now())) {
		q.putBack(a.d, 0)
		return
	}
	longest := longestGroupRest
	if group.Limit.Running == 0 {
		longest = longestRatedRest
	}
	rest := q.rests.of(group.Name)
	returns := &rest.first
	if a.d.Redelivered { // it goes before messages that are away for the first time
		returns = &rest.again
	}
	perSecond := max(slowestReturn, 1.1*a.startsPerSecond(group, group.Limit.Running))
	q.putBack(a.d, returns.next(time.Now(), time.Second, longest, perSecond))
}

// startsPerSecond estimates how many messages of a group start each second if it has so many slots.
func (a *attempt) startsPerSecond(group limit.Group, slots int) float64 {
	if l := group.Limit; l.Running == 0 {
		return float64(l.Starts) / l.Per.Seconds()
	}
	length := a.gate.runLength(time.Now())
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
