package admin

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// linkFilter takes out of links what a limited caller may not know. It remembers its lookups, because all runs of a message have
// the same parent.
type linkFilter struct {
	runs     lister[ledger.Row]
	messages map[ledger.Link]*ledger.Link
	features []func(all, own *ledger.Links)
}

func newLinkFilter(ctx context.Context, host Host, runs lister[ledger.Row]) *linkFilter {
	f := &linkFilter{runs: runs, messages: map[ledger.Link]*ledger.Link{}}
	for _, feature := range features.All {
		if feature.Links != nil {
			f.features = append(f.features, feature.Links(ctx, host, callerIn(ctx).Caller))
		}
	}
	return f
}

// visible returns the links within the caller's limit. A link that cannot be checked is left out.
func (f *linkFilter) visible(ctx context.Context, all *ledger.Links) *ledger.Links {
	c := callerIn(ctx)
	own := &ledger.Links{
		Parent: f.message(ctx, all.Parent), ResentFrom: f.message(ctx, all.ResentFrom), MergedInto: f.message(ctx, all.MergedInto),
		FollowUps: keep(all.FollowUps, func(l ledger.Link) bool { return c.Covers(l.Queue, l.Job) }),
		More:      all.More,
	}
	for _, show := range f.features {
		show(all, own)
	}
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
	f.messages[*l] = found
	return found
}
