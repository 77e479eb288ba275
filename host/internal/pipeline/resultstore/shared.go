package resultstore

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// BucketName is the bucket of the store that has the entries.
const BucketName = "guesthand.results"

const (
	// entrySize is about what a small entry takes at a broker, with the broker's own overhead. It limits their number.
	entrySize = 512
	// parallel is how many calls go to the store at once.
	parallel = 64
	// stepEntries is how many entries are written before a refusal is noticed.
	stepEntries = 128
)

// BucketOptions describes the bucket for a Store of max bytes.
func BucketOptions(max int64) drivers.BucketOptions {
	return drivers.BucketOptions{Name: BucketName, MaxBytes: max, MaxKeys: int(min(max/entrySize, 1<<30)), Expendable: true}
}

// shared has entries in a bucket. A bucket does not report changes or the order of its keys, so hosts list the entries that
// they have written in a log (log.go). Waiting hosts read the log's end, and a full bucket drops the oldest entries (room.go).
type shared struct {
	bucket, existing drivers.Bucket
	keep             time.Duration
	max              int64
	hasPlans         func() bool
	log              *slog.Logger
	gauge            *fill.Gauge
	tooLarge         rate.Sometimes // limits a warning

	mu       sync.Mutex
	unlisted []listed      // written by this host, and not yet in the log
	written  chan struct{} // has a token after a write

	changing    chan struct{} // holds a token while the log is changed; it guards what follows
	next        uint64        // no page before this one is free
	cannotShed  bool
	refusedTail uint64 // a tail for which the bucket had no room, until the next head is stored
	census      census
}

func newShared(o Options) *shared {
	return &shared{bucket: o.Bucket, existing: o.Existing, keep: o.Keep, max: o.Max, hasPlans: o.hasPlans, log: o.Logger, gauge: o.Gauge,
		tooLarge: rate.Sometimes{Interval: time.Minute}, written: make(chan struct{}, 1), changing: make(chan struct{}, 1)}
}

func (k key) inBucket() []byte { return hex.AppendEncode(nil, k[:]) }

func (b *shared) get(ctx context.Context, k key) ([]byte, error) { return b.read(ctx, k.inBucket()) }

// read returns nil if a key has no value.
func (b *shared) read(ctx context.Context, key []byte) ([]byte, error) {
	value, err := b.existing.Get(ctx, key)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil, nil
	}
	return value, err
}

// readMany is read for many keys.
func (b *shared) readMany(ctx context.Context, keys [][]byte) ([][]byte, error) {
	if bulk, ok := b.bucket.(drivers.BulkReader); ok {
		if values, err := bulk.ReadMany(ctx, keys); !errors.Is(err, drivers.ErrUnsupported) {
			return values, err
		}
	}
	values := make([][]byte, len(keys))
	return values, cmp.Or(inParallel(len(keys), func(i int) (err error) {
		values[i], err = b.read(ctx, keys[i])
		return err
	})...)
}

// put stores entries, and drops the oldest entries if the bucket is full. writeTime limits each write to the store.
func (b *shared) put(entries []entry, writeTime time.Duration) (err error) {
	entries = b.withoutSurplus(entries)
	large := sizeOf(entries) > partSize
	for {
		if entries, err = b.putOnce(entries, writeTime); err != nil {
			return err
		}
		if len(entries) == 0 {
			break
		}
		ctx, cancel := context.WithTimeout(context.Background(), storeTime)
		b.changing <- struct{}{}
		err = b.makeRoom(ctx, sizeOf(entries))
		<-b.changing
		cancel()
		if errors.Is(err, drivers.ErrQuota) {
			b.gauge.Refused(len(entries))
		}
		if err != nil {
			return err
		}
	}
	if large && b.hasPlans() {
		b.keepSpare()
	}
	b.mu.Lock()
	many := len(b.unlisted) >= 4*pageEntries
	b.mu.Unlock()
	if many { // a command has no goroutine that lists them
		return b.flush()
	}
	chans.Ring(b.written)
	return nil
}

func sizeOf(entries []entry) (bytes int) {
	for _, e := range entries {
		bytes += len(e.value) + entrySize
	}
	return bytes
}

// putOnce returns the entries for which the bucket has no room.
func (b *shared) putOnce(entries []entry, writeTime time.Duration) (refused []entry, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), writeTime)
	defer cancel()
	writes := make([]drivers.BucketWrite, len(entries))
	for i, e := range entries {
		writes[i] = drivers.BucketWrite{Key: e.key.inBucket(), Value: e.value, TTL: e.ttl}
	}
	var errs []error
	for step := range slices.Chunk(writes, stepEntries) {
		errs = append(errs, b.write(ctx, step)...)
		// A refusal costs as much as a write, so the remaining entries wait for room.
		if errors.Is(errs[len(errs)-1], drivers.ErrQuota) {
			errs = append(errs, slices.Repeat([]error{drivers.ErrQuota}, len(writes)-len(errs))...)
			break
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, e := range entries {
		switch {
		case errs[i] == nil:
			b.unlisted = append(b.unlisted, e.listed())
		case errors.Is(errs[i], drivers.ErrQuota):
			refused = append(refused, e)
		case errors.Is(errs[i], drivers.ErrTooLarge): // another try would fail too, and hold up all later entries
			b.tooLarge.Do(func() { b.log.Warn("a result is too large for the store, and is not kept", logkey.Error, errs[i]) })
		default:
			err = errs[i]
		}
	}
	return refused, err
}

// listed returns what the log says of an entry that was just written.
func (e entry) listed() listed {
	l := listed{key: e.key, sum: crc32.ChecksumIEEE(e.value), holder: e.holder}
	if e.holder != 0 {
		l.size, l.expires = uint32(len(e.value)), uint32(min(time.Now().Add(e.ttl).Unix()+1, math.MaxUint32))
	}
	return l
}

// write returns an error for each write.
func (b *shared) write(ctx context.Context, writes []drivers.BucketWrite) []error {
	if bulk, ok := b.bucket.(drivers.BulkWriter); ok {
		if errs := bulk.WriteMany(ctx, writes); !errors.Is(errs[0], drivers.ErrUnsupported) {
			return errs
		}
	}
	return inParallel(len(writes), func(i int) error {
		w := writes[i]
		if !w.Delete {
			return b.bucket.Put(ctx, w.Key, w.Value, w.TTL)
		}
		if err := b.bucket.Delete(ctx, w.Key); !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
		return nil
	})
}

func inParallel(n int, call func(i int) error) []error {
	errs := make([]error, n)
	var calls errgroup.Group
	calls.SetLimit(parallel)
	for i := range n {
		calls.Go(func() error {
			errs[i] = call(i)
			return nil
		})
	}
	_ = calls.Wait() // the errors are in errs
	return errs
}
