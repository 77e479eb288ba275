package peers

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/peers/ask"
)

// History is how runs ended over time, oldest first. Periods without runs are left out.
type History struct {
	ask.Gathered[ledger.Period]
	Versions []ledger.Version `json:"versions"` // modules that began to serve in this time
}

// History adds up the histories of all hosts.
func (l Lookup) History(ctx context.Context, f ledger.HistoryFilter) (History, error) {
	others, err := ask.Gather[History](ctx, l.Peers, ask.Question{History: &f})
	if err != nil {
		return History{}, err
	}
	if l.Ledger == nil && len(others.Items) == 0 {
		return History{}, ErrNoLedger
	}
	own, err := l.OwnHistory(ctx, f)
	if err != nil {
		return History{}, err
	}
	sums := ledger.Periods{}
	versions := []ledger.Version{}
	for _, one := range append(others.Items, own) {
		for _, p := range one.Items {
			sums.Add(p)
		}
		versions = append(versions, one.Versions...)
	}
	periods := sums.List()
	for i := range periods {
		periods[i].Took = nil // only needed for adding
	}
	// A version is listed once, with the time of the first host that loaded it.
	slices.SortStableFunc(versions, func(a, b ledger.Version) int { return a.Loaded.Compare(b.Loaded) })
	serving := map[string]string{}
	versions = slices.DeleteFunc(versions, func(v ledger.Version) bool {
		known := serving[v.Job] == v.Digest
		serving[v.Job] = v.Digest
		return known || v.Loaded.Before(f.Since)
	})
	return History{ask.Gathered[ledger.Period]{Items: periods, Silent: others.Silent}, versions}, nil
}

// OwnHistory returns the history of this host, with the versions of all times.
func (l Lookup) OwnHistory(ctx context.Context, f ledger.HistoryFilter) (own History, err error) {
	if own.Items, err = l.Ledger.History(ctx, f); err != nil {
		return own, err
	}
	own.Versions, err = l.Ledger.Versions(ctx, f.Job)
	return own, err
}
