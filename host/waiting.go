package host

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/worker"
)

// defaultWaiting is the most messages of an answer if the caller gives no limit.
const defaultWaiting = 100

// Waiting implements Service. If the filter names a message that this host does not know, it asks the brokers.
func (o *Operations) Waiting(ctx context.Context, f ledger.Filter) ([]worker.Waiting, error) {
	all, err := o.known(ctx, f)
	if err != nil || f.ID == "" || len(all) > 0 {
		return all, err
	}
	last, err := o.last(ctx, f.Queue, []string{f.ID}, 1)
	if err != nil && !errors.Is(err, ErrNoLedger) {
		return nil, err
	}
	return o.find(ctx, f, last)
}

// known lists the messages that this host holds or put back, then the messages that last ran here and will run again.
func (o *Operations) known(ctx context.Context, f ledger.Filter) ([]worker.Waiting, error) {
	if f.Limit <= 0 {
		f.Limit = defaultWaiting
	}
	f.Limit = min(f.Limit, worker.MaxWaiting)
	var held map[string]map[string]bool
	var all []worker.Waiting
	if o.worker != nil {
		held, all = o.worker.HeldByQueue(f)
		all = all[:min(len(all), f.Limit)]
	}
	rows, err := o.unfinished(ctx, f)
	if err != nil && !(errors.Is(err, ErrNoLedger) && o.worker != nil) {
		return nil, err
	}
	for _, r := range rows {
		if len(all) == f.Limit {
			break
		}
		if !held[r.Queue][r.ID] {
			all = append(all, o.waitingRow(r))
		}
	}
	return all, o.block(all)
}

// unfinished returns the ledger's rows of messages that are to run again.
func (o *Operations) unfinished(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	if o.config().Ledger.Driver == "none" {
		return nil, ErrNoLedger
	}
	return o.ledger.Unfinished(ctx, ledger.Filter{Queue: f.Queue, Job: f.Job, ID: f.ID, Limit: worker.MaxWaiting})
}

// waitingRow describes a message that waits at the broker after this run.
func (o *Operations) waitingRow(r ledger.Row) worker.Waiting {
	w := worker.Waiting{ID: r.ID, Queue: r.Queue, Job: r.Job, Attempt: r.Attempt, Failures: r.Failures, Delays: r.Delays,
		Why: worker.WhyRetry, Since: r.Finished, Error: r.Error}
	switch r.Outcome {
	case abi.Delay.String(), abi.Pause.String():
		w.Why, w.Until = worker.WhyDelayed, r.Finished.Add(max(r.Delay, time.Second))
	case abi.Retry.String(), abi.RetryAfter.String():
		c := o.config()
		// Rows of an earlier version have no failures. There the attempts are an upper bound.
		wait := c.Policy(r.Queue, c.Handlers[r.Job]).Wait(cmp.Or(r.Failures, r.Attempt), func() float64 { return 1 })
		w.Until = r.Finished.Add(cmp.Or(r.Delay, wait))
	}
	return w
}

// findBudget is how long brokers may search for one message.
const findBudget = 3 * time.Second

// find asks the brokers for a message that no host holds. last has its last run, if there is one.
func (o *Operations) find(ctx context.Context, f ledger.Filter, last []ledger.Row) ([]worker.Waiting, error) {
	if len(last) > 0 && last[0].Final() && (f.Queue == "" || f.Queue == last[0].Queue) {
		if last[0].Settlement != ledger.DeadLettered {
			return nil, nil
		}
		f.Queue = last[0].Queue // its dead letter may have been replayed there
	}
	ctx, cancel := context.WithTimeout(ctx, findBudget)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	var all []worker.Waiting
	var errs []error
	for name, c := range o.config().Queues {
		if f.Queue != "" && f.Queue != name {
			continue
		}
		asking.Go(func() {
			found, err := o.findIn(ctx, c, f.ID)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, found...)
			errs = append(errs, err)
		})
	}
	asking.Wait()
	all = slices.DeleteFunc(all, func(w worker.Waiting) bool { return f.Job != "" && f.Job != w.Job })
	if len(all) > 0 || slices.Contains(errs, nil) { // one broker that answered is enough
		all = all[:min(len(all), cmp.Or(f.Limit, defaultWaiting))]
		return all, o.block(all)
	}
	return nil, errors.Join(errs...)
}

func (o *Operations) findIn(ctx context.Context, c config.Queue, id string) (all []worker.Waiting, err error) {
	q, err := o.brokers.Queue(ctx, c.Name)
	if err != nil {
		return nil, err
	}
	finder, ok := q.(drivers.Finder)
	if !ok {
		return nil, nil
	}
	ds, err := finder.FindWaiting(ctx, id)
	switch {
	case errors.Is(err, drivers.ErrNotFound), errors.Is(err, drivers.ErrUnsupported), errors.Is(err, context.DeadlineExceeded):
		return nil, nil // it is not there, or there are too many messages to search
	}
	for _, d := range ds {
		all = append(all, worker.AtBroker(c, d))
	}
	return all, err
}

// block changes why messages wait if they could not run even now, and sorts them.
func (o *Operations) block(all []worker.Waiting) error {
	pauses, err := o.pauses()
	if err != nil {
		return err
	}
	for i := range all {
		o.blockOne(pauses, &all[i])
	}
	sortWaiting(all)
	return nil
}

func (o *Operations) blockOne(pauses *worker.Pauses, w *worker.Waiting) {
	q, ok := o.config().Queues[w.Queue]
	if !ok || w.Why == worker.WhyRunning { // the queue may be one of an earlier configuration
		return
	}
	if o.worker != nil && o.worker.WasCancelled(w.Queue, w.ID) {
		w.Why = worker.WhyCancelled
		return
	}
	some, _ := o.pausesOf(pauses, q)
	for _, p := range some {
		if p.Job == "" || p.Job == w.Job {
			w.Why, w.Until = worker.WhyPaused, p.Until
			return
		}
	}
	if o.worker != nil && !o.worker.HasHandler(w.Job) {
		w.Why, w.Until = worker.WhyNoHandler, time.Time{}
	}
}
