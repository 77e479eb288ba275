package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/jobfrom"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/payloads"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// A queue's backlog is the messages that wait at its broker. These are their states.
const (
	StateWaiting = "waiting" // for a worker
	StateDelayed = "delayed" // for a time
)

const (
	// maxListCalls is how many of the driver's pages are read for one page of a backlog.
	maxListCalls = 4
	// lastListCall is how long before a deadline no further page of the driver is begun.
	lastListCall = time.Second
	// listedPayload is how many bytes of each payload a page has.
	listedPayload = 4 << 10
	// maxPageBytes is the size of payloads and headers after which a page ends.
	maxPageBytes = 4 << 20
	// maxWholeBytes is how many bytes of large payloads are read for one page, to find their customers.
	maxWholeBytes = 64 << 20
)

// BacklogQuery selects a page of a queue's backlog.
type BacklogQuery struct {
	Queue    string
	State    string // "" for the waiting messages, and then the delayed ones
	Job      string // a handler, or a job as messages name it
	Customer string
	After    string // the Next of the previous page
	Limit    int
	// Visible, unless it is nil, selects the messages that exist for the caller.
	Visible func(worker.Waiting) bool
}

// Backlog is a page of the messages that wait at a queue's broker.
type Backlog struct {
	Items []Queued `json:"items"`
	// Next is the cursor of the next page, or "" on the last page. A page can be short or empty and still have a next one.
	Next string `json:"next,omitempty"`
	// Unlisted is set if the broker cannot list its messages.
	Unlisted *Unlisted `json:"unlisted,omitempty"`
	// Silent names the hosts that did not say which messages they hold. Messages that they may hold are left out.
	Silent []string `json:"silent,omitempty"`
}

// Unlisted has the counts of a queue whose broker cannot list messages.
type Unlisted struct {
	Driver string `json:"driver"`
	// Depth counts all unfinished messages. Not every broker can say how many of them are delayed.
	Depth   int `json:"depth"`
	Delayed int `json:"delayed"`
}

// Queued is a message of a backlog.
type Queued struct {
	worker.Waiting
	State    string    `json:"state"`
	Name     string    `json:"name,omitempty"` // the job that the message names, if its handler has another name
	Priority string    `json:"priority"`
	Enqueued time.Time `json:"enqueued,omitzero"`
	// Due is when the message's own delay ends. Until can differ from that because of a pause or a missing handler.
	Due     time.Time       `json:"due,omitzero"`
	Entry   string          `json:"entry,omitempty"`   // for Target.Entry
	Broken  string          `json:"broken,omitempty"`  // why the message cannot run
	Message *ledger.Message `json:"message,omitempty"` // nil if the handler hides it
}

// Backlog returns a page of the messages that wait at a queue's broker.
func (l Lookup) Backlog(ctx context.Context, q BacklogQuery) (Backlog, error) {
	page, err := l.listBacklog(ctx, q, l.viewer(q.Queue, listedPayload))
	if err != nil || page.Unlisted == nil {
		return page, err
	}
	queue, err := l.Queue(ctx, q.Queue)
	if err != nil {
		return page, err
	}
	n, err := queue.Counts(ctx)
	page.Unlisted.Depth = n.Depth
	page.Unlisted.Delayed = n.Delayed
	return page, err
}

// listBacklog is Backlog without the counts of a broker that cannot list. If viewer is nil, the items have no Message.
func (l Lookup) listBacklog(ctx context.Context, q BacklogQuery, viewer *payloads.Viewer) (Backlog, error) {
	w, err := l.newWalk(ctx, q)
	if err != nil {
		return Backlog{}, err
	}
	w.viewer = viewer
	if w.lister == nil {
		w.page.Unlisted = &Unlisted{Driver: l.Config().Brokers[w.config.Broker].Driver}
		return w.page, nil
	}
	pauses, err := l.Pauses()
	if err == nil {
		err = w.fill(ctx)
	}
	for i := range w.page.Items {
		l.blockOne(pauses, &w.page.Items[i].Waiting)
	}
	return w.page, err
}

// walk fills one page of a backlog from the driver's pages.
type walk struct {
	BacklogQuery
	lookup Lookup
	config config.Queue
	lister drivers.Lister // nil if the broker cannot list
	viewer *payloads.Viewer

	state, cursor string            // how far the walk is; the cursor is the driver's
	held          map[heldName]bool // the messages of other hosts; nil until they are needed
	page          Backlog
	bytes         int
	wholeBytes    int
}

type heldName struct{ id, ticket string }

func (l Lookup) newWalk(ctx context.Context, q BacklogQuery) (*walk, error) {
	if q.State != "" && q.State != StateWaiting && q.State != StateDelayed {
		return nil, fmt.Errorf("state %.40q is not known; write waiting or delayed, or leave it out for both: %w", q.State, drivers.ErrInvalid)
	}
	q.Limit = min(cmp.Or(max(q.Limit, 0), defaultWaiting), worker.MaxWaiting)
	w := &walk{BacklogQuery: q, lookup: l, config: l.Config().Queues[q.Queue], state: cmp.Or(q.State, StateWaiting),
		page: Backlog{Items: []Queued{}}}
	if q.After != "" {
		state, cursor, ok := strings.Cut(q.After, ".")
		known := state == w.state || (q.State == "" && state == StateDelayed)
		if !ok || !known {
			return nil, fmt.Errorf("%.40q is not a cursor of this list; begin at the first page: %w", q.After, drivers.ErrInvalid)
		}
		w.state = state
		w.cursor = cursor
	}
	queue, err := l.Queue(ctx, q.Queue)
	w.lister, _ = jobfrom.Lister(w.config.JobFrom, queue)
	return w, err
}

// fill reads until the page is full, the backlog ends, its time is over, or it has made maxListCalls.
func (w *walk) fill(ctx context.Context) error {
	for call := range maxListCalls {
		if deadline, ok := ctx.Deadline(); ok && call > 0 && time.Until(deadline) < lastListCall {
			break
		}
		// One more message than the page takes shows whether another page follows.
		o := drivers.ListOptions{Delayed: w.state == StateDelayed, After: w.cursor, Limit: w.Limit - len(w.page.Items) + 1}
		if call > 0 && (w.Job != "" || w.Customer != "" || w.Visible != nil) {
			o.Limit = drivers.MaxListed
		}
		part, err := w.lister.ListWaiting(ctx, o)
		if err != nil {
			return err
		}
		full, err := w.add(ctx, part.Messages)
		if err != nil {
			return err
		}
		if full {
			break
		}
		w.cursor = part.Next
		if part.Next != "" {
			continue
		}
		if w.state == cmp.Or(w.State, StateDelayed) {
			return nil
		}
		w.state = StateDelayed
	}
	w.page.Next = w.state + "." + w.cursor
	return nil
}

// add puts the selected messages on the page. It reports whether one of them did not fit.
func (w *walk) add(ctx context.Context, ms []drivers.Listed) (full bool, err error) {
	for i := range ms {
		m := &ms[i]
		item := w.describe(m)
		selected := (w.Job == "" || w.Job == item.Job || w.Job == m.Job) && !w.lookup.Erased(w.Queue, &m.Delivery)
		if selected && w.lookup.Finder.Unsure(w.lookup.Config(), &w.config, m) {
			if w.wholeBytes >= maxWholeBytes {
				return true, nil
			}
			customer, err := w.customerOfLarge(ctx, m)
			if err != nil {
				return false, err
			}
			item.Customer = cmp.Or(customer, item.Customer)
		}
		selected = selected && (w.Customer == "" || w.Customer == item.Customer) && (w.Visible == nil || w.Visible(item.Waiting))
		if selected && m.MaybeHeld {
			if err := w.learnHeld(ctx); err != nil {
				return false, err
			}
			selected = !w.held[heldName{item.ID, item.Ticket}] && len(w.page.Silent) == 0
		}
		if selected {
			if len(w.page.Items) == w.Limit || w.bytes >= maxPageBytes {
				return true, nil
			}
			if w.viewer != nil {
				item.Message = w.viewer.Message(&m.Delivery, m.Size)
			}
			if item.Message != nil {
				w.bytes += len(item.Message.Payload) + headerBytes(item.Message.Headers)
			}
			w.page.Items = append(w.page.Items, item)
		}
		w.cursor = m.Cursor
	}
	return false, nil
}

// customerOfLarge returns the customer of a message of whose payload the broker has listed only the beginning.
func (w *walk) customerOfLarge(ctx context.Context, m *drivers.Listed) (string, error) {
	w.wholeBytes += m.Size
	found, err := w.lister.At(m.Entry, func(*drivers.Delivery) bool { return true }).FindWaiting(ctx, m.ID)
	switch {
	case errors.Is(err, drivers.ErrNotFound), errors.Is(err, drivers.ErrUnsupported): // a worker may have taken the message
		return "", nil
	case err != nil || len(found) == 0:
		return "", err
	}
	return w.lookup.Finder.Message(w.lookup.Config(), &w.config, found[0]), nil
}

// learnHeld asks the other hosts which messages they hold, once for a page.
func (w *walk) learnHeld(ctx context.Context) error {
	if w.held != nil {
		return nil
	}
	all, err := ask.Gather[worker.Waiting](ctx, w.lookup.Peers, ask.Question{Waiting: &ledger.Filter{Queue: w.Queue, Limit: worker.MaxWaiting}})
	w.page.Silent = all.Silent
	w.held = map[heldName]bool{}
	for _, m := range all.Items {
		if m.Here {
			w.held[heldName{m.ID, m.Ticket}] = true
		}
	}
	return err
}

// ShowMarks gives the listed messages that were cancelled that reason. A running host does this with its own copy of the marks.
func (s State) ShowMarks(c *config.Queue, items []Queued) {
	for _, stored := range s.Cancelled {
		queue, m := stored.read()
		for i := range items {
			if queue == c.Name && m.ID == items[i].ID && m.Covers(c, items[i].Waiting) {
				items[i].Why = worker.WhyCancelled
			}
		}
	}
}

func (w *walk) describe(m *drivers.Listed) Queued {
	item := Queued{Waiting: w.lookup.atBroker(w.config, &m.Delivery), State: w.state, Priority: m.Headers.Level().String(),
		Enqueued: m.EnqueuedAt.UTC(), Due: m.NotBefore.UTC(), Entry: m.Entry, Broken: m.Broken}
	if m.Job != item.Job {
		item.Name = m.Job
	}
	failures := m.Carry.Errors
	lastRunFailed := len(failures) > 0 && failures[len(failures)-1].Attempt == item.Attempt
	if item.Why == worker.WhyDelayed && lastRunFailed {
		item.Why = worker.WhyRetry
	}
	return item
}

func headerBytes(h drivers.Header) (n int) {
	for name, values := range h {
		for _, value := range values {
			n += len(name) + len(value)
		}
	}
	return n
}
