package peers

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// MaxListedResult is the largest result in a list of many runs, in bytes. A list of one message's runs has them in
// full.
const MaxListedResult = 4 << 10

// Runs reads this host's ledger, newest first.
func (l Lookup) Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	switch {
	case l.Config().Ledger.Driver == "none":
		return nil, ErrNoLedger
	case l.Ledger == nil: // nothing was run yet
		return nil, nil
	}
	if f.ID == "" {
		f.MaxResult = MaxListedResult
	}
	var running []ledger.Row
	if f.Running && l.Worker != nil { // before the ledger, or a run that ends meanwhile would be in neither list
		running = l.Worker.RunningLogs(f)
	}
	rows, err := l.Ledger.Runs(ctx, f)
	if running != nil {
		rows = append(running, rows...)
	}
	return rows, err
}

// AllRuns is like Runs, but reads the ledgers of all hosts.
func (l Lookup) AllRuns(ctx context.Context, f ledger.Filter) (ask.Gathered[ledger.Row], error) {
	all, _, err := l.RunsOfHosts(ctx, f)
	all.Items = Newest(all.Items, f)
	return all, err
}

// RunsOfHosts returns what each host has for a filter, in no order, and the ids of the processes that it has asked.
func (l Lookup) RunsOfHosts(ctx context.Context, f ledger.Filter) (all ask.Gathered[ledger.Row], asked []string, err error) {
	var own []ledger.Row
	var ownErr error
	var reading sync.WaitGroup // a search can take a second on each host
	reading.Go(func() { own, ownErr = l.Runs(ctx, f) })
	all, asked, err = ask.GatherFrom[ledger.Row](ctx, l.Peers, ask.Question{Runs: &f, OrAlias: f.OrAlias && f.ID != ""})
	reading.Wait()
	if err != nil {
		return all, asked, err
	}
	if ownErr != nil && !(errors.Is(ownErr, ErrNoLedger) && len(all.Items) > 0) {
		return all, asked, ownErr
	}
	// A host of an older version ignores the customer.
	all.Items = slices.DeleteFunc(all.Items, func(r ledger.Row) bool { return f.Customer != "" && f.Customer != r.Customer })
	all.Items = append(all.Items, own...)
	return all, asked, nil
}

// Newest sorts rows, the newest first, and cuts them to a filter's limit. An alias counts only if no message has that id: the
// retries of a Celery task have its id as their alias.
func Newest(rows []ledger.Row, f ledger.Filter) []ledger.Row {
	if f.ID != "" && slices.ContainsFunc(rows, func(r ledger.Row) bool { return r.ID == f.ID }) {
		rows = slices.DeleteFunc(rows, func(r ledger.Row) bool { return r.ID != f.ID })
	}
	slices.SortStableFunc(rows, func(a, b ledger.Row) int {
		if f.ID == "" || a.ID != b.ID {
			return b.Finished.Compare(a.Finished)
		}
		return lastAttemptFirst(a, b)
	})
	return rows[:min(len(rows), cmp.Or(max(f.Limit, 0), ledger.DefaultLimit))]
}

// lastAttemptFirst orders the runs of a message, the latest first. It compares attempt numbers before times, because
// the clocks of hosts may disagree.
func lastAttemptFirst(a, b ledger.Row) int {
	return cmp.Or(cmp.Compare(endedAttempts(b), endedAttempts(a)), b.Finished.Compare(a.Finished))
}

// endedAttempts returns how many attempts a message had ended after a run. A canary's failed run does not end its attempt.
func endedAttempts(r ledger.Row) int {
	if r.Settlement == ledger.FellBack {
		return r.Attempt - 1
	}
	return r.Attempt
}

// last returns the last run on this host of each of these messages. It leaves out results that are larger than
// maxResult. If queue or job is not "", only runs in that queue or of that job count.
func (l Lookup) last(ctx context.Context, queue, job string, ids []string, maxResult int) (all []ledger.Row, err error) {
	for _, id := range ids {
		rows, err := l.Runs(ctx, ledger.Filter{ID: id, Queue: queue, Job: job, Limit: 1, MaxResult: maxResult})
		if err != nil {
			return nil, err
		}
		all = append(all, rows...)
	}
	return all, nil
}

// lastOfEachHost returns the last run of these ids on each host, without its result. If queue or job is not "", it looks only there.
func (l Lookup) lastOfEachHost(ctx context.Context, queue, job string, ids []string) ([]ledger.Row, error) {
	all, err := ask.Gather[ledger.Row](ctx, l.Peers, ask.Question{Last: ids, Queue: queue, Job: job, MaxResult: 1})
	if err != nil {
		return nil, err
	}
	own, err := l.last(ctx, queue, job, ids, 1)
	if err != nil && !errors.Is(err, ErrNoLedger) {
		return nil, err
	}
	// A host of an older version ignores the queue and the job.
	return slices.DeleteFunc(append(all.Items, own...), func(r ledger.Row) bool {
		return (queue != "" && r.Queue != queue) || (job != "" && r.Job != job)
	}), nil
}

// LastRuns returns the last run of these ids on each host, sorted so that the latest run comes first.
func (l Lookup) LastRuns(ctx context.Context, queue string, ids ...string) ([]ledger.Row, error) {
	rows, err := l.lastOfEachHost(ctx, queue, "", ids)
	slices.SortStableFunc(rows, lastAttemptFirst)
	return rows, err
}
