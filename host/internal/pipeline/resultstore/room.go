package resultstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/guesthand/guesthand/drivers"
)

// makeRoom drops the oldest entries, until it has freed about twice bytes. The caller holds changing.
func (b *shared) makeRoom(ctx context.Context, bytes int) error {
	var freed bool
	var err error
	if b.hasPlans() {
		freed, err = b.giveWay(ctx, func(drivers.BucketSize) int64 { return int64(2 * bytes) })
	} else if freed, err = b.shed(ctx, 2*bytes); errors.Is(err, drivers.ErrUnsupported) {
		freed, err = b.dropPages(ctx, 2*bytes)
	}
	if err == nil && !freed {
		return fmt.Errorf("bucket %s has no room for %d bytes, and no entry to drop: %w", BucketName, bytes, drivers.ErrQuota)
	}
	return err
}

// shed lets the broker drop the oldest keys, which are entries and their pages.
func (b *shared) shed(ctx context.Context, bytes int) (freed bool, err error) {
	shedder, ok := b.bucket.(drivers.Shedder)
	if !ok || b.cannotShed {
		return false, drivers.ErrUnsupported
	}
	head, err := b.read(ctx, headKey)
	if err != nil {
		return false, err
	}
	dropped, err := shedder.Shed(ctx, int64(bytes))
	if err != nil {
		b.cannotShed = errors.Is(err, drivers.ErrUnsupported)
		return false, err
	}
	if head != nil { // without it, the hosts would believe that the broker was restored
		if err = b.bucket.Create(ctx, headKey, head, 0); err == nil {
			dropped = max(0, dropped-1)
		} else if errors.Is(err, drivers.ErrExists) || errors.Is(err, drivers.ErrQuota) { // another host may have taken the room
			err = nil
		}
	}
	b.gauge.Dropped(dropped)
	return dropped > 0, err
}

// dropPages drops the first pages of the log with their entries.
func (b *shared) dropPages(ctx context.Context, bytes int) (bool, error) {
	tail, err := b.hint(ctx, tailKey)
	if err != nil {
		return false, err
	}
	freed := 0
	for freed < bytes {
		oldest, number, err := b.oldest(ctx, tail)
		if err != nil {
			return false, err
		}
		var page []byte
		if oldest != nil {
			page, tail = pageKey(number), number+1
		} else if oldest, _ = b.takeUnlisted(1); len(oldest) == 0 {
			break
		}
		dropped, err := b.drop(ctx, oldest, page)
		if err != nil {
			return false, err
		}
		freed += dropped + 1
	}
	if freed == 0 {
		return false, nil
	}
	if err := b.setHint(ctx, tailKey, tail); !errors.Is(err, drivers.ErrQuota) { // another host may have taken the room
		return true, err
	}
	return true, nil
}

// drop deletes listed entries and their page, which may be nil. It spares entries that were written again since.
func (b *shared) drop(ctx context.Context, entries []listed, page []byte) (bytes int, err error) {
	keys := make([][]byte, len(entries))
	for i, e := range entries {
		keys[i] = e.key.inBucket()
	}
	values, err := b.readMany(ctx, keys)
	if err != nil {
		return 0, err
	}
	var deletes []drivers.BucketWrite
	for i, e := range entries {
		if values[i] != nil && crc32.ChecksumIEEE(values[i]) == e.sum {
			deletes = append(deletes, drivers.BucketWrite{Key: keys[i], Delete: true})
			bytes += len(values[i]) + entrySize
		}
	}
	b.gauge.Dropped(len(deletes))
	if page != nil {
		deletes = append(deletes, drivers.BucketWrite{Key: page, Delete: true})
	}
	if len(deletes) == 0 {
		return 0, nil
	}
	return bytes, cmp.Or(b.write(ctx, deletes)...)
}
