package status

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// refreshDead updates the indexes for overviews, which also show the errors.
func (h *Host) refreshDead(ctx context.Context) {
	queues, _ := h.brokerStates(ctx)
	if err := h.indexDead(ctx, queues, false); err != nil {
		h.Logger().Debug("could not read all dead letters for the overview", logkey.Error, err)
	}
}

// indexDead updates the indexes of these queues. Without exact, they may still count some letters that are gone.
func (h *Host) indexDead(ctx context.Context, queues []operations.QueueStatus, exact bool) (err error) {
	for _, q := range queues {
		if q.Error == "" && h.Worker.QueueInfo(q.Queue).Caps.BrowseDead {
			err = errors.Join(err, h.dead[q.Queue].Update(ctx, q.Dead, exact))
		}
	}
	return err
}

// ForgetCauses drops what this host has read of dead letters that may be a customer's.
func (h *Host) ForgetCauses(customer string) {
	h.Batches.ForgetTexts(func(job string) bool { // the letters of the operator's own jobs can be any customer's
		owner := h.shipping.Owners.Of(job)
		return !owner.Exists() || owner.Customer == customer || owner.Earlier == customer
	})
	for _, index := range h.dead {
		index.Forget()
	}
}

// ofCauses returns a problem for each cause of dead letters.
func ofCauses(list []causes.Cause) []problems.Problem {
	all := make([]problems.Problem, len(list))
	for i, c := range list {
		all[i] = problems.Problem{Kind: problems.DeadLetter, Severity: problems.Ticket, Cause: c}
	}
	return all
}

// ofIndex lists the causes of a queue's count dead letters. Letters whose causes are not known are one problem.
// browse says whether the broker can list them.
func ofIndex(queue string, count int, known dead.Known, browse bool) []problems.Problem {
	all := ofCauses(known.Causes)
	text := "the host is still reading these dead letters"
	switch {
	case !browse:
		text = "this broker shows dead letters only by receiving them, so the host does not read their causes by itself; to see them: " +
			hint.Command("guesthand dead list --by-cause", queue).String()
	case known.Err != nil:
		text = "cannot read the dead letters: " + known.Err.Error()
	case known.Letters >= count, known.Complete && known.Letters > 0:
		return all
	}
	rest := problems.New(problems.DeadLetter, queue, "", text, time.Time{})
	rest.Count = max(0, count-known.Letters)
	return append(all, rest)
}

// addBeginnings sets when the causes of dead letters began, and when the versions began to serve that ran then.
func addBeginnings(ctx context.Context, l *ledger.Ledger, list []problems.Problem) error {
	if !slices.ContainsFunc(list, func(p problems.Problem) bool { return p.Kind == problems.DeadLetter }) {
		return nil
	}
	origins, err := l.Origins(ctx)
	if err != nil {
		return err
	}
	versions := map[string][]ledger.Version{"": nil} // by job
	for i := range list {
		p := &list[i]
		dead.AddOrigin(&p.Cause, origins)
		if _, read := versions[p.Job]; !read {
			if versions[p.Job], err = l.Versions(ctx, p.Job); err != nil {
				return err
			}
		}
		for _, v := range versions[p.Job] {
			if v.Digest == p.Digest && !v.Loaded.After(p.First) {
				p.Loaded = v.Loaded
			}
		}
	}
	return nil
}
