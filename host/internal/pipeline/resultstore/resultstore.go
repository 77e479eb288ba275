// Package resultstore keeps the ends and results of messages for the senders that wait for them.
//
// A producer may use an id twice. So each send gets a ticket, which travels in the header Guesthand-Ticket, and the end of a
// message is kept under its queue, job and ticket. A label leads from an id, or from a key against duplicates, to the latest
// ticket. Messages of other producers have no ticket, and cost nothing here.
//
// Ends and labels are entries in a bucket of the store (shared.go). If no other host could read them, they are in a file of
// the data directory instead (file.go). That file also takes them while the store is away. Both places drop their oldest
// entries when they are full. With plans, they drop the oldest entries of the largest holder (holders.go).
package resultstore

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// Format is the version of the entries.
const Format = 1

const (
	// storeTime is how long the store or the file may take for one read or write.
	storeTime = 10 * time.Second
	// hostWriteTime is the same for a write of a running host. It is shorter, because sends and settlements wait for the
	// write, and because a host can use its file instead.
	hostWriteTime = 3 * time.Second
	// copyEvery is how often a host tries to copy entries from its file to a store that was away, copyStep the most at once.
	copyEvery = 2 * time.Second
	copyStep  = 2000
)

// Options configures a Store.
type Options struct {
	Keep time.Duration
	Max  int64 // bytes
	File *File
	// Broker names the store. Bucket is opened with BucketOptions, and Existing is the same without creating it. Both are
	// nil if no other host can read the store.
	Broker           string
	Bucket, Existing drivers.Bucket
	Gauge            *fill.Gauge // counts the losses of the bucket
	Logger           *slog.Logger
	// HasPlans reports whether the configuration has plans. Owner then returns the customer whose handler gets the messages of a
	// job, or "". Both may be nil.
	HasPlans func() bool
	Owner    func(queue, job string) string
	// Customer returns the customer of a message that is sent now, or "". It may be nil.
	Customer func(queue string, d *drivers.Delivery) string
}

// Store has the ends and labels of the queues that share one store. Its methods may be called concurrently.
type Store struct {
	o      Options
	shared *shared // nil if everything is in the file
	// away is true while the file has entries that belong in the store. New entries then go to the file too, in order.
	away     atomic.Bool
	wentAway chan struct{}
	outage   atomic.Pointer[Outage] // set while the store fails to take entries
	warnings rate.Sometimes
	waiters  waiters
	erased   <-chan struct{} // see HoldUntil

	// The large results of customers have a lane of their own. Otherwise every send and settlement would wait for them.
	usual, bulky lane
}

// New returns a store. It does no I/O.
func New(o Options) *Store {
	s := &Store{o: o, wentAway: make(chan struct{}, 1), warnings: rate.Sometimes{Interval: time.Minute}}
	s.usual.writing, s.bulky.writing = make(chan struct{}, 1), make(chan struct{}, 1)
	s.waiters.init()
	if o.Bucket != nil {
		s.shared = newShared(o)
	}
	return s
}

// key names an entry. It is a digest, because ids can be long and keys can be secret.
type key [16]byte

func keyOf(parts ...string) key {
	var text []byte
	for _, part := range parts {
		text = append(binary.AppendUvarint(text, uint64(len(part))), part...)
	}
	sum := sha256.Sum256(text)
	return key(sum[:16])
}

type entry struct {
	key    key
	value  []byte
	ttl    time.Duration
	holder holder
}

// get returns the value of an entry, or nil if there is none.
func (s *Store) get(ctx context.Context, k key) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	if s.shared == nil || s.away.Load() {
		if value, err := s.o.File.get(ctx, k); value != nil || s.shared == nil {
			return value, err
		}
	}
	return s.shared.get(ctx, k)
}

func (s *Store) write(entries []entry) error {
	if s.shared == nil {
		return s.o.File.put(entries, "", s.o.Logger)
	}
	if s.away.Load() {
		return s.o.File.put(entries, s.o.Broker, s.o.Logger)
	}
	if !s.o.File.create { // only a host copies from the file
		return s.shared.put(entries, storeTime)
	}
	storeErr := s.shared.put(entries, hostWriteTime)
	if storeErr == nil {
		return nil
	}
	if err := s.o.File.put(entries, s.o.Broker, s.o.Logger); err != nil {
		return errors.Join(storeErr, err)
	}
	s.warn("the store does not take the results of messages; until it does, only this host has them", storeErr)
	s.noteOutage(storeErr)
	s.away.Store(true)
	chans.Ring(s.wentAway)
	return nil
}

// Outage says since when the store has not taken this host's entries, and gives the latest error.
type Outage struct {
	Since time.Time
	Err   error
}

// Outage returns nil unless entries stay in this host's file because the store does not take them.
func (s *Store) Outage() *Outage { return s.outage.Load() }

// Unkept returns how many entries are in this host's file because the store has not taken them.
func (s *Store) Unkept(ctx context.Context) (int, error) {
	if !s.away.Load() {
		return 0, nil
	}
	return s.o.File.countOwed(ctx, s.o.Broker)
}

func (s *Store) noteOutage(err error) {
	since := time.Now().UTC()
	if earlier := s.outage.Load(); earlier != nil {
		since = earlier.Since
	}
	s.outage.Store(&Outage{since, err})
}

func (s *Store) warn(text string, err error) {
	s.warnings.Do(func() { s.o.Logger.Warn(text, logkey.Error, err) })
}

// Run does a host's work in the background, until ctx ends.
func (s *Store) Run(ctx context.Context) {
	s.waiters.watched.Store(true)
	if s.shared == nil {
		return
	}
	var running sync.WaitGroup
	running.Go(func() { s.shared.announce(ctx) })
	running.Go(func() { s.watch(ctx) })
	if s.o.HasPlans != nil {
		running.Go(func() { s.shared.countAhead(ctx) })
	}
	s.awaitErasures(ctx)
	s.copyToStore(ctx)
	running.Wait()
}

// Close tells the other hosts about the last entries. Run must have returned.
func (s *Store) Close() {
	if s.shared == nil {
		return
	}
	if err := s.shared.flush(); err != nil {
		s.warn("could not tell the other hosts about the last results; they find them within seconds", err)
	}
}
