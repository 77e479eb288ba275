package admit

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Away describes a message that the room has put back to the broker without running it.
type Away struct {
	*drivers.Delivery // without headers, payload and state
	Status
	Until    time.Time
	Customer string
}

// MaxAway is how many put-back messages a room remembers.
const MaxAway = 1000

// away remembers the messages that this host has put back without running them, so that operators can list them. The
// ledger has no row for these messages, and brokers do not list their delayed messages.
type away struct {
	any atomic.Bool // true if the map has entries; lets Forget skip the lock in the common case
	mu  sync.Mutex
	all map[string]Away
	// pruned is when the method full last searched the map for outdated entries. With a long backlog the search finds
	// nothing, so it is repeated at most once a second.
	pruned time.Time
}

// awayGrace is how long after its due time a put-back message is still expected to return to this host. After that, the
// room assumes that another host has received the message.
const awayGrace = 10 * time.Second

// remember records that a message is put back until the given time, unless MaxAway messages are already recorded.
func (r *Room) remember(m *Message, until time.Time) {
	a := &r.away
	if a.full() {
		return
	}
	// Called outside the lock, because it may parse JSON.
	one := Away{Status: m.Status(), Until: until, Customer: r.o.Customer(m.Delivery),
		Delivery: &drivers.Delivery{ID: m.ID, Job: m.Job, EnqueuedAt: m.EnqueuedAt, Carry: drivers.Carry{Tally: m.Carry.Tally}}}
	if n := len(m.Carry.Errors); n > 0 {
		one.Carry.Errors = []drivers.RunError{{At: m.Carry.Errors[n-1].At, Text: m.Carry.Errors[n-1].Text}}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.all == nil {
		a.all = map[string]Away{}
	}
	if len(a.all) < MaxAway {
		a.all[m.ID] = one
		a.any.Store(true)
	}
}

func (a *away) full() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.all) >= MaxAway && time.Since(a.pruned) > time.Second {
		a.prune()
		a.pruned = time.Now()
	}
	return len(a.all) >= MaxAway
}

// Forget removes a message from the list of put-back messages, because an operator has promoted or cancelled it.
func (r *Room) Forget(id string) {
	r.away.forget(id)
	r.lines.forget(id)
}

func (a *away) forget(id string) {
	if !a.any.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.all, id)
	a.any.Store(len(a.all) > 0)
}

// prune forgets the put-back messages that are overdue by more than awayGrace. The caller holds the lock.
func (a *away) prune() {
	old := time.Now().Add(-awayGrace)
	maps.DeleteFunc(a.all, func(_ string, w Away) bool { return w.Until.Before(old) })
	a.any.Store(len(a.all) > 0)
}

// Away lists the messages that were put back and have not returned.
func (r *Room) Away() []Away {
	r.away.mu.Lock()
	defer r.away.mu.Unlock()
	r.away.prune()
	return slices.Collect(maps.Values(r.away.all))
}
