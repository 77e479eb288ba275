package history

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// allowedTexts is pghistory.Options.Texts. It limits the handlers of plans, also after their removal.
func (h *History) allowedTexts(r *ledger.Row) (maximum int64, limited bool) {
	if r.Customer == "" || h.site.Owners == nil {
		return 0, false
	}
	owner := h.site.Owners(r.Job)
	if !owner.Exists() {
		return 0, false
	}
	return config.HistoryOf(h.site.Config().Plans[owner.Plan]), true
}

// textless says so if an answer may lack something because runs have lost their texts. A search may have missed such runs; since and
// incomplete are from questionOf. Any other answer lacks only the texts of its own runs. stored has the runs that only the database has.
func (h *History) textless(ctx context.Context, f ledger.Filter, since time.Time, incomplete bool, stored []ledger.Row) []string {
	var customers []string
	before := f.Before
	switch {
	case f.Tree != "": // a tree shows no texts
		return nil
	case incomplete && (f.Logged || (f.Deep && f.Text != "")):
		customer := f.Customer
		if customer == "" && f.Job != "" && h.site.Host != nil && h.site.Owners != nil {
			if customer = h.site.Owners(f.Job).Customer; customer == "" {
				return nil
			}
		}
		if customer != "" {
			customers = []string{customer}
		}
	default:
		shownFrom := since
		for _, r := range stored { // the newest comes first
			if r.Customer != "" && !r.Finished.Before(shownFrom) && r.Log == "" && len(r.Result) == 0 && (r.Message == nil || len(r.Message.Payload) == 0) {
				if customers = append(customers, r.Customer); len(customers) == 1 {
					before = r.Finished
				}
				since = r.Finished
			}
		}
		if customers == nil {
			return nil
		}
		customers = slices.Compact(slices.Sorted(slices.Values(customers)))
	}
	from, until, err := h.store.Textless(ctx, customers, since, before)
	switch {
	case err != nil:
		return []string{h.storeFailed(err)}
	case from.IsZero():
		return nil
	}
	return []string{sentence(withoutTexts, "", from, until)}
}
