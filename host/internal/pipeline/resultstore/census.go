package resultstore

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

const (
	// stepPages is the most pages that are read at once.
	stepPages = 256
	// countEvery is how often a host with plans looks whether the bucket is half full, and then reads the new pages.
	countEvery = 10 * time.Second
)

// census adds up what the holders have on the pages of the log, for all hosts. It reads each page once.
type census struct {
	shares []share // in the order of their pages
	next   uint64  // the first page that was not read
	held   map[holder]int64
}

// share is what a holder has on one page.
type share struct {
	page   uint64
	holder holder
	bytes  int64
}

func (e listed) weight() int64 { return int64(e.size) + entrySize }

func (c *census) add(page uint64, entries []listed) {
	if c.held == nil {
		c.held = map[holder]int64{}
	}
	own := map[holder]int64{}
	for _, e := range entries {
		own[e.holder] += e.weight()
	}
	for h, bytes := range own {
		c.shares = append(c.shares, share{page, h, bytes})
		c.held[h] += bytes
	}
}

// forget forgets the pages before first.
func (c *census) forget(first uint64) {
	for ; len(c.shares) > 0 && c.shares[0].page < first; c.shares = c.shares[1:] {
		s := c.shares[0]
		if c.held[s.holder] -= s.bytes; c.held[s.holder] == 0 {
			delete(c.held, s.holder)
		}
	}
	c.next = max(c.next, first)
}

// count reads some new pages. It returns the number of the first page, and whether more are to be read. The caller holds changing.
func (b *shared) count(ctx context.Context) (first uint64, more bool, err error) {
	if err := b.findEnd(ctx); err != nil {
		return 0, false, err
	}
	tail, err := b.hint(ctx, tailKey)
	if err == nil {
		_, first, err = b.oldest(ctx, tail)
	}
	if err != nil {
		return 0, false, err
	}
	c := &b.census
	c.forget(first)
	pages, err := b.pages(ctx, c.next, stepPages)
	for _, entries := range pages {
		c.add(c.next, entries)
		c.next++
	}
	return first, c.next < b.next, err
}

// pages returns the entries of at most n pages from a number on. A page that is gone has none.
func (b *shared) pages(ctx context.Context, from, n uint64) (pages [][]listed, err error) {
	var keys [][]byte
	for page := from; page < min(from+n, b.next); page++ {
		keys = append(keys, pageKey(page))
	}
	if keys == nil {
		return nil, nil
	}
	values, err := b.readMany(ctx, keys)
	if err != nil {
		return nil, err
	}
	for _, value := range values {
		pages = append(pages, parsePage(value))
	}
	return pages, nil
}

// holdings returns the number of the first page, and what each holder has in the log and among this host's unlisted entries.
func (b *shared) holdings(ctx context.Context) (first uint64, held map[holder]int64, err error) {
	for more := true; more; {
		if first, more, err = b.count(ctx); err != nil {
			return 0, nil, err
		}
	}
	held = map[holder]int64{}
	maps.Copy(held, b.census.held)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.unlisted {
		held[e.holder] += e.weight()
	}
	return first, held, nil
}

// size returns how full the bucket is. The broker may have lowered its bound.
func (b *shared) size(ctx context.Context) (size drivers.BucketSize, err error) {
	if sizer, ok := b.existing.(drivers.Sizer); ok {
		size, err = sizer.Size(ctx)
	}
	if errors.Is(err, drivers.ErrUnsupported) || errors.Is(err, drivers.ErrNotFound) {
		err = nil
	}
	size.MaxBytes = cmp.Or(size.MaxBytes, b.max)
	return size, err
}

// countAhead keeps the census of a filling bucket nearly complete, so that no write waits for all pages, and keeps its
// spare part free. It returns when ctx ends.
func (b *shared) countAhead(ctx context.Context) {
	for clock.Sleep(ctx, countEvery) {
		for more := b.hasPlans(); more; {
			var err error
			if more, err = b.countStep(ctx); err != nil {
				b.log.Debug("could not add up the results of customers", logkey.Error, err)
				break
			}
		}
		if b.hasPlans() {
			b.keepSpare()
		}
	}
}

func (b *shared) countStep(ctx context.Context) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	size, err := b.size(ctx)
	if err != nil || 2*max(size.Bytes, int64(size.Keys)*entrySize) < size.MaxBytes {
		return false, err
	}
	b.changing <- struct{}{}
	defer func() { <-b.changing }()
	_, more, err = b.count(ctx)
	return more, err
}
