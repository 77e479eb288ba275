package drafts

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
)

// maxWritten is how many bytes of keys and values a draft can write, unless its handler has a lower bound.
const maxWritten = 16 << 20

// overlay shows a draft the handler's stored values with the draft's own changes, which stay in memory. The quota counts only
// those. A run makes one call at a time.
type overlay struct {
	stored  drivers.Bucket
	quota   config.KV
	written map[string]*written
	keys    int
	bytes   int64
}

// written is a value of the draft. It is nil if the draft has deleted the key.
type written struct {
	value []byte
	until time.Time // zero for ever
}

// Get implements drivers.Bucket.
func (o *overlay) Get(ctx context.Context, key []byte) ([]byte, error) {
	switch w, changed := o.written[string(key)]; {
	case !changed:
		return o.stored.Get(ctx, key)
	case w == nil || !w.until.IsZero() && time.Now().After(w.until):
		return nil, drivers.ErrNotFound
	default:
		return bytes.Clone(w.value), nil
	}
}

// Put implements drivers.Bucket.
func (o *overlay) Put(_ context.Context, key, value []byte, ttl time.Duration) error {
	w := &written{value: value}
	if ttl > 0 {
		w.until = time.Now().Add(ttl)
	}
	return o.set(key, w)
}

func (o *overlay) set(key []byte, w *written) error {
	keys, size := o.keys, o.bytes
	if old := o.written[string(key)]; old != nil {
		keys, size = keys-1, size-int64(len(key)+len(old.value))
	}
	if w != nil {
		keys, size = keys+1, size+int64(len(key)+len(w.value))
	}
	const overhead = 100 // bytes of memory for each key, also for a deleted one
	if keys > cmp.Or(o.quota.MaxKeys, keys) || size > cmp.Or(o.quota.MaxBytes, size) || size+overhead*int64(len(o.written)) > maxWritten {
		return drivers.ErrQuota
	}
	o.written[string(key)], o.keys, o.bytes = w, keys, size
	return nil
}

// Create implements drivers.Bucket.
func (o *overlay) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if _, err := o.Get(ctx, key); !errors.Is(err, drivers.ErrNotFound) {
		return cmp.Or(err, drivers.ErrExists)
	}
	return o.Put(ctx, key, value, ttl)
}

// Delete implements drivers.Bucket.
func (o *overlay) Delete(ctx context.Context, key []byte) error {
	if _, err := o.Get(ctx, key); err != nil {
		return err
	}
	return o.set(key, nil)
}
