package admit

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// portionFactor is how many slots a plan's customer may hold for each slot that it leaves to others. So a customer that is alone
// gets three quarters of the slots, several busy customers get equal parts, and a customer without runs finds a slot.
// If a queue serves several plans, they divide the slots in the same way, and each customer's portion lies within its plan's.
const portionFactor = 3

// minKept is for how many plans without runs even a small queue keeps a slot.
const minKept = 3

// PlanShare describes places that several plans share, as one of these plans sees them.
type PlanShare struct {
	Places int
	Taken  int // by all plans
	Own    int // the part of Taken that this plan has
	// Plans is how many plans may ask for places, and Busy how many of them have some.
	Plans, Busy int
}

// Room returns how many more places the plan may take. Nothing ends a run early, so the places of the other plans must stay free
// before those ask for them.
func (s PlanShare) Room() int {
	free := s.Places - s.Taken
	if s.Plans < 2 {
		return free
	}
	idle, first := s.Plans-s.Busy, 0
	if s.Own == 0 {
		idle--
		first = 1
	}
	kept := min(idle, max(minKept, s.Places/(portionFactor+1))) // or many unused plans would leave few places to the busy ones
	return max(first, min(free-kept, (portionFactor*free-s.Own)/(portionFactor+1)))
}

// portions counts the slots of one queue that the customers of plans hold.
type portions struct {
	mu      sync.Mutex
	slots   int
	taken   int
	served  int                     // how many plans the queue served at the latest message
	busy    int                     // how many plans hold slots
	plans   map[string]*planPortion // the plans that have had a message
	holders map[holder]*portion     // the customers that hold slots, or wait for one
	lined   []*portion              // the holders with waiting messages
}

// planPortion is the part of all customers of one plan.
type planPortion struct {
	taken int
	// These are for the messages that wait because the plan is full. Any number of customers may have some.
	held    atomic.Int64
	returns schedule
}

type holder struct {
	plan     *planPortion
	customer string
}

// portion is the part of one customer.
type portion struct {
	holder
	taken int
	line  []chan struct{} // of its waiting messages, oldest first; closing one gives that message a slot
	held  atomic.Int64    // its messages that the room holds for this rule
	leave Place
}

// portion is the rule that keeps a plan's customer from taking the slots of others.
func (r *Room) portion(_ context.Context, m *Message, _ time.Time) (Place, *Wait) {
	if m.Handler.Plan == "" || r.shared == nil { // the queue has a single handler, or a single slot
		return nil, nil
	}
	served := r.o.Plans()
	ps := &r.portions
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.served = served
	h := holder{ps.plan(m.Handler.Plan), m.Handler.Customer}
	p, ok := ps.take(h)
	if ok {
		return p.leave, nil
	}
	w := &Wait{Why: Turn, heldCount: &p.held, forPlan: ps.isFull(h.plan)}
	if w.forPlan {
		w.heldCount = &h.plan.held
		w.delay = func(ctx context.Context) time.Duration { return r.behindPlan(ctx, m, h.plan) }
	}
	// A fair queue must hold the first message of each job. Another queue holds only as many as can start soon.
	if m.fairEntry.Load() != nil || max(int(p.held.Load()), len(p.line)) < ps.slots {
		w.Hold = func(ctx context.Context) (Place, bool) { return ps.await(ctx, h) }
	}
	ps.forgetIfIdle(p)
	return nil, w
}

// behindPlan waits until the message may be put back, and returns the delay, or 0 if the queue stops. The messages of a full plan
// return about as fast as the queue runs them. With a schedule for each job, their returns would grow with the number of customers.
func (r *Room) behindPlan(ctx context.Context, m *Message, plan *planPortion) time.Duration {
	if !m.awaitPutBack(ctx, 0) {
		return 0
	}
	perSecond := float64(returnRate)
	if length := r.ahead.average.get(); length > 0 {
		perSecond = max(perSecond, float64(r.portions.slots)/length.Seconds())
	}
	return plan.returns.next(time.Now(), time.Second, maxPutBack, perSecond)
}

// othersHoldShared reports whether other plans hold all slots but the last, which is then the one that was kept for this plan.
func (ps *portions) othersHoldShared(plan string) bool {
	if plan == "" {
		return false
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.taken-ps.plan(plan).taken >= ps.slots-1
}

// plan returns the part of a plan. The caller holds the lock.
func (ps *portions) plan(name string) *planPortion {
	if ps.plans[name] == nil {
		ps.plans[name] = &planPortion{}
	}
	return ps.plans[name]
}

// take gives a customer a slot if it may have one more. The caller holds the lock.
func (ps *portions) take(h holder) (p *portion, ok bool) {
	p = ps.holders[h]
	if p == nil {
		p = &portion{holder: h}
		p.leave = func(bool) { ps.giveBack(p) }
		ps.holders[h] = p
	}
	if !ps.mayGrow(p) {
		return p, false
	}
	ps.count(p, 1)
	return p, true
}

// count adds n, which is 1 or -1, to the slots of a customer.
func (ps *portions) count(p *portion, n int) {
	if p.plan.taken == 0 || p.plan.taken+n == 0 {
		ps.busy += n
	}
	p.taken += n
	p.plan.taken += n
	ps.taken += n
}

func (ps *portions) room(plan *planPortion) int {
	return PlanShare{Places: ps.slots, Taken: ps.taken, Own: plan.taken, Plans: ps.served, Busy: ps.busy}.Room()
}

func (ps *portions) isFull(plan *planPortion) bool { return ps.served > 1 && ps.room(plan) == 0 }

func (ps *portions) mayGrow(p *portion) bool {
	if p.taken == 0 {
		return !ps.isFull(p.plan)
	}
	return p.taken+1 <= portionFactor*(ps.room(p.plan)-1)
}

// await waits until the customer gets a slot, or until ctx ends.
func (ps *portions) await(ctx context.Context, h holder) (Place, bool) {
	ps.mu.Lock()
	p, ok := ps.take(h)
	if ok {
		ps.mu.Unlock()
		return p.leave, true
	}
	turn := make(chan struct{})
	if p.line = append(p.line, turn); len(p.line) == 1 {
		ps.lined = append(ps.lined, p)
	}
	ps.mu.Unlock()
	select {
	case <-turn:
		return p.leave, true
	case <-ctx.Done():
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	at := slices.Index(p.line, turn)
	if at < 0 { // the slot came at the same moment
		return p.leave, true
	}
	ps.unline(p, at)
	ps.forgetIfIdle(p)
	return nil, false
}

func (ps *portions) unline(p *portion, at int) {
	if p.line = slices.Delete(p.line, at, at+1); len(p.line) == 0 {
		ps.lined = slices.DeleteFunc(ps.lined, func(other *portion) bool { return other == p })
	}
}

func (ps *portions) forgetIfIdle(p *portion) {
	if p.taken == 0 && len(p.line) == 0 {
		delete(ps.holders, p.holder)
	}
}

// giveBack frees a slot, and passes what is free now to the waiting customers.
func (ps *portions) giveBack(p *portion) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.count(p, -1)
	for next := ps.next(); next != nil; next = ps.next() {
		ps.count(next, 1)
		close(next.line[0])
		ps.unline(next, 0)
		if at := slices.Index(ps.lined, next); at >= 0 { // its next message waits behind those of the other customers
			ps.lined = append(slices.Delete(ps.lined, at, at+1), next)
		}
	}
	ps.forgetIfIdle(p)
}

// next returns the waiting customer that gets a slot, or nil. The plan that holds the least comes first, and within a plan the
// customer that holds the least, and then the one that has waited longest.
func (ps *portions) next() (first *portion) {
	for _, p := range ps.lined {
		if (first == nil || cmp.Or(p.plan.taken-first.plan.taken, p.taken-first.taken) < 0) && ps.mayGrow(p) {
			first = p
		}
	}
	return first
}
