package peers

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/worker"
	"github.com/guesthand/guesthand/host/ledger"
)

// An id does not name one message: two queues or jobs may have it, and so may a message that is sent after another has ended.

// inQueue is an id of a job in a queue.
type inQueue struct{ queue, job, id string }

func waitingIn(w worker.Waiting) inQueue { return inQueue{w.Queue, w.Job, w.ID} }

// latest removes outdated entries. A host lists each message that is to run again after a run on that host. Meanwhile,
// another host may have run or cancelled it.
func (l Lookup) latest(ctx context.Context, all []worker.Waiting) ([]worker.Waiting, error) {
	newest := map[inQueue]worker.Waiting{}
	var atBroker []worker.Waiting
	for _, w := range all {
		if w.Worker == "" {
			atBroker = append(atBroker, w)
		}
	}
	if len(atBroker) == 0 {
		return all, nil
	}
	sinceLastRun(all, atBroker)
	last, err := l.lastRunsOf(ctx, atBroker)
	if err != nil {
		return nil, err
	}
	for _, w := range all {
		m := waitingIn(w)
		if w.Worker == "" && slices.ContainsFunc(last[m], func(r ledger.Row) bool { return outdates(r, w) }) {
			continue
		}
		if old, twice := newest[m]; !twice || old.Worker == "" && (w.Worker != "" || w.Attempt > old.Attempt) {
			newest[m] = w
		}
	}
	return slices.DeleteFunc(all, func(w worker.Waiting) bool {
		m := waitingIn(w)
		kept, ok := newest[m]
		if ok && kept == w {
			delete(newest, m) // each message once
			return false
		}
		return true
	}), nil
}

// sinceLastRun lets the waits of messages begin at the end of their last run, if ran has that. A message itself carries
// only the times of its failures.
func sinceLastRun(all, ran []worker.Waiting) {
	type run struct {
		inQueue
		attempt int
	}
	ended := map[run]time.Time{}
	for _, w := range ran {
		if r := (run{waitingIn(w), w.Attempt}); w.Since.After(ended[r]) {
			ended[r] = w.Since
		}
	}
	for i, w := range all {
		if at := ended[run{waitingIn(w), w.Attempt}]; w.Why != worker.WhyRunning && at.After(w.Since) {
			all[i].Since = at
		}
	}
}

// clockSlack is how much the clocks of two hosts may differ before their times count for more than their attempts.
const clockSlack = 5 * time.Minute

// outdates reports whether a row came after the last thing that an entry knows.
func outdates(r ledger.Row, w worker.Waiting) bool {
	if r.Attempt > w.Attempt { // unless it ended an earlier message with this id
		return !r.Final() || r.Finished.After(w.Since.Add(-clockSlack))
	}
	// An end without a run, such as a cancellation, has the attempt of the last run.
	return r.Attempt == w.Attempt && r.Final() && !r.Finished.Before(w.Since)
}

// lastRunsOf returns the last run of these messages on each host.
func (l Lookup) lastRunsOf(ctx context.Context, messages []worker.Waiting) (map[inQueue][]ledger.Row, error) {
	type place struct{ queue, job string }
	places := map[string][]place{} // by id
	var ids []string
	for _, w := range messages {
		if places[w.ID] == nil {
			ids = append(ids, w.ID)
		}
		if p := (place{w.Queue, w.Job}); !slices.Contains(places[w.ID], p) {
			places[w.ID] = append(places[w.ID], p)
		}
	}
	rows, err := l.lastOfEachHost(ctx, "", "", ids)
	if err != nil {
		return nil, err
	}
	// One question is enough for most ids. But a run in another queue or job hides the one that was asked for.
	hidden := map[place][]string{}
	for _, r := range rows {
		for _, p := range places[r.ID] {
			if p != (place{r.Queue, r.Job}) {
				hidden[p] = append(hidden[p], r.ID)
			}
		}
	}
	var asking sync.WaitGroup // together, so that a silent host delays them only once
	var mu sync.Mutex
	for p, ids := range hidden {
		asking.Go(func() {
			slices.Sort(ids)
			more, moreErr := l.lastOfEachHost(ctx, p.queue, p.job, slices.Compact(ids))
			mu.Lock()
			defer mu.Unlock()
			rows, err = append(rows, more...), errors.Join(err, moreErr)
		})
	}
	asking.Wait()
	last := map[inQueue][]ledger.Row{}
	for _, r := range rows {
		m := inQueue{r.Queue, r.Job, r.ID}
		last[m] = append(last[m], r)
	}
	return last, err
}
