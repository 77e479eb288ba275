package admin

import (
	"context"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/ledger"
)

// linkFilter takes out of links what a limited caller may not know. It remembers its lookups, because all runs of a message have
// the same parent and cohort.
type linkFilter struct {
	host     Host
	runs     lister[ledger.Row]
	messages map[ledger.Link]*ledger.Link
	cohorts  map[string]string
}

// visible returns the links within the caller's limit. A link that cannot be checked is left out.
func (f *linkFilter) visible(ctx context.Context, all *ledger.Links) *ledger.Links {
	c := callerIn(ctx)
	own := &ledger.Links{
		Parent: f.message(ctx, all.Parent), ResentFrom: f.message(ctx, all.ResentFrom), MergedInto: f.message(ctx, all.MergedInto),
		Cohort: f.cohort(ctx, all.Cohort), Closes: f.cohort(ctx, all.Closes),
		FollowUps: keep(all.FollowUps, func(l ledger.Link) bool { return c.covers(l.Queue, l.Job) }),
		More:      all.More,
	}
	own.Opened = keep(all.Opened, func(id string) bool { return f.cohort(ctx, id) != "" })
	return own
}

// message returns a link with its queue and job if the caller's own search finds the message, and otherwise nil.
func (f *linkFilter) message(ctx context.Context, l *ledger.Link) *ledger.Link {
	if l == nil {
		return nil
	}
	if found, asked := f.messages[*l]; asked {
		return found
	}
	var found *ledger.Link
	runs, err := gather(ctx, ledger.Filter{ID: l.ID, Queue: l.Queue, Limit: 1, MaxResult: 1}, f.runs, jobOfRun, newestFirst)
	if err == nil && len(runs.Items) > 0 {
		found = &ledger.Link{Queue: runs.Items[0].Queue, Job: runs.Items[0].Job, ID: l.ID}
	}
	if f.messages == nil {
		f.messages = map[ledger.Link]*ledger.Link{}
	}
	f.messages[*l] = found
	return found
}

// cohort returns the id if the caller may see that cohort, and otherwise "".
func (f *linkFilter) cohort(ctx context.Context, id string) string {
	cohorts, ok := f.host.(host.CohortService)
	if id == "" || !ok {
		return ""
	}
	if found, asked := f.cohorts[id]; asked {
		return found
	}
	found := ""
	if c, err := cohorts.Cohort(ctx, id); err == nil && callerIn(ctx).allowCohort(c) == nil {
		found = id
	}
	if f.cohorts == nil {
		f.cohorts = map[string]string{}
	}
	f.cohorts[id] = found
	return found
}
