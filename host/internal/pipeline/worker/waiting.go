package worker

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Waiting describes a message that one host knows to be unfinished. The host holds the message, or has put it back, or has a row
// in its ledger which says that the message will run again.
type Waiting struct {
	ID      string `json:"id"`
	Queue   string `json:"queue"`
	Job     string `json:"job"`
	Attempt int    `json:"attempt"` // the number of the last run that began, or 0
	// Failures and Delays count the message's runs that failed, and those that asked for a delay.
	Failures int `json:"failures"`
	Delays   int `json:"delays"`
	Why      Why `json:"why"`
	// Here is true if this host holds the message under a lease. Otherwise the message waits at the broker.
	Here bool `json:"here"`
	// Worker is the host that holds the message, or "" if the message waits at the broker.
	Worker string `json:"worker,omitempty"`
	// Since is when the current run began, or else when the last run ended, or else when the message was enqueued.
	Since time.Time `json:"since"`
	// Until is when the message's wait ends at the latest. If the handler asked for a time, it is the earliest time for the next run.
	// Until is zero if the time is not known, or if the message only waits for its turn.
	Until time.Time `json:"until,omitzero"`
	Error string    `json:"error"` // the error of the message's last run
	// Summary is an Error of several lines in one line. Only the API sets it.
	Summary string `json:"summary,omitempty"`
	// WhySince is when the message began to wait for the reason in Why. It is zero if that time is not known.
	WhySince time.Time `json:"why_since,omitzero"`
	// Customer is read from the header or payload field that the setting `customer` names, or else the queue's setting `fair`.
	Customer string `json:"customer,omitempty"`
	// Awaits is the name of the signal that ends the wait before Until.
	Awaits string `json:"awaits,omitempty"`
	// Progress is the latest report of the current run, or nil.
	Progress *engine.Progress `json:"progress,omitempty"`
	// Ticket distinguishes the message from others with the same id. It is "" if the message has none, or if only a ledger knows the message.
	Ticket string `json:"ticket,omitempty"`
}

// Why is the reason why a message waits. If several reasons apply, those that would still hold after the message's delay
// are named first: a pause, and then a missing handler.
type Why string

// The reasons.
const (
	WhyRunning   Why = "running"    // the message is running on this host
	WhyCancelled Why = "cancelled"  // the message was cancelled, and ends at its next delivery
	WhyPaused    Why = "paused"     // the queue or job is paused on this host
	WhyNoHandler Why = "no-handler" // this host has no handler for the job, or cannot load it
	WhyDelayed   Why = "delayed"    // the message's sender or handler asked for a time
	WhyRetry     Why = "retry"      // the message's run failed or was interrupted, or its worker died
	WhyLimit     Why = "limit"      // the handler has reached one of the limits that all hosts share
	WhyBudget    Why = "budget"     // the handler has used up its processor time for this period
	WhyTurn      Why = "turn"       // the message waits for a slot, or for its handler's concurrency or rate on this host
)

// setReason copies the waiting room's reason, unless that is a pause or a missing handler. Those two may have changed since
// the room saw the message, so the caller of Held checks them again.
func (w *Waiting) setReason(s admit.Status) {
	w.Why = WhyTurn
	if s.Why != admit.Paused && s.Why != admit.NoHandler {
		w.Why = Why(s.Why)
		w.WhySince = s.Since.UTC()
	}
}

// Matches reports whether a filter's queue, job and id select the message.
func (w Waiting) Matches(f ledger.Filter) bool {
	return (f.Queue == "" || f.Queue == w.Queue) && (f.Job == "" || f.Job == w.Job) && (f.ID == "" || f.ID == w.ID) &&
		strings.HasPrefix(w.Job, f.JobPrefix)
}

// RunningFirst is a comparison function that sorts running messages before all others.
func RunningFirst(a, b Waiting) int {
	switch running := a.Why == WhyRunning; {
	case running == (b.Why == WhyRunning):
		return 0
	case running:
		return -1
	}
	return 1
}

// MaxWaiting is the largest number of put-back messages that Held lists.
const MaxWaiting = admit.MaxAway

// Held lists the messages that match a filter: first the running ones, then the others that this host holds, and then those that
// it has put back. ids has the ids of the listed messages, and of all other messages that this host holds or is settling.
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
	q.leases.mu.Lock()             // one lock covers both lists, because a message can move from one to the other
	for d := q.leases.head.next; d != &q.leases.head; d = d.next {
		ids[d.ID] = true
		w := q.describe(d)
		listed[[2]string{w.Job, w.ID}] = true
		named := w
		if HasID(d.Delivery, f.ID) {
			named.ID = f.ID
		}
		if !d.settling.Load() && named.Matches(f) {
			here = append(here, w)
			received = append(received, d.Delivery)
		}
	}
	away := q.room.Away()
	q.leases.mu.Unlock()
	for i, d := range received { // this is outside the lock, because finding the customer may parse JSON
		here[i].Customer = q.Customer(d)
	}
	for _, a := range away {
		w := AtBroker(*q.Config(), a.Delivery)
		w.setReason(a.Status)
		w.Until = a.Until.UTC()
		w.Customer = a.Customer
		name := [2]string{w.Job, w.ID}
		if !listed[name] && w.Matches(f) {
			ids[w.ID] = true
			listed[name] = true
			back = append(back, w)
		}
	}
	return here, back
}

// describe describes a message that this host holds.
func (q *queue) describe(d *delivery) Waiting {
	w := Waiting{ID: d.ID, Queue: q.Name, Job: q.route(d.Job), Attempt: d.Carry.Attempt() - 1, Failures: d.Carry.Failures,
		Delays: d.Carry.Delays, Here: true, Worker: q.worker.Name, Since: waitsSince(d.Delivery), Ticket: TicketOf(d.Delivery)}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running != nil {
		w.Why = WhyRunning
		w.Attempt++
		w.Since = d.since.UTC()
		w.Progress = d.running.Progress()
	} else {
		w.setReason(d.Status())
	}
	return w
}

// waitsSince returns when a message last failed, or else when it was sent. The time of its last delivery is useless here, because a
// message that must wait goes back and forth between the broker and the hosts.
func waitsSince(d *drivers.Delivery) time.Time {
	since := cmp.Or(d.EnqueuedAt, d.Received)
	if n := len(d.Carry.Errors); n > 0 && d.Carry.Errors[n-1].At.After(since) {
		since = d.Carry.Errors[n-1].At
	}
	return since.UTC()
}

// Holds returns a copy of the message with this id, if this host holds it. Otherwise it returns nil.
func (w *Worker) Holds(queue, id string) (found *drivers.Delivery) {
	w.EachHeld(queue, func(d *drivers.Delivery) {
		if found == nil && d.ID == id {
			found = &drivers.Delivery{ID: id, Job: d.Job, Headers: d.Headers, Payload: d.Payload, EnqueuedAt: d.EnqueuedAt, Order: d.Order,
				Carry: d.Carry}
		}
	})
	return found
}

// EachHeld calls f for each message that this host has received from a queue and not yet settled. f must not call the worker.
func (w *Worker) EachHeld(queue string, f func(*drivers.Delivery)) {
	q := w.queues[queue]
	if q == nil {
		return
	}
	q.leases.mu.Lock()
	defer q.leases.mu.Unlock()
	for d := q.leases.head.next; d != &q.leases.head; d = d.next {
		f(d.Delivery)
	}
}

// HeldRows returns a row for each message that this host holds, and for which meant returns true. meant must return at once.
func (w *Worker) HeldRows(meant func(queue string, d *drivers.Delivery) bool) (rows []ledger.Row) {
	for _, q := range w.queues {
		var listed []Waiting
		var messages []*drivers.Delivery
		q.leases.mu.Lock()
		for d := q.leases.head.next; d != &q.leases.head; d = d.next {
			if meant(q.Name, d.Delivery) {
				listed = append(listed, q.describe(d))
				messages = append(messages, d.Delivery)
			}
		}
		q.leases.mu.Unlock()
		for i, d := range messages {
			listed[i].Customer = q.Customer(d)
			rows = append(rows, UnfinishedRow(listed[i], d))
		}
	}
	return rows
}

// UnfinishedRow describes an unfinished message as a row without a settlement. Its outcome says why it waits, or that it runs.
func UnfinishedRow(w Waiting, d *drivers.Delivery) ledger.Row {
	row := ledger.Row{ID: w.ID, Queue: w.Queue, Job: w.Job, Attempt: w.Attempt, Outcome: string(w.Why), Started: w.Since,
		Finished: time.Now(), Customer: w.Customer, Alias: tree.Alias(d)}
	if d.Job != w.Job {
		row.Name = d.Job
	}
	if w.Here || tree.HasRoot(d) {
		row.Tree = tree.Root(w.Queue, d)
	}
	row.Links = &ledger.Links{Cohort: stage.IDIn(d.Headers, abi.HeaderCohort)}
	if parent := stage.IDIn(d.Headers, abi.HeaderParent); parent != "" {
		row.Links.Parent = &ledger.Link{ID: parent}
	}
	return row
}

// TicketOf returns the ticket of a message, or "".
func TicketOf(d *drivers.Delivery) string {
	ticket, _ := d.Headers.Get(abi.HeaderTicket)
	return ticket
}

// AtBroker describes a message that waits at the broker of a queue.
func AtBroker(c config.Queue, d *drivers.Delivery) Waiting {
	w := Waiting{ID: d.ID, Queue: c.Name, Job: c.Route(d.Job), Attempt: d.Carry.Attempt() - 1,
		Failures: d.Carry.Failures, Delays: d.Carry.Delays, Why: WhyTurn, Until: d.NotBefore.UTC(), Since: waitsSince(d),
		Ticket: TicketOf(d)}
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

// Promoted tells the worker that an operator has ended a message's delay, so that the message is no longer listed as put back.
func (w *Worker) Promoted(queue, id string) { w.queues[queue].room.Forget(id) }
