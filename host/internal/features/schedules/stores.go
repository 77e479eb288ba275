package schedules

import (
	"context"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/restores"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// announced is what a host says of itself.
type announced struct {
	Format int `json:"schedules"`
}

var older = feature.Older{Says: "cannot read schedules with a start, an end, or capitals or colons in their names",
	Lacks: feature.Lacks(func(a announced) bool { return a.Format < laterFormat }),
	InUse: func(_ context.Context, s *feature.Site) bool {
		own := feature.Of[Schedules](s.Parts).store
		return own != nil && len(own.entries(func(e *entry) bool { return e.Format == laterFormat })) > 0
	}}

var stores = []feature.Store{{
	Name: "times of schedules", Manual: "sending/schedules.md", Bucket: schedule.Bucket,
	Bound: "one for each schedule of the configuration", Full: "nothing; it does not grow",
	Erasure: feature.Erasing{Says: "nothing; it has only times"},
	Restore: feature.Restoring{Says: "the times since the backup count as [missed](../sending/schedules.md#missed-times)"},
	Import:  feature.Importing{Says: "the times in between count as missed", Merge: schedule.Merge},
	NewKey:  feature.Unencrypted,
	Older: feature.Older{Says: "does not send a schedule of the configuration that has a start or an end", Lacks: older.Lacks,
		InUse: func(_ context.Context, s *feature.Site) bool {
			return slices.ContainsFunc(slices.Collect(maps.Values(s.Config().Schedules)), func(c schedule.Schedule) bool { return c.Times.Bounded() })
		}},
}, {
	Name: "stored schedules", Manual: "sending/schedules.md", Bucket: Bucket,
	Bound: "50,000", Full: "refuses new ones",
	Erasure: feature.Erasing{Says: "deleted; their names stay among the last changes", First: erase, Disk: eraseCopy},
	Restore: feature.Restoring{Says: "hosts write back the later changes", Repair: readAgain},
	Import:  feature.Moves, NewKey: feature.Unencrypted, Older: older,
}}

func erase(ctx context.Context, s *feature.Site, e *feature.Erasure) (err error) {
	e.Schedules, err = feature.Of[Schedules](s.Parts).Erase(ctx, e)
	return err
}

// eraseCopy takes the schedules that the erasures have removed from this host's disk too.
func eraseCopy(ctx context.Context, site *feature.Site, pending []*feature.Erasure) error {
	s := feature.Of[Schedules](site.Parts).store
	if s == nil || pending[0].DryRun {
		return nil
	}
	unlock, err := s.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if s.disk.file == "" {
		return nil
	}
	if _, err := s.refreshLocked(ctx); err != nil {
		return err
	}
	return s.keep(true)
}

// readAgain makes the host's copy write back what the store has lost.
func readAgain(ctx context.Context, site *feature.Site, _ restores.Gap) (err error) {
	if s := feature.Of[Schedules](site.Parts).store; s != nil {
		_, err = s.refresh(ctx)
	}
	return err
}
