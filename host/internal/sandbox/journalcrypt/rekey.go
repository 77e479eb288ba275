package journalcrypt

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Listable is a bucket of journals in which Rekey can work.
type Listable interface {
	cas.ReadBucket
	drivers.KeyLister
	drivers.Expirer
}

// partKey matches the keys of the encrypted values: the parts of journals, and the payloads of signals.
var partKey = lazy.Regexp(`^([0-9a-f]{32}-[0-9]{1,9}|signal-[0-9a-f]{32}-0)$`)

// atOnce is how many parts are read and written at the same time.
const atOnce = 16

// Rekey encrypts all parts with the key that writes, and keeps their ttls. It returns how many it has rewritten, and how many it
// cannot read. secrets is as for Translate.
func (ks Keys) Rekey(ctx context.Context, b Listable, secrets []map[string]string) (rewritten, unreadable int, err error) {
	var done, left atomic.Int64
	for after := ""; ; {
		keys, next, err := b.ListKeys(ctx, nil, after, 0)
		if errors.Is(err, drivers.ErrNotFound) {
			err = nil
		}
		work, working := errgroup.WithContext(ctx)
		work.SetLimit(atOnce)
		for _, key := range keys {
			if partKey.MatchString(string(key)) {
				work.Go(func() error {
					return cas.Retry(cas.Jitter(working), func() error { return ks.rekey(working, b, key, secrets, &done, &left) })
				})
			}
		}
		if err = errors.Join(err, work.Wait()); err != nil || next == "" {
			return int(done.Load()), int(left.Load()), err
		}
		after = next
	}
}

// rekey makes one try for one part.
func (ks Keys) rekey(ctx context.Context, b Listable, key []byte, secrets []map[string]string, done, left *atomic.Int64) error {
	old, err := cas.Read(ctx, b, key)
	if old == nil || err != nil {
		return err
	}
	if len(old) >= headSize && old[0] <= format && ks.index(old) == 0 {
		return nil
	}
	dash := strings.LastIndexByte(string(key), '-')
	n, _ := strconv.Atoi(string(key[dash+1:])) // partKey has checked it
	row := ks.Row(string(key[:dash]))
	p, err := row.Open(n, old)
	if err != nil {
		left.Add(1)
		return nil
	}
	if !strings.HasPrefix(row.Name, "signal-") {
		p = row.Translate(p, secrets...)
	}
	p.key = 0
	ttl, err := b.TimeLeft(ctx, key)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil
	}
	if err == nil {
		err = cas.Swap(ctx, b, key, old, row.seal(n, p), ttl)
	}
	if err == nil {
		done.Add(1)
	}
	return err
}

// A sample has at most sampleParts parts, from at most samplePages pages of keys.
const sampleParts, samplePages = 32, 4

// LacksKey reports whether a sample of the parts has one that none of the keys can read.
func (ks Keys) LacksKey(ctx context.Context, b Listable) (bool, error) {
	read, after := 0, ""
	for range samplePages {
		keys, next, err := b.ListKeys(ctx, nil, after, 0)
		if errors.Is(err, drivers.ErrNotFound) || errors.Is(err, drivers.ErrUnsupported) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		for _, key := range keys {
			if read == sampleParts || !partKey.MatchString(string(key)) {
				continue
			}
			read++
			part, err := cas.Read(ctx, b, key)
			if err != nil || ks.Lacks(part) {
				return err == nil, err
			}
		}
		if after = next; next == "" || read == sampleParts {
			break
		}
	}
	return false, nil
}
