package kept

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/logkey"
)

// The log is a sequence of numbered pages without gaps. A host takes the next number by creating that page. The key head
// then gets the following number, as a hint where to go on. Pages expire or are dropped from the beginning.

const (
	pageEntries = 512
	listedSize  = len(key{}) + 4
	// pageEvery is the least time between two pages of a host, and how often a host with waiting requests looks for pages.
	pageEvery = 100 * time.Millisecond
)

var headKey = []byte("head")

func pageKey(n uint64) []byte { return strconv.AppendUint([]byte("page-"), n, 10) }

// listed is an entry in the log. Its checksum shows whether the entry was written again.
type listed struct {
	key key
	sum uint32
}

// head returns about the number of the next page. It may be a little low.
func (b *shared) head(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	value, err := b.read(ctx, headKey)
	if value == nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("the key head of bucket %s is damaged; delete it", BucketName)
	}
	return binary.BigEndian.Uint64(value), nil
}

// page returns nil if there is no such page.
func (b *shared) page(ctx context.Context, n uint64) (entries []listed, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	value, err := b.read(ctx, pageKey(n))
	for ; len(value) >= listedSize; value = value[listedSize:] {
		entries = append(entries, listed{key(value[:len(key{})]), binary.BigEndian.Uint32(value[len(key{}):])})
	}
	return entries, err
}

// announce lists new entries in the log, until ctx ends.
func (b *shared) announce(ctx context.Context) {
	for {
		select {
		case <-b.written:
		case <-ctx.Done():
			return
		}
		if err := b.flush(); err != nil { // the next write tries again
			b.log.Debug("could not list new results in the store", logkey.Error, err)
		}
		if !clock.Sleep(ctx, pageEvery) {
			return
		}
	}
}

// flush lists the entries that this host has written so far.
func (b *shared) flush() error {
	ctx, cancel := context.WithTimeout(context.Background(), storeTime)
	defer cancel()
	b.changing <- struct{}{}
	defer func() { <-b.changing }()
	for more := true; more; {
		var entries []listed
		if entries, more = b.takeUnlisted(pageEntries); len(entries) == 0 {
			return nil
		}
		if err := b.append(ctx, entries); err != nil {
			b.mu.Lock()
			b.unlisted = append(entries, b.unlisted...)
			b.mu.Unlock()
			return err
		}
	}
	return nil
}

func (b *shared) takeUnlisted(most int) (entries []listed, more bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(most, len(b.unlisted))
	entries = slices.Clone(b.unlisted[:n])
	b.unlisted = slices.Delete(b.unlisted, 0, n)
	return entries, len(b.unlisted) > 0
}

// append adds a page. The caller holds changing.
func (b *shared) append(ctx context.Context, entries []listed) error {
	var page []byte
	for _, e := range entries {
		page = binary.BigEndian.AppendUint32(append(page, e.key[:]...), e.sum)
	}
	head, err := b.head(ctx)
	if err != nil {
		return err
	}
	if head == 0 { // the bucket is new, or was emptied
		b.next, b.first = 0, 0
	}
	b.next = max(b.next, head)
	for taken := true; taken; {
		err = b.withRoom(ctx, &entries, len(page), func() error { return b.bucket.Create(ctx, pageKey(b.next), page, b.keep) })
		if taken = errors.Is(err, drivers.ErrExists); err != nil && !taken {
			return err
		}
		b.next++
	}
	return b.withRoom(ctx, &entries, 8, func() error { return b.bucket.Put(ctx, headKey, binary.BigEndian.AppendUint64(nil, b.next), 0) })
}

// withRoom repeats a write to the log until it fits. If the entries that are being listed fill the bucket by themselves, it
// drops the older half of them.
func (b *shared) withRoom(ctx context.Context, listing *[]listed, bytes int, write func() error) error {
	for {
		err := write()
		if !errors.Is(err, drivers.ErrQuota) {
			return err
		}
		err = b.makeRoom(ctx, bytes+entrySize)
		if half := (len(*listing) + 1) / 2; errors.Is(err, drivers.ErrQuota) && half > 0 {
			_, err = b.drop(ctx, (*listing)[:half], nil)
			*listing = (*listing)[half:]
		}
		if err != nil {
			return err
		}
	}
}

// oldest returns the oldest entries of the log, and the key of their page. If the log is empty, it takes one that
// is not listed yet. It returns nil if there is none. The caller holds changing.
func (b *shared) oldest(ctx context.Context) (entries []listed, page []byte, err error) {
	entries, err = b.page(ctx, b.first)
	if entries == nil && err == nil {
		entries, err = b.findFirst(ctx)
	}
	if err != nil {
		return nil, nil, err
	}
	if entries == nil {
		if entries, _ = b.takeUnlisted(1); len(entries) == 0 {
			return nil, nil, nil
		}
		return entries, nil, nil
	}
	return entries, pageKey(b.first), nil
}

// findFirst sets first by a binary search, and returns that page.
func (b *shared) findFirst(ctx context.Context) (entries []listed, err error) {
	end, err := b.head(ctx)
	for end = max(end, b.next); err == nil && b.first < end; {
		middle := b.first + (end-b.first)/2
		var found []listed
		switch found, err = b.page(ctx, middle); {
		case found != nil:
			entries, end = found, middle
		case err == nil:
			b.first = middle + 1
		}
	}
	return entries, err
}
