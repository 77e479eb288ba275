package admit

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// portionFactor is how many slots a plan's customer may hold for each slot that it leaves to others. So a customer that is alone
// gets three quarters of the slots, several busy customers get equal parts, and a customer without runs finds a slot.
const portionFactor = 3

// portions counts the slots of one queue that the customers of plans hold.
type portions struct {
	mu      sync.Mutex
	slots   int
	taken   int
	holders map[string]*portion // the customers that hold slots
	lined   []*portion          // the holders with waiting messages
}

// portion is the part of one customer.
type portion struct {
	customer string
	taken    int
	line     []chan struct{} // of its waiting messages, oldest first; closing one gives that message a slot
	held     atomic.Int64    // its messages that the room holds for this rule
	leave    Place
}

// portion is the rule that keeps a plan's customer from taking the slots of others.
func (r *Room) portion(_ context.Context, m *Message, _ time.Time) (Place, *Wait) {
	customer := m.Handler.Customer
	if m.Handler.Plan == "" || r.shared == nil { // the queue has a single handler, or a single slot
		return nil, nil
	}
	ps := &r.portions
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p, ok := ps.take(customer)
	if ok {
		return p.leave, nil
	}
	w := &Wait{Why: Turn, heldCount: &p.held}
	// A fair queue must hold the first message of each job. Another queue holds only as many as can start soon.
	if m.fairEntry.Load() != nil || p.held.Load() < int64(ps.slots) {
		w.Hold = func(ctx context.Context) (Place, bool) { return ps.await(ctx, customer) }
	}
	return nil, w
}

// take gives a customer a slot if it may have one more. The caller holds the lock.
func (ps *portions) take(customer string) (p *portion, ok bool) {
	p = ps.holders[customer]
	if p == nil {
		p = &portion{customer: customer}
		p.leave = func(bool) { ps.giveBack(p) }
		ps.holders[customer] = p
	}
	if !ps.mayGrow(p) {
		return p, false
	}
	p.taken++
	ps.taken++
	return p, true
}

func (ps *portions) mayGrow(p *portion) bool {
	return p.taken == 0 || p.taken+1 <= portionFactor*(ps.slots-ps.taken-1)
}

// await waits until the customer gets a slot, or until ctx ends.
func (ps *portions) await(ctx context.Context, customer string) (Place, bool) {
	ps.mu.Lock()
	p, ok := ps.take(customer)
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
	return nil, false
}

func (ps *portions) unline(p *portion, at int) {
	if p.line = slices.Delete(p.line, at, at+1); len(p.line) == 0 {
		ps.lined = slices.DeleteFunc(ps.lined, func(other *portion) bool { return other == p })
	}
}

// giveBack frees a slot, and passes what is free now to the waiting customers that hold the least.
func (ps *portions) giveBack(p *portion) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p.taken--
	ps.taken--
	for len(ps.lined) > 0 {
		minimum := slices.MinFunc(ps.lined, func(a, b *portion) int { return a.taken - b.taken })
		if !ps.mayGrow(minimum) {
			break
		}
		minimum.taken++
		ps.taken++
		close(minimum.line[0])
		ps.unline(minimum, 0)
	}
	if p.taken == 0 {
		delete(ps.holders, p.customer)
	}
}
