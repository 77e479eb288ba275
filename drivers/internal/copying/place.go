package copying

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// recordVersion is the latest version of a Record that can be read.
const recordVersion = 1

// Record has the data that a copy of the message would carry. N is how many of its deliveries are accounted for.
type Record struct {
	V int `json:"v"`
	N int `json:"n"`
	Packed
}

// Place keeps a record for each message that stays in its queue, by the broker's id. Its methods may be called
// concurrently.
type Place interface {
	// Get returns the record and whether there is one, or ErrNewer.
	Get(ctx context.Context, id string) (Record, bool, error)
	Put(ctx context.Context, id string, r Record) error
	Drop(ctx context.Context, id string) error
}

// calls runs a batch's calls to the Place, several at a time. One after another they could outlast the leases.
type calls struct {
	group sync.WaitGroup
	room  chan struct{}
}

func placeCalls() *calls { return &calls{room: make(chan struct{}, 32)} }

// Go waits for room, and calls f in a goroutine.
func (c *calls) Go(f func()) {
	c.room <- struct{}{}
	c.group.Go(func() {
		defer func() { <-c.room }()
		f()
	})
}

// Wait waits until all calls have returned.
func (c *calls) Wait() { c.group.Wait() }

// NewPlace returns a place in the [store], or in this process if store is nil.
func NewPlace(store drivers.KeyValue, bucket string, log *slog.Logger) Place {
	if store == nil {
		return local{records: NewRecent[Record](countsKeep)}
	}
	return &stored{store: store, name: bucket, keep: LongestRetention + countsKeep, log: log}
}

// stored keeps records as JSON in a bucket of the [store], which all hosts share.
type stored struct {
	store drivers.KeyValue
	name  string
	keep  time.Duration
	log   *slog.Logger

	mu     sync.Mutex
	bucket drivers.Bucket
}

func (s *stored) open(ctx context.Context) (drivers.Bucket, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bucket != nil {
		return s.bucket, nil
	}
	b, err := s.store.OpenBucket(ctx, drivers.BucketOptions{Name: s.name})
	if err != nil {
		return nil, fmt.Errorf("[store]: %w", err)
	}
	s.bucket = b
	return b, nil
}

// Get implements Place. A record that cannot be read counts as missing, or its message would come back for ever.
func (s *stored) Get(ctx context.Context, id string) (r Record, found bool, err error) {
	b, err := s.open(ctx)
	if err != nil {
		return Record{}, false, err
	}
	v, err := b.Get(ctx, []byte(id))
	if errors.Is(err, drivers.ErrNotFound) {
		return Record{}, false, nil
	}
	if err != nil {
		return Record{}, false, fmt.Errorf("[store]: %w", err)
	}
	err = json.Unmarshal(v, &r)
	if r.V > recordVersion {
		return Record{}, false, ErrNewer
	}
	if err != nil {
		s.log.Error("could not read a message's counts in the [store], they start again at zero",
			slog.String("message", id), slog.Any("error", err))
		return Record{}, false, nil
	}
	return r, true, nil
}

// Put implements Place.
func (s *stored) Put(ctx context.Context, id string, r Record) error {
	b, err := s.open(ctx)
	if err != nil {
		return err
	}
	v, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := b.Put(ctx, []byte(id), v, s.keep); err != nil {
		return fmt.Errorf("[store]: %w", err)
	}
	return nil
}

// Drop implements Place.
func (s *stored) Drop(ctx context.Context, id string) error {
	b, err := s.open(ctx)
	if err != nil {
		return err
	}
	if err := b.Delete(ctx, []byte(id)); err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return fmt.Errorf("[store]: %w", err)
	}
	return nil
}

// local keeps records in this process, a bounded number. Deliveries that it does not know count as stalls.
type local struct{ records *Recent[Record] }

func (l local) Get(_ context.Context, id string) (Record, bool, error) {
	r, ok := l.records.Get(id)
	return r, ok, nil
}

func (l local) Put(_ context.Context, id string, r Record) error {
	l.records.Put(id, r)
	return nil
}

func (l local) Drop(_ context.Context, id string) error {
	l.records.Drop(id)
	return nil
}
