package peers

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// An id alone does not identify a message. Two queues or jobs may use the same id, and so may a message that is sent
// after an earlier one has ended.

// inQueue identifies an unfinished message by its queue, job and id.
type inQueue struct{ queue, job, id string }

func waitingIn(w worker.Waiting) inQueue { return inQueue{w.Queue, w.Job, w.ID} }

// latest removes outdated entries from a list. A host lists each message whose last run on that host asked for another
// run. Meanwhile, another host may have run or cancelled the message.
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
			delete(newest, m) // so that each message is listed only once
			return false
		}
		return true
	}), nil
}

// sinceLastRun sets Since of the messages in all to the end of their last run, if the list ran has that run. This is
// needed because a message itself carries only the times of its failures.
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

// clockSlack is how much the clocks of two hosts are assumed to differ at most. Within this margin, attempt numbers
// decide the order of runs, not times.
const clockSlack = 5 * time.Minute

// outdates reports whether the run r came after the latest event that the entry w knows of.
func outdates(r ledger.Row, w worker.Waiting) bool {
	if r.Attempt > w.Attempt { // A higher attempt is later, unless the row has ended an earlier message with the same id.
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
	// One question is enough for most ids. But if a host's last run of an id was in another queue or job, ask again
	// with the right queue and job.
	hidden := map[place][]string{}
	for _, r := range rows {
		for _, p := range places[r.ID] {
			if p != (place{r.Queue, r.Job}) {
				hidden[p] = append(hidden[p], r.ID)
			}
		}
	}
	var asking sync.WaitGroup // ask concurrently, so that a silent host delays the questions only once
	var mu sync.Mutex
	for p, ids := range hidden {
		asking.Go(func() {
			slices.Sort(ids)
			more, moreErr := l.lastOfEachHost(ctx, p.queue, p.job, slices.Compact(ids))
			mu.Lock()
			defer mu.Unlock()
			rows = append(rows, more...)
			err = errors.Join(err, moreErr)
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
