package problems

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// OfCauses returns a problem for each cause of dead letters.
func OfCauses(list []causes.Cause) []Problem {
	all := make([]Problem, len(list))
	for i, c := range list {
		all[i] = Problem{Kind: DeadLetter, Cause: c}
	}
	return all
}

// OfIndex lists the causes of a queue's count dead letters. Letters whose causes are not known are one problem.
// browse says whether the broker can list them.
func OfIndex(queue string, count int, known dead.Known, browse bool) []Problem {
	all := OfCauses(known.Causes)
	text := "the host is still reading these dead letters"
	switch {
	case !browse:
		text = "this broker cannot list its dead letters by cause"
	case known.Err != nil:
		text = "cannot read the dead letters: " + known.Err.Error()
	case known.Letters >= count, known.Complete && known.Letters > 0:
		return all
	}
	rest := New(DeadLetter, queue, "", text, time.Time{})
	rest.Count = max(0, count-known.Letters)
	return append(all, rest)
}

// AddBeginnings sets when the causes of dead letters began, and when the versions began to serve that ran then.
func AddBeginnings(ctx context.Context, l *ledger.Ledger, problems []Problem) error {
	if !slices.ContainsFunc(problems, func(p Problem) bool { return p.Kind == DeadLetter }) {
		return nil
	}
	origins, err := l.Origins(ctx)
	if err != nil {
		return err
	}
	versions := map[string][]ledger.Version{"": nil} // by job
	for i := range problems {
		p := &problems[i]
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
