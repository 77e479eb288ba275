package history

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// namedCustomers is how many customers get a sentence of their own.
const namedCustomers = 5

// onlyCounted says how many runs that could belong into an answer the history has only counted. since is from questionOf, and rows
// is the answer. The sentences name customers, so they are only about the runs that the request's caller may see.
func (h *History) onlyCounted(ctx context.Context, f ledger.Filter, since time.Time, rows []ledger.Row) []string {
	if len(h.site.Config().Plans) == 0 {
		return nil
	}
	caller := api.CallerIn(ctx)
	f.Since, f.Customer = since, cmp.Or(caller.Scope.OnlyCustomer(), f.Customer)
	all, err := h.store.Counted(ctx, f)
	if err != nil {
		return []string{h.storeFailed(err)}
	}
	var involved map[string]bool // the customers of one message or tree; nil for any other answer
	if (f.ID != "" || f.Tree != "") && len(rows) > 0 {
		involved = map[string]bool{}
		for i := range rows {
			involved[pghistory.Text(rows[i].Customer)] = true
		}
	}
	sums := map[string]*pghistory.Counted{}
	for _, c := range all {
		if !caller.Covers(c.Queue, c.Job) || (involved != nil && !involved[c.Customer]) {
			continue
		}
		if sums[c.Customer] == nil {
			sums[c.Customer] = &pghistory.Counted{Customer: c.Customer}
		}
		sums[c.Customer].Add(c)
	}
	return countedSentences(slices.SortedFunc(maps.Values(sums), func(a, b *pghistory.Counted) int {
		return cmp.Or(cmp.Compare(b.Runs, a.Runs), cmp.Compare(a.Customer, b.Customer))
	}))
}

func countedSentences(largestFirst []*pghistory.Counted) (all []string) {
	var rest pghistory.Counted
	for i, c := range largestFirst {
		if i < namedCustomers {
			all = append(all, sentence(overShare, fmt.Sprintf("%s of the customer %q", counted(c.Runs, "run"), c.Customer), c.First, c.Last))
		} else {
			rest.Add(*c)
		}
	}
	if rest.Runs > 0 {
		whose := counted(int64(len(largestFirst)-namedCustomers), "more customer")
		all = append(all, sentence(overShare, counted(rest.Runs, "run")+" of "+whose, rest.First, rest.Last))
	}
	return all
}

func counted(n int64, word string) string {
	if n != 1 {
		word += "s"
	}
	return fmt.Sprintf("%d %s", n, word)
}
