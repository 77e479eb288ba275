package deadquota

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// upgradeTime is how long the store may take to tell the time of the upgrade.
const upgradeTime = 5 * time.Second

// upgradeOf returns since when hosts bound the dead letters of customers. The first host that asks stores its own start, for all
// later ones. If the store loses the value, the time only becomes later, so that fewer letters are dropped.
func upgradeOf(ctx context.Context, b cas.ReadBucket, started time.Time) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, upgradeTime)
	defer cancel()
	var value struct {
		Since time.Time `json:"since"`
	}
	key := []byte(membership.DeadSharesKey)
	err := cas.Retry(cas.Jitter(ctx), func() error {
		old, err := cas.Read(ctx, b, key)
		if err != nil {
			return err
		}
		if json.Unmarshal(old, &value) == nil && !value.Since.IsZero() {
			return nil
		}
		value.Since = started // the value is missing or damaged
		return cas.SwapJSON(ctx, b, key, old, value, 0)
	})
	if err != nil {
		return time.Time{}, fmt.Errorf("key %s of bucket %s: %w", key, membership.Bucket, err)
	}
	return value.Since, nil
}
