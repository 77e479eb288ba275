package worker

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/ledger"
)

// Waiting is a message that one host knows to be unfinished: the host holds it, or put it back, or ran it last, and its
// ledger says that the message will run again.
type Waiting struct {
	ID      string `json:"id"`
	Queue   string `json:"queue"`
	Job     string `json:"job"`
	Attempt int    `json:"attempt"` // the last one that began; 0: none
	// Failures and Delays say how many of its runs ended like that.
	Failures int `json:"failures"`
	Delays   int `json:"delays"`
	Why      Why `json:"why"`
	// Here: this host holds the message under a lease. Otherwise it waits at the broker.
	Here bool `json:"here"`
	// Worker is the host that holds it; "" if it waits at the broker.
	Worker string `json:"worker,omitempty"`
	// Since is when the current run began, or else when the last one ended, or else when the message was enqueued.
	Since time.Time `json:"since"`
	// Until is when it can run at the latest, or at the earliest if its handler asked for a time. It is zero if the
	// time is not known, or if the message only waits for its turn.
	Until time.Time `json:"until,omitzero"`
	Error string    `json:"error"` // of its last run
	// WhySince is since when it has waited for this reason. It is zero if that is not known.
	WhySince time.Time `json:"why_since,omitzero"`
	// Customer is the message's value at the configuration's key customer, or else at its queue's key fair.
	Customer string `json:"customer,omitempty"`
	// Awaits is the name of the signal that ends the wait before Until.
	Awaits string `json:"awaits,omitempty"`
	// Progress is the latest report of the current run, or nil.
	Progress *engine.Progress `json:"progress,omitempty"`
	// Ticket tells it from other messages with its id. It is "" if the message has none, or if only a ledger knows the message.
	Ticket string `json:"ticket,omitempty"`
}

// Why is the reason why a message waits. A reason that would still hold when the message's time has come goes first: a
// pause, then a missing handler.
type Why string

// The reasons.
const (
	WhyRunning   Why = "running"    // it runs now, on this host
	WhyCancelled Why = "cancelled"  // it was cancelled, and ends at its next delivery
	WhyPaused    Why = "paused"     // the queue or job is paused on this host
	WhyNoHandler Why = "no-handler" // this host has no handler for the job, or cannot load it
	WhyDelayed   Why = "delayed"    // its sender or handler asked for a time
	WhyRetry     Why = "retry"      // its run failed, was interrupted, or its worker died
	WhyLimit     Why = "limit"      // one of its handler's limits over all hosts has no room for it
	WhyTurn      Why = "turn"       // it waits for a slot, or for its handler's own concurrency or rate
)

// waits notes what the room knows about a message. Pauses and handlers come and go while a message waits, so the host asks
// for them when it lists the message.
func (w *Waiting) waits(s admit.Status) {
	w.Why = WhyTurn
	if s.Why != admit.Paused && s.Why != admit.NoHandler {
		w.Why, w.WhySince = Why(s.Why), s.Since.UTC()
	}
}

// customer returns whom a message is for, or "". The key of a limit does not count: its value may be a secret.
func (q *queue) customer(d *drivers.Delivery) string {
	of := causes.CustomerAt(cmp.Or(q.worker.Config().Customer, q.config().Fair))
	if of == nil {
		return ""
	}
	return of(drivers.DeadLetter{Headers: d.Headers, Payload: d.Payload})
}

// Matches reports whether a filter's queue, job and id select the message.
func (w Waiting) Matches(f ledger.Filter) bool {
	return (f.Queue == "" || f.Queue == w.Queue) && (f.Job == "" || f.Job == w.Job) && (f.ID == "" || f.ID == w.ID)
}

// RunningFirst orders messages: the running ones come first.
func RunningFirst(a, b Waiting) int {
	switch running := a.Why == WhyRunning; {
	case running == (b.Why == WhyRunning):
		return 0
	case running:
		return -1
	}
	return 1
}

// MaxWaiting is the most messages of one answer.
const MaxWaiting = admit.MaxAway

// Held lists the messages of a filter that this host holds, the running ones first, and then the messages that it put back. ids
// has every message that it holds, also while it is being settled.
func (w *Worker) Held(f ledger.Filter) (ids map[string]bool, all []Waiting) {
	ids = map[string]bool{}
	var away []Waiting
	for _, name := range slices.Sorted(maps.Keys(w.queues)) {
		some := map[string]bool{} // two queues may have the same id
		here, back := w.queues[name].held(f, some)
		maps.Copy(ids, some)
		all = append(all, here...)
		away = append(away, back...)
	}
	slices.SortStableFunc(all, RunningFirst)
	return ids, append(all, away[:min(len(away), MaxWaiting)]...)
}

func (q *queue) held(f ledger.Filter, ids map[string]bool) (here, back []Waiting) {
	var received []*drivers.Delivery
	listed := map[[2]string]bool{} // by job and id
	q.leases.mu.Lock()             // for both lists: a message moves from one to the other
	for d := q.leases.head.next; d != &q.leases.head; d = d.next {
		ids[d.ID] = true
		w := q.describe(d)
		listed[[2]string{w.Job, w.ID}] = true
		if !d.settling.Load() && w.Matches(f) {
			here = append(here, w)
			received = append(received, d.Delivery)
		}
	}
	away := q.room.Away()
	q.leases.mu.Unlock()
	for i, d := range received { // outside the lock: it may read JSON
		here[i].Customer = q.customer(d)
	}
	for _, a := range away {
		w := AtBroker(*q.config(), a.Delivery)
		w.waits(a.Status)
		w.Until, w.Customer = a.Until.UTC(), a.Customer
		if m := [2]string{w.Job, w.ID}; !listed[m] && w.Matches(f) {
			ids[w.ID], listed[m] = true, true
			back = append(back, w)
		}
	}
	return here, back
}

// describe describes a message that this host holds.
func (q *queue) describe(d *delivery) Waiting {
	w := Waiting{ID: d.ID, Queue: q.name, Job: q.route(d.Job), Attempt: d.Carry.Attempt() - 1, Failures: d.Carry.Failures,
		Delays: d.Carry.Delays, Here: true, Worker: q.worker.Name, Since: waitsSince(d.Delivery), Ticket: ticketOf(d.Delivery)}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running != nil {
		w.Why, w.Attempt, w.Since = WhyRunning, w.Attempt+1, d.since.UTC()
		w.Progress = d.running.Progress()
	} else {
		w.waits(d.Status())
	}
	return w
}

// waitsSince returns when a message last failed, or else when it was sent. When a host received it says nothing, because a
// message that must wait goes back and forth between the broker and the hosts.
func waitsSince(d *drivers.Delivery) time.Time {
	since := cmp.Or(d.EnqueuedAt, d.Received)
	if n := len(d.Carry.Errors); n > 0 && d.Carry.Errors[n-1].At.After(since) {
		since = d.Carry.Errors[n-1].At
	}
	return since.UTC()
}

// Holds returns the message with this id as it was sent, if this host holds it. Otherwise it returns nil.
func (w *Worker) Holds(queue, id string) *drivers.Delivery {
	q := w.queues[queue]
	if q == nil {
		return nil
	}
	q.leases.mu.Lock()
	defer q.leases.mu.Unlock()
	for d := q.leases.head.next; d != &q.leases.head; d = d.next {
		if d.ID == id {
			return &drivers.Delivery{ID: id, Job: d.Job, Headers: d.Headers, Payload: d.Payload, EnqueuedAt: d.EnqueuedAt, Order: d.Order,
				Carry: d.Carry}
		}
	}
	return nil
}

// AtBroker describes a message that waits at the broker of a queue.
func AtBroker(c config.Queue, d *drivers.Delivery) Waiting {
	w := Waiting{ID: d.ID, Queue: c.Name, Job: c.Route(d.Job), Attempt: d.Carry.Attempt() - 1,
		Failures: d.Carry.Failures, Delays: d.Carry.Delays, Why: WhyTurn, Until: d.NotBefore.UTC(), Since: waitsSince(d),
		Ticket: ticketOf(d)}
	if n := len(d.Carry.Errors); n > 0 {
		w.Error = d.Carry.Errors[n-1].Text
	}
	if !d.NotBefore.IsZero() {
		w.Why = WhyDelayed
	}
	return w
}

// WasCancelled reports whether a message was cancelled and ends at its next delivery.
func (w *Worker) WasCancelled(queue, id string) bool {
	q := w.queues[queue]
	return q != nil && q.marks.Has(queue, id)
}

// HasHandler reports whether a handler can run the job now.
func (w *Worker) HasHandler(job string) bool {
	p, _ := w.Plugins.Acquire(job)
	if p == nil {
		return false
	}
	p.Release()
	return true
}

// Promoted forgets that a message was put back for a time, because that time was ended early.
func (w *Worker) Promoted(queue, id string) { w.queues[queue].room.Forget(id) }
