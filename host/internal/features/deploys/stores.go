package deploys

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

var writtenBack = feature.Restoring{
	Says: "hosts that have kept their disks [write back](shipping.md#a-restored-or-emptied-store) the later changes"}

var stores = []feature.Store{{
	Name: "versions", Manual: "shipping/deploys.md", Bucket: catalog.BucketName, Files: []string{"versions"},
	Bound:  "20 of each job; up to 1,000 for durable messages",
	Full:   "drops the oldest that no sleeping message needs, or else refuses the deploy",
	Remedy: "remove jobs that are not needed, deploy durable handlers less often, or lower their durable.keep", Answered: true,
	Erasure: feature.Erasing{Says: "the customer's handlers are removed, with their secrets"},
	Restore: writtenBack,
	Import: feature.Importing{Says: "move, unless the cluster has the job", Join: func(ctx context.Context, m feature.Move) error {
		return catalog.Join(ctx, m.From(catalog.BucketName), m.To(catalog.BucketName))
	}},
	NewKey: feature.Rekeying{Says: "rewritten, with the secrets", Rewrite: rekey},
	Older: feature.Older{Says: "cannot give a secret to a canary alone",
		Lacks: feature.Lacks(func(p shipping.Peer) bool { return p.Proof != "" && !p.Answers }),
		InUse: func(_ context.Context, s *feature.Site) bool {
			return feature.Of[shipping.Shipper](s.Parts).HasCanarySecrets()
		}},
}, {
	Name: "modules", Manual: "shipping/deploys.md", Bucket: modules.BucketName,
	Bound: "`[store] handlers_max`", Full: "refuses deploys",
	Remedy: "remove jobs that are not needed, raise [store] handlers_max, or give the broker more room", Answered: true,
	Erasure: feature.Erasing{Says: "go with their versions"},
	Restore: writtenBack, Import: feature.Importing{Says: "move"}, NewKey: feature.Unencrypted, Older: feature.KnownToAll,
}, {
	Name: "images", Manual: "shipping/many-handlers.md", Files: []string{"images"},
	Bound: "`[images] max` and `keep`; the disk's room", Full: "drops the least recently used, whose handler starts again", Cache: true,
	Erasure: feature.Erasing{Says: "go with their handlers"},
	Restore: feature.NotAtBroker, Import: feature.StaysOnDisk,
	NewKey: feature.Rekeying{Says: "the handlers start again"}, Older: feature.OwnDisk,
}, {
	Name: "stored values", Manual: "handlers/stored-values.md", Elsewhere: "a bucket for each handler",
	Bound: "a handler's `kv`", Full: "the handler's write fails",
	Erasure: feature.Erasing{Says: "deleted for the customer's handlers; those of your own handlers stay", Shared: eraseValues},
	Restore: feature.AsInBackup, Import: feature.Moves, NewKey: feature.Unencrypted, Older: feature.KnownToAll,
}}

// rekey also works if this host takes no deploys, because other hosts may.
func rekey(ctx context.Context, s *feature.Site, broker string, done *feature.Rekeyed) error {
	found, err := shipping.Rekey(ctx, s.Existing(broker, catalog.BucketName), seal.KeysOf(s.Config()))
	done.Jobs += found.OldRecords
	done.Secrets += found.OldSecrets
	done.Unreadable += found.Foreign + found.Newer
	return err
}

// JobsOf returns the jobs of a customer that a token with a limit may remove, with the removed ones.
func JobsOf(s *feature.Site, customer string, limit api.Caller) []shipping.OwnedJob {
	return slices.DeleteFunc(feature.Of[shipping.Shipper](s.Parts).Owners.All(), func(j shipping.OwnedJob) bool {
		return j.Customer != customer || !limit.Names(j.Job) || !limit.Scope.Covers(j.Owner)
	})
}

func eraseValues(ctx context.Context, s *feature.Site, e *feature.Erasure) (err error) {
	for _, j := range JobsOf(s, e.Customer, e.Limit) {
		if j.Removed || e.DryRun { // a handler that serves was deployed after the erasure
			err = errors.Join(err, eraseValuesOf(ctx, s, j, e))
		}
	}
	return err
}

// eraseValuesOf repeats what a removal does, because a host that was away may have stored values since.
func eraseValuesOf(ctx context.Context, s *feature.Site, j shipping.OwnedJob, e *feature.Erasure) (err error) {
	bucket := s.Existing(s.Config().Store.Broker, j.Bucket())
	if e.DryRun {
		var size drivers.BucketSize
		size, err = bucket.Size(ctx)
		e.Found.Values += size.Keys
	} else {
		err = bucket.Clear(ctx)
	}
	if err != nil && !errors.Is(err, drivers.ErrNotFound) { // a handler that has stored nothing has no bucket
		return fmt.Errorf("the values of %s: %w", j.Job, err)
	}
	return nil
}
