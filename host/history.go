package host

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/ledger"
)

// History is how runs ended over time, oldest first. Periods without runs are left out.
type History struct {
	Gathered[ledger.Period]
	Versions []ledger.Version `json:"versions"` // modules that began to serve in this time
}

// History adds up the histories of all hosts.
func (h *Host) History(ctx context.Context, f ledger.HistoryFilter) (History, error) {
	others, err := gather[History](ctx, h.Operations, question{History: &f})
	if err != nil {
		return History{}, err
	}
	if h.ledger == nil && len(others.Items) == 0 {
		return History{}, ErrNoLedger
	}
	own, err := h.history(ctx, f)
	if err != nil {
		return History{}, err
	}
	sums, versions := ledger.Periods{}, []ledger.Version{}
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
	return History{Gathered[ledger.Period]{periods, others.Silent}, versions}, nil
}

// history returns the history of this host, with the versions of all times.
func (h *Host) history(ctx context.Context, f ledger.HistoryFilter) (own History, err error) {
	if own.Items, err = h.ledger.History(ctx, f); err != nil {
		return own, err
	}
	own.Versions, err = h.ledger.Versions(ctx, f.Job)
	return own, err
}
