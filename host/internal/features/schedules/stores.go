package schedules

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/schedule"
)

var stores = []feature.Store{{
	Name: "times of schedules", Manual: "sending/schedules.md", Bucket: schedule.Bucket,
	Bound: "one for each schedule of the configuration", Full: "nothing; it does not grow",
	Erasure: feature.Erasing{Says: "nothing; it has only times"},
	Restore: feature.Restoring{Says: "the times since the backup count as [missed](../sending/schedules.md#missed-times)"},
	Import:  feature.Importing{Says: "the times in between count as missed", Merge: schedule.Merge},
	NewKey:  feature.Unencrypted, Older: feature.KnownToAll,
}, {
	Name: "stored schedules", Manual: "sending/schedules.md", Bucket: Bucket,
	Bound: "50,000", Full: "refuses new ones",
	Erasure: feature.Erasing{Says: "deleted; their names stay among the last 256 changes", First: erase},
	Restore: feature.Restoring{Says: "running hosts write back the later changes"},
	Import:  feature.Moves, NewKey: feature.Unencrypted, Older: feature.Older{Says: "before 0.6.0, leaves them to the newer hosts"},
}}

func erase(ctx context.Context, s *feature.Site, e *feature.Erasure) (err error) {
	e.Schedules, err = feature.Of[Schedules](s.Parts).Erase(ctx, e)
	return err
}
