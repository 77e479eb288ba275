package tree

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Bucket is where the counters are.
var Bucket = drivers.BucketOptions{Name: "guesthand.trees", MaxKeys: 200_000, MaxBytes: 32 << 20}

const (
	format = 1
	// keep is how long a counter outlasts its last change.
	keep = 7 * 24 * time.Hour
	// maxRuns is how many of its latest runs a counter names. A run that is repeated after more than these counts twice.
	maxRuns = 16
	// storeTime is how long the store may take for a run, and restTime how long it is left alone after a failure.
	storeTime = 5 * time.Second
	restTime  = 10 * time.Second
	// A shard remembers between maxOwn and twice as many counters.
	shards = 64
	maxOwn = 256
)

// Store is the part of a bucket that Counters needs.
type Store interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	cas.Bucket
}

// Counters counts the messages that runs have sent beyond their shares. Its methods may be called concurrently.
type Counters struct {
	store  Store
	failed atomic.Pointer[time.Time] // when the store last failed
	shards [shards]shard
}

// shard has this host's copies of some counters. They count in place of a store that is missing, full or away.
type shard struct {
	mu             chans.Mutex // held during requests too, so that the runs of one host do not compete at the store
	recent, former map[string]counter
}

type counter struct {
	Drawn int      `json:"drawn"`
	Runs  []string `json:"runs"` // the latest last
}

// New returns the counters in a store. If that is nil, the host counts by itself.
func New(s Store) *Counters { return &Counters{store: s} }

// Draw counts n messages of a run, unless they exceed a bound of their place. It returns how many messages there was room
// for, and counts them only if that is at least n. If the store fails, the host counts by itself: room is valid despite the error.
func (c *Counters) Draw(ctx context.Context, p Place, run string, n int) (room int, failed error) {
	room = math.MaxInt
	for _, b := range slices.Backward(p.bounds) {
		if b.room < n {
			return b.room, failed
		}
		left, err := c.draw(ctx, b, run, n)
		room, failed = min(room, left), errors.Join(failed, err)
		if room < n {
			break
		}
	}
	return room, failed
}

func (c *Counters) draw(ctx context.Context, b bound, run string, n int) (room int, err error) {
	s := &c.shards[crc32.ChecksumIEEE([]byte(b.counter))%shards]
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.get(b.counter)
	if last := c.failed.Load(); c.store != nil && (last == nil || time.Since(*last) > restTime) {
		var shared counter
		if shared, room, err = c.drawShared(ctx, b, own.Drawn, run, n); err == nil {
			s.put(b.counter, shared)
			return room, nil
		}
		c.failed.Store(new(time.Now()))
	}
	room, _ = own.draw(b, run, n)
	s.put(b.counter, own)
	return room, err
}

// drawShared changes a counter in the store. minimum is what this host knows to be drawn.
func (c *Counters) drawShared(ctx context.Context, b bound, minimum int, run string, n int) (shared counter, room int, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	key := []byte(b.counter)
	err = cas.Retry(cas.Immediately, func() (err error) {
		var old []byte
		room = 0
		if shared, old, err = c.read(ctx, key); err != nil {
			return err
		}
		shared.Drawn = max(shared.Drawn, minimum)
		var changed bool
		room, changed = shared.draw(b, run, n)
		if !changed {
			return nil
		}
		return cas.SwapJSON(ctx, c.store, key, old, shared, keep)
	})
	return shared, room, err
}

func (c *Counters) read(ctx context.Context, key []byte) (found counter, text []byte, err error) {
	text, err = c.store.Get(ctx, key)
	if errors.Is(err, drivers.ErrNotFound) {
		return found, nil, nil
	}
	if err == nil {
		err = stored.Check("the counter", text, format)
	}
	if err == nil {
		err = json.Unmarshal(text, &found)
	}
	if err != nil {
		err = fmt.Errorf("key %s of bucket %s: %w", key, Bucket.Name, err)
	}
	return found, text, err
}

func (c *counter) draw(b bound, run string, n int) (room int, changed bool) {
	if slices.Contains(c.Runs, run) {
		return n, false
	}
	room = max(0, b.room-c.Drawn)
	if room < n {
		return room, false
	}
	c.Drawn += n
	c.Runs = append(c.Runs[max(0, len(c.Runs)-maxRuns+1):], run)
	return room, true
}

func (s *shard) get(name string) counter {
	if c, ok := s.recent[name]; ok {
		return c
	}
	return s.former[name]
}

func (s *shard) put(name string, c counter) {
	if s.recent == nil || len(s.recent) >= maxOwn {
		s.former, s.recent = s.recent, map[string]counter{}
	}
	s.recent[name] = c
}
