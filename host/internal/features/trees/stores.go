package trees

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

var older = feature.Older{Says: "goes on with cancelled trees", Lacks: feature.Lacks(func(e entry) bool { return !e.Trees }),
	InUse: func(_ context.Context, s *feature.Site) bool {
		return slices.ContainsFunc(feature.Of[Trees](s.Parts).cancelled.lists, func(l *sharedlist.List[list]) bool {
			all := l.Now().Trees
			return len(all) > 0 && time.Since(all[len(all)-1].time()) < minLife
		})
	}}

var stores = []feature.Store{{
	Name: listKind.Name, Manual: "operating/trees.md", Bucket: membership.Bucket, Keys: []string{listKind.Key},
	Bound:  "504 KiB, or about 9,000",
	Full:   "drops the oldest trees that have ended without dead letters, then any over 30 days old, or else refuses",
	Remedy: "drop the dead letters of cancelled trees, cancel messages one by one, or pause their job", Answered: true,
	Erasure: feature.Erasing{Says: "nothing; it has only the ids of trees, and the limits of tokens"},
	Restore: feature.Restoring{Says: "hosts write back the later changes"},
	Import:  feature.Importing{Says: "join the cluster's", Join: feature.Joining(listKind)},
	NewKey:  feature.Unencrypted, Older: older,
}}
