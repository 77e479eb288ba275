package shipping

import (
	"context"
	"encoding/json"

	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Rekey rewrites what the bucket catalog.BucketName has under old keys: the records with their secrets, the counts, and the loose ends.
// The reports of hosts end with their hosts, and the pieces of modules have no key.
func Rekey(ctx context.Context, board cas.ReadBucket, keys seal.Keys) (catalog.Census, error) {
	found, err := catalog.Rekey(ctx, board, keys)
	if err != nil {
		return found, err
	}
	for _, job := range found.Jobs {
		if err := cas.Retry(cas.Jitter(ctx), func() error { return reseal(ctx, board, keys, countsKey(job)) }); err != nil {
			return found, err
		}
	}
	return found, (&modules.Store{Board: board, Keys: keys}).Rekey(ctx)
}

// reseal gives a value that never expires the seal of the first key.
func reseal(ctx context.Context, b cas.ReadBucket, keys seal.Keys, key string) error {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	old, err := cas.Read(ctx, b, []byte(key))
	var sealed seal.Sealed
	if err != nil || json.Unmarshal(old, &sealed) != nil { // no key helps with a missing or damaged value
		return err
	}
	sealed, changed := keys.Reseal(key, sealed)
	if !changed {
		return nil
	}
	return cas.SwapJSON(ctx, b, []byte(key), old, sealed, 0)
}

// Withheld reports whether the messages of a job must wait, because this host cannot authenticate the job's newest record.
func (s *Shipper) Withheld(job string) bool { return s.store != nil && s.store.catalog.Withheld(job) }

// LacksKey reports whether the store has records or secrets that this host cannot read.
func (s *Shipper) LacksKey() bool { return s.store != nil && s.store.catalog.LacksKey() }
