package trees

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

const (
	// maxRuns is how many of a tree's latest runs are read.
	maxRuns = 50_000
	// maxNamed is the most trees in the error for an id that fits several.
	maxNamed = 5
)

func filterOf(q selection) ledger.Filter {
	if q.Mark != "" {
		return ledger.Filter{Tree: q.Mark, Limit: maxRuns}
	}
	return ledger.Filter{ID: q.ID, Queue: q.Queue, MaxResult: 1, OrAlias: true}
}

// own returns this host's runs for a question, and a row for each such message that it holds.
func (t *Trees) own(ctx context.Context, q selection) ([]ledger.Row, error) {
	l := t.site.Lookup()
	rows := []ledger.Row{}
	if l.Worker != nil { // before the ledger, or a message that ends meanwhile would be in neither list
		rows = append(rows, l.Worker.HeldRows(func(queue string, d *drivers.Delivery) bool {
			if q.Mark != "" {
				return tree.Root(queue, d) == q.Mark
			}
			return worker.HasID(d, q.ID) && (q.Queue == "" || q.Queue == queue)
		})...)
	}
	runs, err := l.Ledger.Runs(ctx, filterOf(q))
	return append(rows, runs...), err
}

// gather is own for all hosts and the history.
func (t *Trees) gather(ctx context.Context, q selection) (ask.Gathered[ledger.Row], error) {
	return t.history.Join(ctx, filterOf(q), func() (ask.Gathered[ledger.Row], []string, error) {
		var own []ledger.Row
		var ownErr error
		var reading sync.WaitGroup
		reading.Go(func() { own, ownErr = t.own(ctx, q) })
		all, asked, err := ask.GatherFrom[ledger.Row](ctx, t.site.Peers, question{Tree: &q})
		reading.Wait()
		all.Items = append(all.Items, own...)
		return all, asked, errors.Join(err, ownErr)
	})
}

// found is the message that a Query names.
type found struct {
	// mark is "" if the message's runs have none. It is then all that is known of its tree.
	mark string
	id   string // the host's id of the message, if the Query has Celery's
	ask.Gathered[ledger.Row]
	// isTree is true if the rows are those of the whole tree, and not only of the message.
	isTree bool
}

func (t *Trees) find(ctx context.Context, q Query) (f found, err error) {
	if q.ID == "" || (q.Ticket != "" && (q.Queue == "" || q.Job == "")) {
		return f, fmt.Errorf("a tree needs the id of a message, and with a ticket also its queue and job: %w", drivers.ErrInvalid)
	}
	if q.Queue != "" && !q.Caller.Touches(q.Queue) {
		return f, q.Caller.Outside(fmt.Sprintf("queue %.100q", q.Queue))
	}
	if q.Ticket != "" {
		if !sees(q.Caller, q.Queue, t.handlerOf(q.Queue, q.Job), q.Caller.Scope.OnlyCustomer()) {
			return f, q.Caller.Outside(fmt.Sprintf("job %.100q of queue %.100q", q.Job, q.Queue))
		}
		return found{mark: tree.RootOfTicket(q.Queue, q.Job, q.ID, q.Ticket), id: q.ID}, t.site.Known(q.Queue)
	}
	if tree.IsMark(q.ID) {
		f = found{mark: q.ID, id: q.Of, isTree: true}
		if f.Gathered, err = t.gather(ctx, selection{Mark: q.ID}); err != nil || slices.ContainsFunc(f.Items, q.sees) {
			return f, err
		}
	}
	return t.findByID(ctx, q)
}

func (t *Trees) findByID(ctx context.Context, q Query) (f found, err error) {
	if f.Gathered, err = t.gather(ctx, selection{ID: q.ID, Queue: q.Queue}); err != nil {
		return f, err
	}
	// Even if the id has runs, a later message with it may wait.
	waiting, failed := t.site.Lookup().RowsAtBrokers(ctx, q.Queue, q.ID)
	f.Items = peers.Newest(slices.DeleteFunc(append(f.Items, waiting...), func(r ledger.Row) bool {
		return !q.sees(r) || (q.Job != "" && q.Job != r.Job && q.Job != r.Name)
	}), ledger.Filter{ID: q.ID})
	trees := byTree(f.Items)
	switch len(trees) {
	case 0:
		if failed != nil && !q.Caller.Limited() { // the error may be about any queue
			return f, failed
		}
		return f, notFound(q.ID, f.Gathered)
	case 1:
		f.Items = trees[0]
		f.mark, f.id = f.Items[0].Tree, f.Items[0].ID
		return f, nil
	}
	return f, ambiguous(q.ID, trees)
}

// byTree groups the rows of an id, the newest tree first.
func byTree(rows []ledger.Row) [][]ledger.Row {
	trees := map[string][]ledger.Row{}
	var older []ledger.Row
	for _, r := range rows {
		switch {
		case r.Tree != "":
			trees[r.Tree] = append(trees[r.Tree], r)
		case r.Settlement == "" || (r.Attempt == 1 && r.Settlement == ledger.Acked): // a message of its own
			trees[r.Worker+r.Finished.String()] = []ledger.Row{r}
		default: // the run of an older host, which may belong to any of the others
			older = append(older, r)
		}
	}
	if len(trees) == 0 && older != nil {
		return [][]ledger.Row{older}
	}
	return slices.SortedFunc(maps.Values(trees), func(a, b []ledger.Row) int { return b[0].Finished.Compare(a[0].Finished) })
}

func notFound(id string, all ask.Gathered[ledger.Row]) error {
	incomplete := slices.Clone(all.Missing)
	if len(all.Silent) > 0 {
		incomplete = append(incomplete, "no answer from "+strings.Join(all.Silent, ", "))
	}
	return fmt.Errorf("%s: %w", strings.Join(append([]string{fmt.Sprintf("no host or broker knows a message or a tree %.300q", id)}, incomplete...), "; "),
		drivers.ErrNotFound)
}

func ambiguous(id string, trees [][]ledger.Row) error {
	var names []string
	for _, rows := range trees[:min(len(trees), maxNamed)] {
		r := rows[0]
		names = append(names, fmt.Sprintf("%s (%s/%s, %s at %s)", cmp.Or(r.Tree, "a single message"), r.Queue, cmp.Or(r.Name, r.Job),
			stateOf(r), r.Finished.UTC().Format(time.RFC3339)))
	}
	return fmt.Errorf("%w: %d messages have the id %.300q; give the id of a tree in its place: %s", ErrAmbiguous, len(trees), id,
		strings.Join(names, ", "))
}

func (t *Trees) handlerOf(queue, job string) string {
	q := t.site.Config().Queues[queue]
	return q.Route(job)
}

func (q Query) sees(r ledger.Row) bool {
	return sees(q.Caller, r.Queue, r.Job, r.Customer) && !q.Caller.Lives.Of(q.Caller.Scope.OnlyCustomer()).CameAfter(r.Finished)
}

// sees also compares the customer, because a job's name may have belonged to another one.
func sees(c api.Caller, queue, handler, customer string) bool {
	only := c.Scope.OnlyCustomer()
	return (only == "" || only == customer) && c.Covers(queue, handler)
}

// Tree implements Service.
func (t *Trees) Tree(ctx context.Context, q Query) (Tree, error) {
	f, err := t.find(ctx, q)
	if err != nil {
		return Tree{}, err
	}
	all, err := t.read(ctx, q, &f)
	if err != nil {
		return Tree{}, err
	}
	if gone := t.goneOf(ctx, f.mark, all); len(gone) > 0 { // they may have ended just now
		if f.isTree = false; f.mark == "" {
			f, err = t.find(ctx, q)
		}
		if err == nil {
			all, err = t.read(ctx, q, &f)
		}
		if err != nil {
			return Tree{}, err
		}
		for _, m := range all {
			if m.State == Waiting && gone[m.suspect()] {
				m.endAs(Unknown, peers.ReasonGone)
			}
		}
	}
	switch {
	case f.mark != "" || f.Items[0].Settlement == "":
	case len(f.Items) > 1 || f.Items[0].Settlement != ledger.Acked:
		f.Missing = append(f.Missing, "an older guesthand has run this message, so its follow-up messages are not known")
	default: // such a run has no mark on any host
		f.Missing = append(f.Missing, t.history.Unmarked(ctx, f.Items[0].Finished)...)
	}
	shown := shape(slices.DeleteFunc(all, func(m *message) bool { return !m.visibleTo(q.Caller) }), f.id)
	shown.Mark, shown.Silent, shown.Missing = f.mark, f.Silent, f.Missing
	if shown.Unknown > 0 {
		shown.Missing = append(shown.Missing, "the unknown messages are at no broker, and no host has their ends: "+
			"they were erased or removed, or their runs are not kept")
	}
	if shown.CancelledAt, err = t.cancelled.when(ctx, f.mark, q.Caller); err != nil {
		shown.Missing = append(shown.Missing, "the store does not say now whether the tree is cancelled")
	}
	return shown, nil
}

// read returns the messages of a tree, and leaves its rows in f.
func (t *Trees) read(ctx context.Context, q Query, f *found) (all []*message, err error) {
	if f.mark != "" && !f.isTree {
		if f.Gathered, err = t.withTree(ctx, q, *f); err != nil {
			return nil, err
		}
	}
	all = messagesOf(f.Items)
	if len(f.Items) >= maxRuns {
		f.Missing = append(f.Missing, fmt.Sprintf("the tree has more than %d runs, and this has only the latest", maxRuns))
		return all, nil
	}
	if q.Ticket != "" && !slices.ContainsFunc(all, func(m *message) bool { return m.ID == q.ID }) {
		if first, err := t.firstMessage(ctx, q); err != nil {
			f.Missing = append(f.Missing, "the store does not say now what has become of the first message")
		} else if first != nil {
			all = slices.Insert(all, 0, first)
		}
	}
	all = withUnrun(all, t.handlerOf)
	all = append(all, t.ofOpenCohorts(ctx, all, &f.Missing)...)
	t.askCohorts(ctx, q.Caller, all)
	return all, nil
}

// withTree returns the rows of a message's tree.
func (t *Trees) withTree(ctx context.Context, q Query, f found) (ask.Gathered[ledger.Row], error) {
	all, err := t.gather(ctx, selection{Mark: f.mark})
	if err != nil {
		return all, err
	}
	if len(all.Items) == 0 && q.Ticket != "" {
		if f.Items, err = t.site.Lookup().RowsAtBrokers(ctx, q.Queue, q.ID); err != nil {
			return all, err
		}
	}
	for _, r := range f.Items {
		if r.Settlement == "" && r.Tree == f.mark { // it may wait at its broker
			all.Items = append(all.Items, r)
		}
	}
	return all, nil
}

// ofOpenCohorts returns the unfinished messages of a cohort that no run has opened. No run has counted these.
func (t *Trees) ofOpenCohorts(ctx context.Context, all []*message, missing *[]string) (more []*message) {
	i := slices.IndexFunc(all, func(m *message) bool { return m.parent == "" && m.cohort != "" })
	if i < 0 {
		return nil
	}
	c, err := t.cohorts.Cohort(ctx, all[i].cohort)
	if err != nil {
		if !errors.Is(err, drivers.ErrNotFound) {
			*missing = append(*missing, "the store does not say now which members of the cohort wait")
		}
		return nil
	}
	waiting, closed := c.Waiting, false
	for _, m := range all {
		closed = closed || m.closes == c.ID || (m.ID != "" && m.ID == c.ClosingID)
		if m.unfinished() {
			waiting -= m.count
		}
	}
	if waiting > 0 {
		more = append(more, &message{Message: Message{Queue: c.Queue, State: Waiting, Began: c.Opened}, count: waiting, unsent: true})
	}
	if c.Then != "" && !closed {
		more = append(more, &message{Message: Message{ID: c.ClosingID, Queue: c.Queue, Job: c.Then, State: Waiting, Began: c.Opened},
			handler: t.handlerOf(c.Queue, c.Then), count: 1, closes: c.ID})
	}
	return more
}
