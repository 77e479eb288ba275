package cohorts

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

var older = feature.Older{Says: "does not count the members of cohorts",
	Lacks: feature.Lacks(func(e entry) bool { return e.Format < cohort.Format }),
	InUse: func(ctx context.Context, s *feature.Site) bool {
		for _, store := range feature.Of[Cohorts](s.Parts).stores {
			if store.HasOpen(ctx) {
				return true
			}
		}
		return false
	}}

var stores = []feature.Store{{
	Name: "cohorts", Manual: "sending/cohorts.md", Bucket: cohort.BucketName,
	Bound: "the broker's room; 7 days after the timeout", Full: "hosts hold the members that have ended",
	Remedy: "give the broker more room, or use `guesthand cohorts delete`",
	Erasure: feature.Erasing{Says: "lose the customer's results and errors; one whose closing message is the customer's ends without it",
		Shared: erase},
	Restore: feature.Restoring{Says: "go on from the backup, and later ones are gone"},
	Import: feature.Importing{Says: "join the cluster's", Join: func(ctx context.Context, m feature.Move) error {
		return cohort.JoinIndex(ctx, m.From(cohort.BucketName), m.To(cohort.BucketName))
	}},
	NewKey: feature.Unencrypted, Older: older,
}}

func erase(ctx context.Context, s *feature.Site, e *feature.Erasure) error {
	found, err := feature.Of[Cohorts](s.Parts).Erase(ctx, cohort.Erasure{Has: e.Has, Until: e.At, DryRun: e.DryRun, Covers: e.Limit.Covers})
	e.Found.Results += found.Results
	e.Found.Waiting += found.Closing
	if found.Unowned {
		e.Note("an older guesthand has stored results of cohorts without their customers; they stay until their cohorts are deleted")
	}
	return err
}
