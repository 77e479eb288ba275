package resultstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// The log is a sequence of numbered pages without gaps. A host takes the next number by creating that page. The key head
// then gets the following number, as a hint where to go on. Pages expire or are dropped from the beginning, and the key
// tail is the same hint for that end. Both are in the bucket, so they are still right when the broker is restored from a backup.

const (
	pageEntries = 512
	listedSize  = len(key{}) + 4
	// pageEvery is the least time between two pages of a host, and how often a host with waiting requests looks for pages.
	pageEvery = 100 * time.Millisecond
)

var headKey, tailKey = []byte("head"), []byte("tail")

func pageKey(n uint64) []byte { return strconv.AppendUint([]byte("page-"), n, 10) }

// listed is an entry in the log. Its checksum shows whether the entry was written again.
type listed struct {
	key key
	sum uint32
	// These are zero unless the entry has a holder.
	holder  holder
	size    uint32 // of its value
	expires uint32 // in Unix seconds
}

// On a page, an entry with a holder is followed by a note of the same length: heldMark, the holder, the size, and when it expires.
// Older hosts take the note for an entry that is gone.
const heldMark = "holder"

func (e listed) appendTo(page []byte) []byte {
	page = binary.BigEndian.AppendUint32(append(page, e.key[:]...), e.sum)
	if e.holder == 0 {
		return page
	}
	page = append(append(page, heldMark...), binary.BigEndian.AppendUint64(nil, uint64(e.holder))[8-holderSize:]...)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(page, e.size), e.expires)
}

func parsePage(page []byte) (entries []listed) {
	for ; len(page) >= listedSize; page = page[listedSize:] {
		note, isNote := bytes.CutPrefix(page, []byte(heldMark))
		if !isNote || len(entries) == 0 {
			entries = append(entries, listed{key: key(page[:len(key{})]), sum: binary.BigEndian.Uint32(page[len(key{}):])})
			continue
		}
		e := &entries[len(entries)-1]
		e.holder, e.size, e.expires = holderIn(note), binary.BigEndian.Uint32(note[holderSize:]), binary.BigEndian.Uint32(note[holderSize+4:])
	}
	return entries
}

// hint returns about the number of the next page for headKey, and of the first page for tailKey. It may be low.
func (b *shared) hint(ctx context.Context, key []byte) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	value, err := b.read(ctx, key)
	if value == nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("the key %s of bucket %s is damaged; delete it", key, BucketName)
	}
	return binary.BigEndian.Uint64(value), nil
}

func (b *shared) setHint(ctx context.Context, key []byte, page uint64) error {
	return b.bucket.Put(ctx, key, binary.BigEndian.AppendUint64(nil, page), 0)
}

// rewound reports whether the log has lost its end, although this host has seen the page before next.
func (b *shared) rewound(ctx context.Context, head, next uint64) (bool, error) {
	if head >= next {
		return false, nil
	}
	last, err := b.page(ctx, next-1)
	return last == nil && err == nil, err
}

// page returns nil if there is no such page.
func (b *shared) page(ctx context.Context, n uint64) (entries []listed, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	value, err := b.read(ctx, pageKey(n))
	return parsePage(value), err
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
		err := b.append(ctx, entries)
		if err != nil {
			b.listLater(entries)
		}
		if errors.Is(err, errNoPage) {
			more, err = true, b.makeRoom(ctx, 2*listedSize*len(entries)+entrySize)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// errNoPage says that a bucket with holders has no room for a page. Its entries must count before anything is dropped for it.
var errNoPage = errors.New("no room for a page")

// listLater puts older entries before the entries that wait for the log.
func (b *shared) listLater(entries []listed) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unlisted = append(entries, b.unlisted...)
}

func (b *shared) takeUnlisted(maximum int) (entries []listed, more bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(maximum, len(b.unlisted))
	entries = slices.Clone(b.unlisted[:n])
	b.unlisted = slices.Delete(b.unlisted, 0, n)
	return entries, len(b.unlisted) > 0
}

// append adds a page. The caller holds changing.
func (b *shared) append(ctx context.Context, entries []listed) error {
	var page []byte
	for _, e := range entries {
		page = e.appendTo(page)
	}
	if err := b.findEnd(ctx); err != nil {
		return err
	}
	for taken := true; taken; {
		err := b.withRoom(ctx, &entries, len(page), func() error {
			err := b.bucket.Create(ctx, pageKey(b.next), page, b.keep)
			if errors.Is(err, drivers.ErrQuota) && b.hasPlans() {
				return errNoPage
			}
			return err
		})
		if taken = errors.Is(err, drivers.ErrExists); err != nil && !taken {
			return err
		}
		b.next++
	}
	err := b.withRoom(ctx, &entries, 8, func() error { return b.setHint(ctx, headKey, b.next) })
	if err == nil {
		b.refusedTail = 0
	}
	return err
}

// findEnd sets next. After a restore, this host's own number would leave a gap, behind which no search finds the older pages.
func (b *shared) findEnd(ctx context.Context) error {
	head, err := b.hint(ctx, headKey)
	if err == nil && b.hasPlans() { // a page can be taken apart before the head counts it, which must not look like a restore
		var tail uint64
		tail, err = b.hint(ctx, tailKey)
		head = max(head, tail, b.refusedTail)
	}
	if err != nil {
		return err
	}
	rewound, err := b.rewound(ctx, head, b.next)
	if rewound {
		b.log.Warn("the store has lost its newest results, so the broker was probably restored or emptied; new results are kept")
		b.next, b.census = head, census{}
	}
	b.next = max(b.next, head)
	return err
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

// oldest returns the first page from the number from on, with its number. If there is none, it returns nil.
func (b *shared) oldest(ctx context.Context, from uint64) (entries []listed, number uint64, err error) {
	if entries, err = b.page(ctx, from); entries != nil || err != nil {
		return entries, from, err
	}
	end, err := b.hint(ctx, headKey)
	if from > end+1 { // the tail is from before a restore
		from = 0
	}
	// This binary search begins with small steps, because the page is usually near.
	for step := uint64(1); err == nil && from < end; step = min(2*step, end) {
		middle := from + min(step-1, (end-from)/2)
		var found []listed
		if found, err = b.page(ctx, middle); found != nil {
			entries, end = found, middle
		} else {
			from = middle + 1
		}
	}
	if entries == nil && err == nil { // the head may not count its last page yet
		entries, err = b.page(ctx, end)
	}
	return entries, end, err
}
