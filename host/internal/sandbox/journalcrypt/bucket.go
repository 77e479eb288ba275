package journalcrypt

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Bucket is the bucket of the journals, with what journal.New has no parameter for.
type Bucket struct {
	cas.ReadBucket
	// Old are the keys that only read.
	Old Keys
	// Refused is fill.Gauge.Refused.
	Refused func(n int)
}

func (b *Bucket) count(err error) error {
	if errors.Is(err, drivers.ErrQuota) || errors.Is(err, drivers.ErrFull) {
		b.Refused(1)
	}
	return err
}

// Put implements drivers.Bucket.
func (b *Bucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.count(b.ReadBucket.Put(ctx, key, value, ttl))
}

// Create implements drivers.Bucket.
func (b *Bucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.count(b.ReadBucket.Create(ctx, key, value, ttl))
}

// Expire sets how long a part is kept from now on. The error is drivers.ErrNotFound if it is gone.
//
// Rekey may be at work on the part. Expire must not bring back the part that Rekey has replaced, so it compares and swaps. Rekey
// must not bring back the ttl that Expire has replaced, so Expire changes the part's bytes by encrypting it again.
func (r *Row) Expire(ctx context.Context, b drivers.Bucket, n int, ttl time.Duration) error {
	key := r.Key(n)
	return cas.Retry(cas.Jitter(ctx), func() error {
		old, err := b.Get(ctx, key)
		if err != nil {
			return err
		}
		swapper, ok := b.(cas.Bucket)
		oneKey := len(r.keys) == 1 && len(old) >= headSize && [4]byte(old[2:]) == r.own.hash // Rekey refuses to leave that key
		if oneKey || !ok {
			return b.Put(ctx, key, old, ttl)
		}
		part := old
		if p, err := r.Open(n, old); err == nil { // a part that this host cannot read must be kept too
			part = r.seal(n, p)
		}
		return cas.Swap(ctx, swapper, key, old, part, ttl)
	})
}
