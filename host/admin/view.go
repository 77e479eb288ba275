package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/jobname"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations/service"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// view is the host as the caller in a context may use it: within its queues and jobs, and without the data that its
// roles hide. This file has the methods that read.
type view struct{ host Host }

// keep returns the wanted items in a new slice, because the host may share the old one.
func keep[T any](items []T, wanted func(T) bool) []T {
	kept := []T{}
	for _, item := range items {
		if wanted(item) {
			kept = append(kept, item)
		}
	}
	return kept
}

func (v view) Queues(ctx context.Context) ([]host.QueueStatus, error) {
	all, err := v.host.Queues(ctx)
	c, own := callerIn(ctx), v.ownHandlers(ctx)
	all = keep(all, func(q host.QueueStatus) bool { return c.Touches(q.Queue) })
	for i, q := range all {
		all[i] = c.withOwnPauses(q, own)
	}
	return all, err
}

func (v view) Handlers(ctx context.Context) ([]plugindir.Status, error) {
	all, err := v.host.Handlers(ctx)
	own := v.ownHandlers(ctx)
	return keep(all, func(h plugindir.Status) bool { return own(h.Job) }), err
}

func (v view) Problems(ctx context.Context) ([]host.Problem, error) {
	all, err := v.host.Problems(ctx)
	return keep(all, callerIn(ctx).seesProblem), err
}

// seesProblem hides problems without a queue from limited callers, because their texts can be about any queue.
func (c caller) seesProblem(p host.Problem) bool { return c.seesCause(p.Cause) }

func (v view) Causes(ctx context.Context, queue string, f dead.Filter) ([]causes.Cause, error) {
	if c := callerIn(ctx); !c.Sees(queue, "") { // the error for an unknown queue names the others
		return nil, c.Outside(fmt.Sprintf("queue %.100q", queue))
	}
	all, err := service.DeadFiltererOf(v.host).CausesOf(ctx, queue, f)
	return keep(all, callerIn(ctx).seesCause), err
}

func (v view) Batches(ctx context.Context) ([]host.Batch, error) {
	all, err := v.host.Batches(ctx)
	return callerIn(ctx).visibleBatches(all), err
}

// visibleBatches returns those of the caller's whole queues, and its own.
func (c caller) visibleBatches(all []host.Batch) []host.Batch {
	all = keep(all, func(b host.Batch) bool {
		return c.Covers(b.Queue, "") || (b.Token == c.Name && c.Sees(b.Queue, b.Job))
	})
	for i, b := range all {
		if b.Error != "" && !c.Covers(b.Queue, "") { // it can name the broker
			all[i].Error = api.HiddenReasons
		}
	}
	return all
}

func (v view) Setup(ctx context.Context) host.Setup {
	c, s, own := callerIn(ctx), v.host.Setup(), v.ownHandlers(ctx)
	s.Queues = keep(s.Queues, func(q host.QueueSetup) bool { return c.Touches(q.Queue) })
	s.Handlers = keep(s.Handlers, func(h host.HandlerSetup) bool { return own(h.Job) })
	return s
}

func (v view) Overview(ctx context.Context) host.Overview {
	c, o := callerIn(ctx), v.host.Overview(ctx)
	if !c.Limited() {
		return o
	}
	own := v.ownHandlers(ctx)
	o.Unready = api.WithoutReasons(o.Unready)
	o.Hosts = slices.Clone(o.Hosts)
	for i, h := range o.Hosts {
		o.Hosts[i].Unready, o.Hosts[i].Differs = api.WithoutReasons(h.Unready), []string{} // differences name handlers and keys
	}
	o.Queues = keep(o.Queues, func(q host.QueueOverview) bool { return c.Touches(q.Queue) })
	for i, q := range o.Queues {
		o.Queues[i].QueueStatus = c.withOwnPauses(q.QueueStatus, own)
		o.Queues[i].Jobs = keep(q.Jobs, func(j metrics.Totals) bool { return c.Covers(q.Queue, j.Job) })
	}
	o.Handlers = keep(o.Handlers, func(h host.HandlerOverview) bool { return own(h.Job) })
	for i, h := range o.Handlers {
		o.Handlers[i] = host.HandlerOverview{Status: h.Status, CanaryPercent: h.CanaryPercent} // its last error may come from another queue
	}
	o.Serving = keep(o.Serving, func(m host.ModuleOverview) bool { return own(m.Job) })
	o.Batches = c.visibleBatches(o.Batches)
	o.Problems = problems.ByUrgency(keep(o.Problems, c.seesProblem))
	o.ProblemCount = len(o.Problems)
	return o
}

// eachPlace calls f for each of the caller's places within a filter's queue and job, which may be "". Filtering one
// answer instead would not work: a busy queue of others could fill its limit.
// The job that f gets can be a pattern with a prefix. f must then drop the jobs that the caller does not cover.
func (c caller) eachPlace(queue, job string, f func(queue, job string) error) error {
	if !c.Limited() {
		return f(queue, job)
	}
	if _, isPattern := jobname.Prefix(job); isPattern || !c.Sees(queue, job) {
		return c.Outside(fmt.Sprintf("%.200q", strings.Trim(queue+"/"+job, "/")))
	}
	for _, place := range c.Places {
		q, j, _ := strings.Cut(place, "/")
		if !api.PlaceHas(q, j, queue, job) {
			continue
		}
		if err := f(q, cmp.Or(job, j)); err != nil {
			return err
		}
	}
	return nil
}

// jobOrPrefix returns the fields Job and JobPrefix of a filter for a job that eachPlace has given.
func jobOrPrefix(pattern string) (job, prefix string) {
	if prefix, ok := jobname.Prefix(pattern); ok {
		return "", prefix
	}
	return pattern, ""
}

// lister lists runs or unfinished messages.
type lister[T any] func(context.Context, ledger.Filter) (host.Gathered[T], error)

// gather joins the lists of all the caller's places. jobOf returns the job of an item.
func gather[T any](ctx context.Context, f ledger.Filter, list lister[T], jobOf func(T) string, order func(a, b T) int) (
	all host.Gathered[T], err error) {
	c := callerIn(ctx)
	// Otherwise the runs of other customers could fill the limit. And a job's name may have belonged to another customer.
	if only := c.Scope.OnlyCustomer(); only != "" {
		if f.Customer != "" && f.Customer != only {
			return all, c.Outside(fmt.Sprintf("the customer %.100q", f.Customer))
		}
		f.Customer = only
	}
	if life := c.Lives.Of(f.Customer); !life.Began.IsZero() {
		f.Since, list = clock.Later(f.Since, life.Began), withinLife(life, list)
	}
	if !c.Limited() {
		return list(ctx, f)
	}
	err = c.eachPlace(f.Queue, f.Job, func(queue, job string) error {
		f.Queue = queue
		f.Job, f.JobPrefix = jobOrPrefix(job)
		part, err := list(ctx, f)
		if f.Job != job { // an older host ignores the prefix, and no host knows the caller's plans
			part.Items = keep(part.Items, func(item T) bool { return jobname.Matches(job, jobOf(item)) && c.Owns(jobOf(item)) })
		}
		all.Items = append(all.Items, part.Items...)
		all.Silent, all.Missing = union(all.Silent, part.Silent), union(all.Missing, part.Missing)
		return err
	})
	slices.SortStableFunc(all.Items, order)
	all.Items = all.Items[:min(len(all.Items), f.Limit)]
	return all, err
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// ofThisHost makes a lister from a method that asks no other host.
func ofThisHost[T any](list func(context.Context, ledger.Filter) ([]T, error)) lister[T] {
	return func(ctx context.Context, f ledger.Filter) (own host.Gathered[T], err error) {
		own.Items, err = list(ctx, f)
		return own, err
	}
}

func (v view) Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	own, err := v.visibleRuns(ctx, f, ofThisHost(v.host.Runs))
	return own.Items, err
}

func (v view) AllRuns(ctx context.Context, f ledger.Filter) (host.Gathered[ledger.Row], error) {
	return v.visibleRuns(ctx, f, v.host.AllRuns)
}

func (v view) visibleRuns(ctx context.Context, f ledger.Filter, list lister[ledger.Row]) (host.Gathered[ledger.Row], error) {
	c := callerIn(ctx)
	if f.Deep && !c.Has(api.Details) {
		return host.Gathered[ledger.Row]{}, fmt.Errorf("%w: a search in payloads and logs needs the role inspect or operate, but token %s has only %s",
			api.ErrForbidden, c.Name, strings.Join(c.Roles.Names(), ", "))
	}
	all, err := gather(ctx, f, list, jobOfRun, newestFirst)
	all.Items = slices.Clone(all.Items)
	links := newLinkFilter(ctx, v.host, list)
	for i, row := range all.Items {
		all.Items[i] = c.visibleRun(row)
		if row.Links != nil && c.Limited() && c.Has(api.Read) {
			all.Items[i].Links = links.visible(ctx, row.Links)
		}
	}
	return all, err
}

func jobOfRun(r ledger.Row) string { return r.Job }

func newestFirst(a, b ledger.Row) int { return b.Finished.Compare(a.Finished) }

// visibleRun takes out what the caller's roles hide.
func (c caller) visibleRun(row ledger.Row) ledger.Row {
	if c.Limited() || !c.Has(api.Read) { // a limited caller gets links only through a linkFilter
		row.Links = nil
	}
	if c.Has(api.Details) {
		return row
	}
	row.Log = ""
	row.Message = nil
	row.Match = ""
	if !c.Has(api.Send) && len(row.Result) > 0 {
		row.Result = []byte(api.Redacted)
	}
	return row
}

func (v view) Waiting(ctx context.Context, f ledger.Filter) ([]worker.Waiting, error) {
	own, err := gather(ctx, f, ofThisHost(v.host.Waiting), jobOfWaiting, byNextRun)
	return withSummaries(own.Items), err
}

func (v view) AllWaiting(ctx context.Context, f ledger.Filter) (host.Gathered[worker.Waiting], error) {
	all, err := gather(ctx, f, v.host.AllWaiting, jobOfWaiting, byNextRun)
	all.Items = withSummaries(all.Items)
	return all, err
}

func withSummaries(all []worker.Waiting) []worker.Waiting {
	all = slices.Clone(all)
	for i := range all {
		all[i].Summary = causes.Summary(all[i].Error)
	}
	return all
}

func jobOfWaiting(w worker.Waiting) string { return w.Job }

func byNextRun(a, b worker.Waiting) int {
	switch aRuns, bRuns := a.Why == worker.WhyRunning, b.Why == worker.WhyRunning; {
	case aRuns == bRuns:
		return a.Until.Compare(b.Until)
	case aRuns:
		return -1
	}
	return 1
}

func (v view) History(ctx context.Context, f ledger.HistoryFilter) (host.History, error) {
	c := callerIn(ctx)
	if !c.Limited() {
		return v.host.History(ctx, f)
	}
	own := v.ownHandlers(ctx)
	all := host.History{Versions: []ledger.Version{}}
	err := c.eachPlace(f.Queue, f.Job, func(queue, job string) error {
		part, err := v.historyOf(ctx, f, queue, job)
		all.Items = append(all.Items, part.Items...)
		all.Silent, all.Missing = union(all.Silent, part.Silent), union(all.Missing, part.Missing)
		all.Versions = append(all.Versions, keep(part.Versions, func(v ledger.Version) bool {
			return own(v.Job) && !slices.Contains(all.Versions, v)
		})...)
		return err
	})
	all.Items = sumPeriods(all.Items)
	return all, err
}

// historyOf returns the history of a place that eachPlace has given.
func (v view) historyOf(ctx context.Context, f ledger.HistoryFilter, queue, job string) (host.History, error) {
	f.Queue = queue
	if f.Job, f.JobPrefix = jobOrPrefix(job); f.Job == job {
		return v.host.History(ctx, f)
	}
	byJob := f.ByJob
	f.ByJob = true // a sum would include jobs that the caller does not cover
	all, err := v.host.History(ctx, f)
	all.Items = keep(all.Items, func(p ledger.Period) bool { return jobname.Matches(job, p.Job) && callerIn(ctx).Owns(p.Job) })
	if !byJob {
		for i := range all.Items {
			all.Items[i].Job = ""
		}
	}
	return all, err
}

// sumPeriods adds up periods with the same time, queue and job. The largest of their percentiles bounds that of the sum.
func sumPeriods(periods []ledger.Period) []ledger.Period {
	order := func(a, b ledger.Period) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Job, b.Job))
	}
	slices.SortFunc(periods, order)
	sums := []ledger.Period{}
	for _, p := range periods {
		if len(sums) == 0 || order(sums[len(sums)-1], p) != 0 {
			sums = append(sums, ledger.Period{Time: p.Time, Queue: p.Queue, Job: p.Job})
			sums[len(sums)-1].Outcomes = map[string]int{}
		}
		sum := &sums[len(sums)-1]
		for outcome, n := range p.Outcomes {
			sum.Outcomes[outcome] += n
		}
		sum.Dead += p.Dead
		sum.MedianMS = max(sum.MedianMS, p.MedianMS)
		sum.P95MS = max(sum.P95MS, p.P95MS)
	}
	return sums
}

func (v view) Calls(ctx context.Context, f ledger.Filter) (all host.Gathered[records.Transcript], err error) {
	if err := callerIn(ctx).Allow(f.Queue, f.Job); err != nil {
		return all, err
	}
	if err := v.allowMessage(ctx, f.Queue, f.Job, f.ID); err != nil {
		return all, err
	}
	return v.host.Calls(ctx, f)
}

// visibleLetters returns what the caller may see of the dead letters of a queue.
func (c caller) visibleLetters(queue string, letters []drivers.DeadLetter) []drivers.DeadLetter {
	letters = keep(letters, func(l drivers.DeadLetter) bool { return c.seesLetter(queue, l) })
	if c.Has(api.Details) {
		return letters
	}
	for i := range letters {
		l := &letters[i]
		l.Payload = []byte(api.Redacted)
		l.Headers = nil
		l.Errors = slices.Clone(l.Errors)
		for k := range l.Errors {
			l.Errors[k].Log = ""
		}
	}
	return letters
}

// withOwnPauses returns a queue without the pauses of other jobs. A handler's own pause shows in every queue.
func (c caller) withOwnPauses(q host.QueueStatus, ownHandler func(job string) bool) host.QueueStatus {
	q.Pauses = slices.DeleteFunc(slices.Clone(q.Pauses), func(p worker.Pause) bool {
		return p.Job != "" && (!c.Covers(q.Queue, p.Job) || (p.ByHandler && !ownHandler(p.Job)))
	})
	return q
}

func (v view) ownHandlers(ctx context.Context) func(job string) bool {
	return callerIn(ctx).OwnHandlers(v.host)
}
