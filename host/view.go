package host

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/worker"
)

// gather asks all other hosts a question whose answer is a list.
func gather[T any](ctx context.Context, o *Operations, q question) (all Gathered[T], err error) {
	answers, errs := o.ask(ctx, q)
	for _, err := range errs {
		if !errors.Is(err, drivers.ErrUnsupported) {
			all.Silent = append(all.Silent, err.Error())
		}
	}
	for _, a := range answers {
		if a.Value == nil {
			all.Silent = append(all.Silent, a.Name)
			continue
		}
		var some []T
		if err := json.Unmarshal(a.Value, &some); err != nil {
			return all, fmt.Errorf("the answer of host %s: %w", a.Name, err)
		}
		all.Items = append(all.Items, some...)
	}
	slices.Sort(all.Silent)
	return all, nil
}

// AllRuns implements Service.
func (o *Operations) AllRuns(ctx context.Context, f ledger.Filter) (Gathered[ledger.Row], error) {
	all, err := gather[ledger.Row](ctx, o, question{Runs: &f})
	if err != nil {
		return all, err
	}
	own, err := o.Runs(ctx, f)
	if err != nil && !(errors.Is(err, ErrNoLedger) && len(all.Items) > 0) {
		return all, err
	}
	all.Items = append(all.Items, own...)
	slices.SortStableFunc(all.Items, func(a, b ledger.Row) int {
		if f.ID == "" || a.ID != b.ID {
			return b.Finished.Compare(a.Finished)
		}
		return lastAttemptFirst(a, b)
	})
	all.Items = all.Items[:min(len(all.Items), cmp.Or(max(f.Limit, 0), ledger.DefaultLimit))]
	return all, nil
}

// lastAttemptFirst orders the runs of a message. Attempts count before times, because the clocks of hosts may disagree.
func lastAttemptFirst(a, b ledger.Row) int {
	return cmp.Or(cmp.Compare(b.Attempt, a.Attempt), b.Finished.Compare(a.Finished))
}

// AllWaiting implements Service.
func (o *Operations) AllWaiting(ctx context.Context, f ledger.Filter) (Gathered[worker.Waiting], error) {
	all, err := gather[worker.Waiting](ctx, o, question{Waiting: &f})
	if err != nil {
		return all, err
	}
	for i := range all.Items {
		all.Items[i].Here = false
	}
	own, err := o.known(ctx, f)
	if err != nil && !(errors.Is(err, ErrNoLedger) && len(all.Items) > 0) {
		return all, err
	}
	if all.Items, err = o.latest(ctx, append(all.Items, own...)); err != nil {
		return all, err
	}
	if f.ID != "" && len(all.Items) == 0 {
		last, err := o.lastRuns(ctx, f.Queue, f.ID)
		if err != nil {
			return all, err
		}
		all.Items, err = o.find(ctx, f, last)
		return all, err
	}
	sortWaiting(all.Items)
	all.Items = all.Items[:min(len(all.Items), cmp.Or(max(f.Limit, 0), defaultWaiting))]
	return all, nil
}

// sortWaiting puts the running messages first, then the others by the time of their next run.
func sortWaiting(all []worker.Waiting) {
	slices.SortStableFunc(all, func(a, b worker.Waiting) int {
		return cmp.Or(worker.RunningFirst(a, b), a.Until.Compare(b.Until))
	})
}

// last returns the last run on this host of each of these messages. It leaves out larger results.
// If queue is not "", it looks only there.
func (o *Operations) last(ctx context.Context, queue string, ids []string, maxResult int) (all []ledger.Row, err error) {
	for _, id := range ids {
		rows, err := o.Runs(ctx, ledger.Filter{ID: id, Queue: queue, Limit: 1, MaxResult: maxResult})
		if err != nil {
			return nil, err
		}
		all = append(all, rows...)
	}
	return all, nil
}

// answerView answers questions about runs and messages.
func (h *Host) answerView(ctx context.Context, q question) (any, error) {
	var answer any
	var err error
	switch {
	case q.Runs != nil:
		f := *q.Runs
		f.Since = q.here(f.Since)
		answer, err = h.Runs(ctx, f)
	case q.Waiting != nil:
		answer, err = h.known(ctx, *q.Waiting)
	default:
		answer, err = h.last(ctx, q.Queue, q.Last, q.MaxResult)
	}
	if errors.Is(err, ErrNoLedger) {
		return []any{}, nil
	}
	return answer, err
}

// questionTime is how long a question may be on its way.
const questionTime = 5 * time.Second

// here converts a time of the asking host to the clock of this one, if that is behind. The result may be a little early.
func (q *question) here(t time.Time) time.Time {
	if behind := time.Until(q.Now); behind > 0 && !t.IsZero() {
		return t.Add(-behind - questionTime)
	}
	return t
}
