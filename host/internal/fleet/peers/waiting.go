package peers

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/jobfrom"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// defaultWaiting is the most messages of an answer if the caller gives no limit.
const defaultWaiting = 100

// Waiting lists the unfinished messages that this host knows. If the filter has an id that the host does not know,
// Waiting asks the brokers.
func (l Lookup) Waiting(ctx context.Context, f ledger.Filter) ([]worker.Waiting, error) {
	all, err := l.known(ctx, f)
	if all = l.withoutGone(ctx, all); err != nil || f.ID == "" || len(all) > 0 {
		return all, err
	}
	last, err := l.last(ctx, f.Queue, f.Job, []string{f.ID}, 1)
	if err != nil && !errors.Is(err, ErrNoLedger) {
		return nil, err
	}
	return l.find(ctx, f, last)
}

// allKnown is like the method known, but asks all hosts.
func (l Lookup) allKnown(ctx context.Context, f ledger.Filter) (ask.Gathered[worker.Waiting], error) {
	all, err := ask.Gather[worker.Waiting](ctx, l.Peers, ask.Question{Waiting: &f})
	if err != nil {
		return all, err
	}
	all.Items = selected(all.Items, f) // a host of an older version ignores the customer and the text
	for i := range all.Items {
		all.Items[i].Here = false
		addSignal(&all.Items[i])
	}
	own, err := l.known(ctx, f)
	if err != nil && !(errors.Is(err, ErrNoLedger) && len(all.Items) > 0) {
		return all, err
	}
	all.Items, err = l.latest(ctx, append(all.Items, own...))
	all.Items = l.withoutGone(ctx, all.Items)
	return all, err
}

// AllWaiting is like Waiting, but asks all hosts, and also lists the delayed messages that only their brokers know.
func (l Lookup) AllWaiting(ctx context.Context, f ledger.Filter) (ask.Gathered[worker.Waiting], error) {
	all, err := l.allKnown(ctx, f)
	if err != nil {
		return all, err
	}
	if f.ID != "" && len(all.Items) == 0 {
		last, err := l.lastOfEachHost(ctx, f.Queue, f.Job, []string{f.ID})
		if err != nil {
			return all, err
		}
		slices.SortStableFunc(last, lastAttemptFirst)
		all.Items, err = l.find(ctx, f, last)
		return all, err
	}
	f.Limit = cmp.Or(max(f.Limit, 0), defaultWaiting)
	if f.ID == "" {
		l.addDelayed(ctx, f, &all)
	}
	sortWaiting(all.Items)
	all.Items = all.Items[:min(len(all.Items), f.Limit)]
	return all, nil
}

// sortWaiting puts the running messages first, then the others by the time of their next run.
func sortWaiting(all []worker.Waiting) {
	slices.SortStableFunc(all, func(a, b worker.Waiting) int {
		return cmp.Or(worker.RunningFirst(a, b), a.Until.Compare(b.Until))
	})
}

// known lists the messages that this host holds or put back, then the messages that last ran here and will run again.
func (l Lookup) known(ctx context.Context, f ledger.Filter) ([]worker.Waiting, error) {
	if f.Limit <= 0 {
		f.Limit = defaultWaiting
	}
	f.Limit = min(f.Limit, worker.MaxWaiting)
	var held map[string]bool // the ids of the held messages, in any queue
	var all []worker.Waiting
	if l.Worker != nil {
		held, all = l.Worker.Held(f)
	}
	listed := map[inQueue]bool{}
	for _, w := range all {
		listed[waitingIn(w)] = true
	}
	rows, err := l.unfinished(ctx, f)
	if err != nil && !(errors.Is(err, ErrNoLedger) && l.Worker != nil) {
		return nil, err
	}
	ran := make([]worker.Waiting, len(rows))
	for i, r := range rows {
		ran[i] = l.waitingRow(r)
	}
	sinceLastRun(all, ran)
	ran = slices.DeleteFunc(ran, func(w worker.Waiting) bool {
		// A message that is held but not listed is being settled.
		return listed[waitingIn(w)] || held[w.ID] && l.Worker.Holds(w.Queue, w.ID) != nil
	})
	all = selected(append(all, ran...), f)
	all = all[:min(len(all), f.Limit)]
	return all, l.block(all)
}

// selected keeps the messages with a filter's customer and text.
func selected(all []worker.Waiting, f ledger.Filter) []worker.Waiting {
	has := func(s string) bool { return strings.Contains(strings.ToLower(s), strings.ToLower(f.Text)) }
	return slices.DeleteFunc(all, func(w worker.Waiting) bool {
		return f.Customer != "" && f.Customer != w.Customer ||
			f.Text != "" && !slices.ContainsFunc([]string{w.ID, w.Customer, w.Awaits, w.Error}, has)
	})
}

// unfinished returns the ledger's rows of messages that are to run again.
func (l Lookup) unfinished(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	if l.Config().Ledger.Driver == "none" {
		return nil, ErrNoLedger
	}
	return l.Ledger.Unfinished(ctx, ledger.Filter{Queue: f.Queue, Job: f.Job, ID: f.ID, Customer: f.Customer, Text: f.Text,
		JobPrefix: f.JobPrefix, Limit: worker.MaxWaiting})
}

// waitingRow describes a message that waits at the broker after this run.
func (l Lookup) waitingRow(r ledger.Row) worker.Waiting {
	w := worker.Waiting{ID: r.ID, Queue: r.Queue, Job: r.Job, Attempt: r.Attempt, Failures: r.Failures, Delays: r.Delays,
		Why: worker.WhyRetry, Since: r.Finished, Error: r.Error, Customer: r.Customer, Awaits: r.Awaits}
	switch r.Outcome {
	case abi.Delay.String(), abi.Pause.String():
		w.Why = worker.WhyDelayed
		w.Until = r.Finished.Add(max(r.Delay, time.Second))
	case abi.Retry.String(), abi.RetryAfter.String():
		c := l.Config()
		// A row from an earlier version has no count of failures. Its attempt number is then used as an upper bound.
		wait := c.Policy(r.Queue, c.Handlers[r.Job]).Wait(cmp.Or(r.Failures, r.Attempt), func() float64 { return 1 })
		w.Until = r.Finished.Add(cmp.Or(r.Delay, wait))
	}
	addSignal(&w)
	return w
}

// addSignal sets w.Awaits from the text of the message's last run, if only that text names the awaited signal. That is
// the case if an older host ran the message, or if a secret was removed from the signal's name.
func addSignal(w *worker.Waiting) {
	quoted, waits := strings.CutPrefix(w.Error, "the handler waits for the signal ")
	if name, err := strconv.Unquote(quoted); waits && err == nil && w.Awaits == "" && w.Why == worker.WhyDelayed {
		w.Awaits = name
	}
}

// findBudget is how long brokers may search for one message.
const findBudget = 3 * time.Second

// find asks the brokers for a message that no host holds. last has the message's last run, if it has run.
func (l Lookup) find(ctx context.Context, f ledger.Filter, last []ledger.Row) ([]worker.Waiting, error) {
	if len(last) > 0 && last[0].Final() && (f.Queue == "" || f.Queue == last[0].Queue) {
		if last[0].Settlement != ledger.DeadLettered {
			return nil, nil
		}
		f.Queue = last[0].Queue // the message's dead letter may have been replayed in that queue
	}
	ctx, cancel := context.WithTimeout(ctx, findBudget)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	var all []worker.Waiting
	var errs []error
	for name, c := range l.Config().Queues {
		if f.Queue != "" && f.Queue != name {
			continue
		}
		asking.Go(func() {
			found, err := l.findIn(ctx, c, f.ID)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, found...)
			errs = append(errs, err)
		})
	}
	asking.Wait()
	all = slices.DeleteFunc(selected(all, f), func(w worker.Waiting) bool { return f.Job != "" && f.Job != w.Job })
	if len(all) > 0 || slices.Contains(errs, nil) { // one broker that answered is enough
		all = all[:min(len(all), cmp.Or(f.Limit, defaultWaiting))]
		return all, l.block(all)
	}
	return nil, errors.Join(errs...)
}

func (l Lookup) findIn(ctx context.Context, c config.Queue, id string) (all []worker.Waiting, err error) {
	ds, err := l.waitingWithID(ctx, c, id)
	for _, d := range ds {
		all = append(all, l.atBroker(c, d))
	}
	return all, err
}

// RowsAtBrokers returns a worker.UnfinishedRow for each message with an id that a broker finds in time. queue may be "".
func (l Lookup) RowsAtBrokers(ctx context.Context, queue, id string) (rows []ledger.Row, err error) {
	ctx, cancel := context.WithTimeout(ctx, findBudget)
	defer cancel()
	for name, c := range l.Config().Queues {
		if queue != "" && queue != name {
			continue
		}
		ds, failed := l.waitingWithID(ctx, c, id)
		err = errors.Join(err, failed)
		for _, d := range ds {
			rows = append(rows, worker.UnfinishedRow(l.atBroker(c, d), d))
		}
	}
	return rows, err
}

func (l Lookup) waitingWithID(ctx context.Context, c config.Queue, id string) ([]*drivers.Delivery, error) {
	q, err := l.Queue(ctx, c.Name)
	if err != nil {
		return nil, err
	}
	finder, ok := q.(drivers.Finder)
	if !ok {
		return nil, nil
	}
	ds, err := finder.FindWaiting(ctx, id)
	jobfrom.Set(c.JobFrom, ds)
	if errors.Is(err, drivers.ErrNotFound) && c.Format == "celery" {
		var task *drivers.Delivery
		if task, err = WithAlias(ctx, q, id); task != nil {
			ds = append(ds, task)
		}
	}
	switch {
	case errors.Is(err, drivers.ErrNotFound), errors.Is(err, drivers.ErrUnsupported), errors.Is(err, context.DeadlineExceeded):
		return nil, nil // the message is not there, or there are too many messages to search
	}
	return slices.DeleteFunc(ds, func(d *drivers.Delivery) bool { return l.Erased(c.Name, d) }), err
}

// atBroker describes a message that waits at the broker of a queue, with its customer.
func (l Lookup) atBroker(c config.Queue, d *drivers.Delivery) worker.Waiting {
	w := worker.AtBroker(c, d)
	w.Customer = l.Finder.Message(l.Config(), &c, d)
	return w
}

// block overrides the reason for waiting of the messages that could not run even if they were due, because they are
// cancelled, paused or have no handler. It also sorts the list.
func (l Lookup) block(all []worker.Waiting) error {
	pauses, err := l.Pauses()
	if err != nil {
		return err
	}
	for i := range all {
		l.blockOne(pauses, &all[i])
	}
	sortWaiting(all)
	return nil
}

func (l Lookup) blockOne(pauses *worker.Pauses, w *worker.Waiting) {
	q, ok := l.Config().Queues[w.Queue]
	if !ok || w.Why == worker.WhyRunning { // the queue may be one of an earlier configuration
		return
	}
	if l.Worker != nil && l.Worker.IsMarked(*w) {
		w.Why = worker.WhyCancelled
		w.WhySince = time.Time{}
		return
	}
	some, _ := l.PausesOf(pauses, q)
	for _, p := range some {
		if p.Job == "" || p.Job == w.Job {
			w.Why = worker.WhyPaused
			w.WhySince = p.Since
			w.Until = p.Until
			return
		}
	}
	if l.Worker != nil && !l.Worker.HasHandler(w.Job) {
		w.Why = worker.WhyNoHandler
		w.WhySince = time.Time{}
		w.Until = time.Time{}
	}
}

// PausesOf lists the pauses of a queue, and reports whether together they pause all of it.
func (l Lookup) PausesOf(p *worker.Pauses, q config.Queue) (some []worker.Pause, all bool) {
	some = p.Of(q.Name)
	if l.Worker != nil {
		unserved := func(p worker.Pause) bool { return len(q.Serves) > 0 && !slices.Contains(q.Serves, p.Job) }
		some = append(some, slices.DeleteFunc(l.Worker.HandlerPauses(q.Name, q.Handler), unserved)...)
	}
	return some, slices.ContainsFunc(some, func(p worker.Pause) bool { return p.Job == "" || p.Job == q.Handler })
}
