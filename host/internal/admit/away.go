package admit

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Away is a message that the room put back.
type Away struct {
	*drivers.Delivery // without headers, payload and state
	Status
	Until    time.Time
	Customer string
}

// MaxAway is how many of them a room remembers.
const MaxAway = 1000

// away remembers messages that this host put back unrun, because no ledger has them and brokers do not list theirs.
type away struct {
	any atomic.Bool // spares the hot path the lock while there are none
	mu  sync.Mutex
	all map[string]Away
	// pruned is when full last looked for messages to forget. With a long backlog it finds none, so it looks rarely.
	pruned time.Time
}

// awayGrace is how long after its time a message may still return here. After that another host has it.
const awayGrace = 10 * time.Second

// remember notes that a message is put back until a time, if there is room for one more.
func (r *Room) remember(m *Message, until time.Time) {
	a := &r.away
	if a.full() {
		return
	}
	one := Away{Status: m.Status(), Until: until, Customer: r.o.Customer(m.Delivery), // outside the lock: it may read JSON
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

// Forget forgets that a message was put back, because it has returned or is gone.
func (r *Room) Forget(id string) {
	a := &r.away
	if !a.any.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.all, id)
	a.any.Store(len(a.all) > 0)
}

// prune forgets messages that did not return in time. The caller holds the lock.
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
