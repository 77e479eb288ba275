package peers

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// History is how runs ended over time, oldest first. Periods without runs are left out.
type History struct {
	ask.Gathered[ledger.Period]
	Versions []ledger.Version `json:"versions"` // modules that began to serve in this time
}

// OwnHistory is the history of one host, with the versions of all times.
type OwnHistory struct {
	History
	Ledger string `json:"ledger,omitempty"` // its ledger.About.ID
}

// MorePeriods returns the periods of the ledgers that have not answered. asked are the processes that were asked.
type MorePeriods func(answered, asked []string) (periods []ledger.Period, missing []string)

// History adds up the histories of all hosts.
func (l Lookup) History(ctx context.Context, f ledger.HistoryFilter, more MorePeriods) (History, error) {
	others, asked, err := ask.GatherFrom[OwnHistory](ctx, l.Peers, ask.Question{History: &f})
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
	var answered []string
	for _, one := range append(others.Items, own) {
		answered = append(answered, one.Ledger)
		for _, p := range one.Items {
			sums.Add(p)
		}
		versions = append(versions, one.Versions...)
	}
	periods, missing := more(answered, asked)
	for _, p := range periods {
		sums.Add(p)
	}
	periods = sums.List()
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
	return History{ask.Gathered[ledger.Period]{Items: periods, Silent: others.Silent, Missing: missing}, versions}, nil
}

// OwnHistory reads this host's ledger.
func (l Lookup) OwnHistory(ctx context.Context, f ledger.HistoryFilter) (own OwnHistory, err error) {
	about, err := l.Ledger.Describe(ctx)
	if err != nil {
		return own, err
	}
	own.Ledger = about.ID
	if own.Items, err = l.Ledger.History(ctx, f); err != nil {
		return own, err
	}
	own.Versions, err = l.Ledger.Versions(ctx, f.Job)
	return own, err
}
