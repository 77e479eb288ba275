package trees

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/config/whose"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/tree"
	"github.com/guesthand/guesthand/host/logkey"
)

// The list of cancelled trees is one value in the bucket of the hosts. A second value changes after each change of the list, so that
// hosts need not read all of it to find out.
const (
	listKey    = "cancelled-trees"
	versionKey = "cancelled-trees.version"
	listFormat = 1
	// life is how long a tree stays cancelled.
	life = 30 * 24 * time.Hour
	// maxList is the size of the list in bytes, which is enough for 9,000 trees. Limited tokens may fill half of it, and all with
	// the same limit may have maxOfLimit entries.
	maxList    = 504 << 10
	maxOfLimit = 1000
	// A host that has missed the question reads the list within readEvery.
	readEvery = 5 * time.Second
	storeTime = 5 * time.Second
)

// cancellation is an entry of the list. A limited token cancels only the messages within its limit.
type cancellation struct {
	Tree string `json:"tree"`
	At   int64  `json:"at"` // in Unix milliseconds
	limit
}

type limit struct {
	Places   []string `json:"places,omitempty"`
	Plans    []string `json:"plans,omitempty"`
	Customer string   `json:"customer,omitempty"`
}

func limitOf(c api.Caller) limit { return limit{c.Places, c.Scope.Plans, c.Scope.Customer} }

func (l limit) equals(other limit) bool {
	return slices.Equal(l.Places, other.Places) && slices.Equal(l.Plans, other.Plans) && l.Customer == other.Customer
}

func (c cancellation) time() time.Time { return time.UnixMilli(c.At).UTC() }

func (c cancellation) expired() bool { return time.Since(c.time()) > life }

type list struct {
	Trees []cancellation `json:"trees"`
}

// shelf is the list at one broker.
type shelf struct {
	bucket, existing cas.ReadBucket
	shared           bool // other processes may change it while this host runs
	// version and trees are as last read. version is nil before that.
	version []byte
	trees   []cancellation
}

// cancelled is a process's copy of the lists at its brokers.
type cancelled struct {
	site *feature.Site
	// byMark is nil while no tree is cancelled, so that a message then costs one atomic load.
	byMark atomic.Pointer[map[string][]cancellation]
	// tried is closed, and ready is true, when the first reading has ended in any way.
	tried chan struct{}
	ready atomic.Bool

	mu      sync.Mutex
	shelves []*shelf
}

func newCancelled(s *feature.Site) *cancelled {
	c := &cancelled{site: s, tried: make(chan struct{})}
	for broker := range s.Peers.Fleets {
		if b := s.Config().Brokers[broker]; !b.NeedsStore() {
			c.shelves = append(c.shelves, &shelf{bucket: s.Bucket(broker, drivers.BucketOptions{Name: fleet.Bucket}),
				existing: s.Bucket(broker, drivers.BucketOptions{Name: fleet.Bucket, Existing: true}), shared: !b.Alone()})
		}
	}
	return c
}

func (c *cancelled) run(ctx context.Context) error {
	failed := false
	for again := true; again; again = clock.Sleep(ctx, readEvery) {
		err := c.refresh(ctx)
		if !c.ready.Swap(true) {
			close(c.tried)
		}
		if err != nil && !failed && ctx.Err() == nil {
			c.site.Log.Warn("cannot read which trees are cancelled, trying again", logkey.Error, err)
		}
		failed = err != nil
	}
	return nil
}

// refresh reads the lists that have changed, and stops the messages of their trees that this host holds.
func (c *cancelled) refresh(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	var errs []error
	changed := false
	for _, s := range c.shelves {
		before := s.version
		errs = append(errs, s.read(ctx))
		changed = changed || !bytes.Equal(before, s.version) || (len(s.trees) > 0 && s.trees[0].expired())
	}
	if changed {
		c.apply()
	}
	return errors.Join(errs...)
}

func (s *shelf) read(ctx context.Context) error {
	if s.version != nil && !s.shared {
		return nil
	}
	version, err := cas.Read(ctx, s.existing, []byte(versionKey))
	if err != nil || (s.version != nil && bytes.Equal(version, s.version)) {
		return err
	}
	var trees []cancellation
	if version != nil {
		if trees, _, err = readList(ctx, s.existing); err != nil {
			return err
		}
	}
	s.version, s.trees = append([]byte{}, version...), trees
	return nil
}

func readList(ctx context.Context, b drivers.Bucket) (trees []cancellation, text []byte, err error) {
	if text, err = cas.Read(ctx, b, []byte(listKey)); text == nil {
		return nil, nil, err
	}
	var l list
	if err = stored.Check("the list of cancelled trees", text, listFormat); err == nil {
		err = json.Unmarshal(text, &l)
	}
	return slices.DeleteFunc(l.Trees, cancellation.expired), text, err
}

// apply needs mu.
func (c *cancelled) apply() {
	byMark := map[string][]cancellation{}
	for _, s := range c.shelves {
		s.trees = slices.DeleteFunc(s.trees, cancellation.expired)
		for _, one := range s.trees {
			byMark[one.Tree] = append(byMark[one.Tree], one)
		}
	}
	if len(byMark) == 0 {
		c.byMark.Store(nil)
		return
	}
	c.byMark.Store(&byMark)
	if c.site.Host == nil {
		return
	}
	for queue := range c.site.Config().Queues {
		c.site.Host.Worker().CancelIf(queue, func(d *drivers.Delivery) bool { return c.verdict(queue, d) == stop })
	}
}

func (c *cancelled) of(mark string) []cancellation {
	if byMark := c.byMark.Load(); byMark != nil {
		return (*byMark)[mark]
	}
	return nil
}

// when returns the time of a cancellation that covers all that a caller sees of a tree, or zero.
func (c *cancelled) when(ctx context.Context, mark string, caller api.Caller) (at time.Time, err error) {
	if c.site.Host == nil {
		err = c.refresh(ctx)
	}
	for _, one := range c.of(mark) {
		if len(one.Places) == 0 || one.equals(limitOf(caller)) {
			return one.time(), err
		}
	}
	return at, err
}

type verdict int

const (
	run verdict = iota
	stop
	// keepDead is for a dead letter that was replayed after the cancellation. Ending it as cancelled would delete the letter.
	keepDead
)

func (c *cancelled) verdict(queue string, d *drivers.Delivery) verdict {
	for _, one := range c.of(tree.Root(queue, d)) {
		switch {
		case !c.covers(one.limit, queue, d):
		case len(d.Headers[abi.HeaderReplays]) > 0 && !d.EnqueuedAt.Before(one.time().Truncate(time.Second)): // AMQP has only seconds
			return keepDead
		default:
			return stop
		}
	}
	return run
}

func (c *cancelled) covers(l limit, queue string, d *drivers.Delivery) bool {
	caller := api.Caller{Places: l.Places, Scope: whose.Scope{Plans: l.Plans, Customer: l.Customer}}
	if len(l.Plans) > 0 {
		if c.site.Host == nil { // only a host knows the owners, and decides when the message arrives
			return false
		}
		caller.OwnerOf = feature.Of[shipping.Shipper](c.site.Parts).Owners.Of
	}
	q := c.site.Config().Queues[queue]
	return caller.Covers(queue, q.Route(d.Job))
}

// arrive ends a message of a cancelled tree.
func (c *cancelled) arrive(ctx context.Context, a *stage.Attempt) *stage.Answer {
	if !c.ready.Load() {
		select {
		case <-c.tried:
		case <-ctx.Done():
			return stage.PutBack(0)
		}
	}
	if c.byMark.Load() == nil {
		return nil
	}
	a.TreeCancelled = func(mark string) bool { return c.of(mark) != nil }
	switch c.verdict(a.Queue.Name, a.Delivery) {
	case stop:
		return stage.EndUnlessDone(stage.Cancelled(""))
	case keepDead:
		return stage.EndUnlessDone(stage.DeadLetter("its tree was cancelled; to do the work all the same, send it as a new message"))
	case run:
	}
	return nil
}

// add stores a cancellation at each broker, and applies it here.
func (c *cancelled) add(ctx context.Context, mark string, caller api.Caller) error {
	if len(c.shelves) == 0 {
		return fmt.Errorf("no broker can store that a tree is cancelled; name one that can under [store]: %w", drivers.ErrUnsupported)
	}
	one := cancellation{mark, time.Now().UnixMilli(), limitOf(caller)}
	for _, s := range c.shelves {
		if err := s.add(ctx, one); err != nil {
			return fmt.Errorf("the tree could not be marked as cancelled: %w", err)
		}
	}
	c.mu.Lock()
	for _, s := range c.shelves {
		s.version = nil
	}
	c.mu.Unlock()
	return c.refresh(ctx)
}

func (s *shelf) add(ctx context.Context, one cancellation) error {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	err := cas.Retry(cas.Jitter(ctx), func() error {
		trees, old, err := readList(ctx, s.bucket)
		if err != nil {
			return err
		}
		text, err := with(trees, one)
		if text == nil {
			return err
		}
		return cas.Swap(ctx, s.bucket, []byte(listKey), old, text, 0)
	})
	if err != nil {
		return err
	}
	return s.bucket.Put(ctx, []byte(versionKey), []byte(rand.Text()), 0)
}

// with returns the value of a list with another entry, or nil if it has that already.
func with(trees []cancellation, one cancellation) ([]byte, error) {
	alike := 0
	for _, other := range trees {
		if other.equals(one.limit) {
			if alike++; other.Tree == one.Tree {
				return nil, nil
			}
		}
	}
	text, err := json.Marshal(list{append(trees, one)})
	if limited := len(one.Places) > 0; len(text) > maxList || (limited && (len(text) > maxList/2 || alike >= maxOfLimit)) {
		return nil, fmt.Errorf("too many trees were cancelled within 30 days; cancel the messages one by one, or pause their job: %w", drivers.ErrQuota)
	}
	return text, err
}
