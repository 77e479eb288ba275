// Package catalog keeps the records of deployed jobs in the store, where all hosts read them.
//
// Each record is sealed with the store's key, and has a revision. A host keeps the newest record of each job on its disk, and
// accepts only newer ones. If the store has an older record, a forged one or none, the host writes its own record back.
// It leaves a later record alone if that names another key, and withholds the job's messages.
//
// The records are spread over 256 values, the shards, so a host reads them all in few requests. Hosts poll only one more value, the
// change counters, which say which shards have changed. They need no seal, because they only make hosts read.
package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
)

// BucketName is the name of the bucket.
const BucketName = "guesthand.handlers"

// requestBudget is how long a read, or a write with the bump of its change counter, may take.
const requestBudget = 5 * time.Second

// Options configures a Catalog. Open itself needs neither Bucket nor Restored.
type Options struct {
	Bucket cas.ReadBucket
	Keys   seal.Keys
	// Own is this host's copy of the records.
	Own *filebucket.Bucket
	// Changed is called for each record that the host has accepted, in order. It may call only Get and All.
	Changed func(record.Record)
	// Restored is called like Changed, for each record that the host has written back.
	Restored func(record.Record)
	// Outdated is called before Restored with the earlier record that the store had instead, if it had one. It may be nil.
	Outdated func(record.Record)
	// OtherKeyLives reports whether a living host may have another key. It may be nil.
	OtherKeyLives func(context.Context) bool
	// Lost is called like Changed, after a host has called ReportLoss or has written a record back. It may be nil.
	Lost   func()
	Logger *slog.Logger
}

// Catalog is one host's view of the records. Its methods may be called concurrently.
type Catalog struct {
	o Options

	// busy holds one while a call reads or writes the store, so that an old answer is never taken for a replay. It guards poll.
	busy chan struct{}
	poll poller

	mu       sync.Mutex // guards what follows; a writer also holds busy
	records  map[shard]map[string]entry
	troubles map[string]Trouble // by job, or by the key of a shard
	foreign  map[shard][]string // the jobs whose newest records this host cannot authenticate

	withheld atomic.Pointer[map[string]bool] // all jobs in foreign
}

// entry is the newest record that this host has accepted for a job.
type entry struct {
	record.Record
	sealed seal.Sealed
	// rekeyed is true if the record was sealed with a key that this host no longer has.
	rekeyed bool
	// unreadable is true if the record has secrets that this host cannot decrypt.
	unreadable bool
}

func nameOf(job string) string { return "the record of job " + job }

// Open reads this host's copy of the records, and calls Changed for each. It does not use the store.
func Open(ctx context.Context, o Options) (*Catalog, error) {
	c := &Catalog{o: o, busy: make(chan struct{}, 1), records: map[shard]map[string]entry{}, troubles: map[string]Trouble{},
		foreign: map[shard][]string{}}
	c.withheld.Store(&map[string]bool{})
	err := o.Own.Each(ctx, func(file string, text []byte) error {
		var e entry
		err := json.Unmarshal(text, &e.sealed)
		if err := stored.Check(file, e.sealed.Value, record.Format); err != nil {
			return err
		}
		if err == nil {
			err = json.Unmarshal(e.sealed.Value, &e.Record)
		}
		if err != nil {
			o.Logger.Warn("the copy of a deployed job's record is damaged, so the host takes the store's", "file", file, logkey.Error, err)
			return nil
		}
		e.rekeyed = o.Keys.Open(nameOf(e.Job), e.sealed, new(record.Record)) != nil
		c.remember(e)
		o.Changed(e.Clone())
		return nil
	})
	return c, err
}

func (c *Catalog) remember(e entry) {
	if len(e.Owner.Secrets)+len(e.CanarySecrets) > 0 {
		_, unreadable, err := c.o.Keys.Reencrypt(new(e.Clone()))
		e.unreadable = unreadable > 0 || err != nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := shardOf(e.Job)
	if c.records[s] == nil {
		c.records[s] = map[string]entry{}
	}
	c.records[s][e.Job] = e
}

// accept makes a record the job's newest. The caller holds busy.
func (c *Catalog) accept(ctx context.Context, e entry) {
	text, err := json.Marshal(e.sealed)
	if err == nil {
		err = c.o.Own.Put(ctx, []byte(record.Key(e.Job)), text, 0)
	}
	if err != nil {
		c.o.Logger.Error("could not keep a deployed job's record; after a restart, the host needs the store to find it",
			logkey.Job, e.Job, logkey.Error, err)
	}
	c.remember(e)
	c.o.Changed(e.Clone())
}

// Get returns the newest record of a job that this host knows.
func (c *Catalog) Get(job string) (record.Record, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.records[shardOf(job)][job]
	return e.Clone(), ok
}

// Neighbours returns the other records that share a value of the store with the job's. The edit of Change may call it.
func (c *Catalog) Neighbours(job string) (others []record.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, e := range c.records[shardOf(job)] {
		if name != job {
			others = append(others, e.Clone())
		}
	}
	return others
}

// All returns all records that this host knows.
func (c *Catalog) All() (all []record.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range slices.Sorted(maps.Keys(c.records)) {
		for _, e := range c.records[s] {
			all = append(all, e.Clone())
		}
	}
	return all
}

func (c *Catalog) lock(ctx context.Context) (unlock func(), err error) {
	select {
	case c.busy <- struct{}{}:
		return func() { <-c.busy }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Read brings the record of one job up to date.
func (c *Catalog) Read(ctx context.Context, job string) error {
	unlock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return c.readShards(ctx, []shard{shardOf(job)})
}

// Author says who makes a change. That decides the revision, if hosts have gone on from different states of the store.
type Author int

// The authors.
const (
	// Hosts decide about a canary, which only adds one to the revision. So a host that was given an old record with a running
	// canary cannot make that record the newest one.
	Hosts Author = iota + 1
	// Operator's changes have the time as their revision, so the latest one wins even if the store has lost its records.
	Operator
)

func (a Author) revision(before int64, now time.Time) int64 {
	if a == Hosts {
		return before + 1
	}
	return max(before+2, now.UnixMicro())
}

// compare is positive if the record r takes the place of the other one. Two records with one revision are two decisions about
// the same canary, and the first one holds. A new key leaves the job as it is, so Rekeys counts last.
func compare(r, other record.Record) int {
	return cmp.Or(cmp.Compare(r.Revision, other.Revision), other.Changed.Compare(r.Changed), cmp.Compare(r.Rekeys, other.Rekeys))
}

// ErrUnsure means that a change may or may not have been stored.
var ErrUnsure = errors.New("the store has not confirmed the change, so it may or may not have been made")

// Change edits the newest record of a job, which is zero if there is none. edit may be called several times, and its error
// ends Change.
func (c *Catalog) Change(ctx context.Context, job string, by Author, edit func(*record.Record) error) error {
	unlock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return cas.Retry(cas.Jitter(ctx), func() error {
		v, err := c.fetch(ctx, shardOf(job))
		if err != nil {
			return err
		}
		if err := c.take(ctx, v); err != nil {
			return err
		}
		if v.newer[job] != nil {
			return v.newer[job]
		}
		r, _ := c.Get(job)
		before := r.Revision
		if err := edit(&r); err != nil {
			return err
		}
		r.Format = record.Format
		r.Job = job
		r.Changed = time.Now().UTC()
		r.Revision = by.revision(before, r.Changed)
		r.Rekeys = 0
		if _, _, err := c.o.Keys.Reencrypt(&r); err != nil { // edit may have read the secrets before Rekey replaced them
			return err
		}
		sealed, err := c.o.Keys[0].Seal(nameOf(job), r)
		if err != nil {
			return err
		}
		v.Records[job] = sealed
		switch err := c.write(ctx, v); {
		case errors.Is(err, cas.ErrConflict), errors.Is(err, drivers.ErrQuota), errors.Is(err, drivers.ErrFull), drivers.Refused(err):
			return err
		case err != nil:
			return fmt.Errorf("%w: %w", ErrUnsure, err)
		}
		c.forgetTrouble(job)
		c.accept(ctx, entry{Record: r, sealed: sealed})
		c.noteForeign(v.shard, slices.DeleteFunc(v.foreign, func(other string) bool { return other == job }))
		return nil
	})
}
