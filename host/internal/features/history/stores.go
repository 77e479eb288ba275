package history

import (
	"context"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

var stores = []feature.Store{{
	Name: "history", Manual: "operating/history.md", Elsewhere: "its own database",
	Bound:   "`[history] keep` and `max`; a plan's customer adds 16 MiB of texts an hour, and a share of `max` a day",
	Full:    "drops its oldest days; a customer's further runs lose their texts, or are only counted",
	Remedy:  "raise max or lower keep under [history]",
	Erasure: feature.Erasing{Says: "deleted", Copies: eraseCopies, Shared: eraseShared},
	Restore: feature.Restoring{Says: "hosts send again what their ledgers have"},
	Import:  feature.Importing{Says: "stays in the database"},
	NewKey:  feature.Unencrypted, Older: feature.Older{Says: "before 0.6.0, keeps its runs to itself; one that does not know the shares stores all its runs"},
}, {
	Name: "roster of ledgers", Manual: "operating/history.md", Bucket: membership.Bucket, Keys: []string{rosterKey},
	Bound: "128 KiB", Full: "its oldest entries become one",
	Erasure: feature.Erasing{Says: "nothing; it has only hosts and times"},
	Restore: feature.Restoring{Says: "running hosts write their entries again"},
	Import:  feature.Importing{Says: "nothing; a single host has none"},
	NewKey:  feature.Unencrypted, Older: feature.Older{Says: "before 0.6.0, is missing from it"},
}}

func eraseCopies(ctx context.Context, s *feature.Site, all []*feature.Erasure) (err error) {
	for i := 0; i < len(all) && err == nil; i++ {
		if e := all[i]; len(e.Workers) > 0 {
			_, err = feature.Of[History](s.Parts).Erase(ctx, pghistory.Erasure{Customer: e.Customer, Until: e.Until(), Covers: e.Limit.Covers,
				Workers: slices.Collect(maps.Keys(e.Workers))})
		}
	}
	return err
}

func eraseShared(ctx context.Context, s *feature.Site, e *feature.Erasure) (err error) {
	e.Found.History, err = feature.Of[History](s.Parts).Erase(ctx,
		pghistory.Erasure{Customer: e.Customer, Until: e.At, Covers: e.Limit.Covers, DryRun: e.DryRun, KeepShare: e.Own})
	if err != nil && e.DryRun { // that must not block the erasure of the rest
		e.Note("the history cannot be read now, so its runs are not counted")
		return nil
	}
	return err
}
