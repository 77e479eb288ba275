package catalog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// shard names a value that has the records of some jobs: the first two hex digits of their record.Key.
type shard string

func shardOf(job string) shard { return shard(record.Key(job)[:2]) }

// allShards is sorted.
var allShards = func() (all []shard) {
	for i := range 256 {
		all = append(all, shard(fmt.Sprintf("%02x", i)))
	}
	return all
}()

func (s shard) key() string { return "records." + string(s) }

// value is a shard as it was read.
type value struct {
	Records map[string]seal.Sealed `json:"records"` // by job

	shard shard
	text  []byte // nil if the store has no value
	// These are set by take.
	newer     map[string]error // the records that only a newer host can read
	foreign   []string         // the jobs that this host must not serve, because it cannot authenticate their records
	undecided bool             // the same value must be taken again later
	restored  []entry          // the records of this host that have replaced wrong ones in Records
	outdated  []record.Record  // those of the replaced ones that were once right
}

func (c *Catalog) fetch(ctx context.Context, s shard) (*value, error) {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	text, err := cas.Read(ctx, c.o.Bucket, []byte(s.key()))
	return &value{shard: s, text: text}, err
}

// readsAtOnce is how many shards are read together.
const readsAtOnce = 16

// readShards takes what is new in some shards, and repairs them. The caller holds busy.
func (c *Catalog) readShards(ctx context.Context, shards []shard) error {
	values := make([]*value, len(shards))
	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(readsAtOnce)
	for i, s := range shards {
		reads.Go(func() (err error) {
			values[i], err = c.fetch(reading, s)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	var errs []error
	for _, v := range values {
		if c.poll.isTaken(v) {
			continue
		}
		err := c.take(ctx, v)
		if err == nil && len(v.restored) > 0 {
			err = c.write(ctx, v)
		}
		if err == nil {
			c.poll.taken(v)
		} else if !errors.Is(err, cas.ErrConflict) && !errors.As(err, new(*stored.NewerError)) { // take reports the latter
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// namedTroubles is how many troubles of a shard may name jobs that this host does not know. Anyone at the broker can invent those.
const namedTroubles = 4

// take accepts the newer records of a shard, and replaces the wrong ones in v. It returns an error if this host must not
// write the shard. The caller holds busy.
func (c *Catalog) take(ctx context.Context, v *value) error {
	delete(c.poll.sums, v.shard) // the value before could come back, as a replay
	found := map[string]Trouble{}
	defer func() {
		c.noteTroubles(v.shard, found)
		c.noteForeign(v.shard, v.foreign)
	}()
	if err := stored.Check("key "+v.shard.key()+" of bucket "+BucketName, v.text, record.Format); err != nil {
		found[v.shard.key()] = Trouble{Text: err.Error()}
		return err
	}
	if len(v.text) > 0 && json.Unmarshal(v.text, v) != nil {
		found[v.shard.key()] = Trouble{Text: "key " + v.shard.key() + " of bucket " + BucketName + " is damaged, and is ignored"}
		v.Records = nil
	}
	if v.Records == nil {
		v.Records = map[string]seal.Sealed{}
	}
	v.newer = map[string]error{}
	foreign := Trouble{Text: "key " + v.shard.key() + " of bucket " + BucketName + " has records that this host cannot use; they are ignored"}
	jobs := slices.Concat(slices.Collect(maps.Keys(v.Records)), slices.Collect(maps.Keys(c.records[v.shard])))
	slices.Sort(jobs)
	for _, job := range slices.Compact(jobs) {
		if !config.ValidJob(job) || shardOf(job) != v.shard {
			found[v.shard.key()] = foreign
			continue
		}
		t := c.takeRecord(ctx, v, job)
		_, known := c.records[v.shard][job]
		switch {
		case t.Text == "":
		case !known && len(found) >= namedTroubles:
			found[v.shard.key()] = foreign
		default:
			t.Job = job
			found[job] = t
		}
	}
	return nil
}

// takeRecord compares the stored record of a job with this host's. The result has no text if nothing is wrong.
func (c *Catalog) takeRecord(ctx context.Context, v *value, job string) Trouble {
	own, known := c.records[v.shard][job]
	sealed, present := v.Records[job]
	there := entry{sealed: sealed}
	err := c.o.Keys.Open(nameOf(job), there.sealed, &there.Record)
	sameValue := known && bytes.Equal(own.sealed.Value, there.sealed.Value)
	switch {
	case errors.As(err, new(*stored.NewerError)):
		v.newer[job] = err
		return Trouble{Text: err.Error()}
	case err == nil && (!known || own.rekeyed || compare(there.Record, own.Record) > 0):
		c.forgetTrouble(job)
		return c.takeNewer(ctx, v, there, own)
	case err == nil && compare(there.Record, own.Record) == 0:
		return Trouble{}
	case sameValue && own.rekeyed && c.mayReseal(ctx, v): // the operator has changed the key, without old_keys
		own.rekeyed = false
		if own.sealed, err = c.o.Keys[0].Seal(nameOf(job), own.sealed.Value); err != nil {
			return Trouble{Text: err.Error()}
		}
		v.restore(own)
		return Trouble{}
	case own.rekeyed: // this host may come from another installation, whose code must not get into this store
		if present && !sameValue {
			v.foreign = append(v.foreign, job)
		}
		return Trouble{OtherKey: true, Text: "this host has a version that was deployed with another [store] key; " +
			"add that key to old_keys, or else deploy or remove the job"}
	case !known || sameValue || c.isLaterWithOtherKey(sealed, own): // hosts with different keys must not overwrite each other
		if !sameValue {
			v.foreign = append(v.foreign, job)
		}
		return Trouble{OtherKey: true, Text: "the store has a record that is not authenticated with [store] key, so it is not used; " +
			"give all hosts the same keys, or else deploy or remove the job, and check who can write to the broker"}
	}
	v.restore(own)
	wrong := "a record that is not authenticated with [store] key"
	if !present {
		wrong = "lost the job's record"
	} else if err == nil {
		wrong = "an older record than before"
		v.outdated = append(v.outdated, there.Record)
	}
	return Trouble{Repaired: true, Text: "the store had " + wrong + "; the hosts keep their version, and write their record back"}
}

// mayReseal reports whether this host may put its key on records that it knows from its disk. If it had a wrong key, that would
// lock out the hosts that have the right one.
func (c *Catalog) mayReseal(ctx context.Context, v *value) bool {
	if c.o.OtherKeyLives != nil && time.Since(c.poll.askedAt) > sweepEvery {
		c.poll.otherKeyLives = c.o.OtherKeyLives(ctx)
		c.poll.askedAt = time.Now()
	}
	v.undecided = c.poll.otherKeyLives
	return !v.undecided
}

// isLaterWithOtherKey reports whether a record names a key that this host lacks, and claims not to be older than this host's.
func (c *Catalog) isLaterWithOtherKey(sealed seal.Sealed, own entry) bool {
	var claimed record.Record
	return c.o.Keys.Lacks(sealed) && json.Unmarshal(sealed.Value, &claimed) == nil && compare(claimed, own.Record) >= 0
}

// takeNewer accepts a record. If its author has not seen this host's record, both are merged first, and the result is written back.
func (c *Catalog) takeNewer(ctx context.Context, v *value, there, own entry) Trouble {
	merged := entry{Record: there.Clone()}
	if own.rekeyed || !merged.Merge(own.Record) {
		c.accept(ctx, there)
		return Trouble{}
	}
	merged.Changed = time.Now().UTC()
	merged.Revision = Hosts.revision(there.Revision, merged.Changed)
	_, _, err := c.o.Keys.Reencrypt(&merged.Record)
	if err == nil {
		merged.sealed, err = c.o.Keys[0].Seal(nameOf(merged.Job), merged.Record)
	}
	if err != nil {
		return Trouble{Text: err.Error()}
	}
	c.accept(ctx, merged)
	v.restore(merged)
	return Trouble{Repaired: true, Text: "the job was changed while the store had an older record; that change holds, " +
		"and versions that had the same number have got new ones"}
}

func (v *value) restore(e entry) {
	v.Records[e.Job] = e.sealed
	v.restored = append(v.restored, e)
}

// write stores a shard if it is still as it was read. The counter changes first, so a host that dies in between leaves no change
// that the others miss. The caller holds busy.
func (c *Catalog) write(ctx context.Context, v *value) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	if err := c.bump(ctx, v.shard); err != nil {
		return err
	}
	err = cas.Swap(ctx, c.o.Bucket, []byte(v.shard.key()), v.text, text, 0)
	if errors.Is(err, drivers.ErrTooLarge) {
		return fmt.Errorf("the store accepts no more records; remove jobs that are not needed: %w", err)
	}
	if err != nil {
		return err
	}
	for i := 0; i < len(v.outdated) && c.o.Outdated != nil; i++ {
		c.o.Outdated(v.outdated[i])
	}
	for _, e := range v.restored {
		if c.records[v.shard][e.Job].rekeyed {
			c.accept(ctx, e)
		} else {
			c.o.Restored(e.Clone())
		}
	}
	if len(v.restored) > 0 { // other hosts may have modules that this one lacks
		if err := c.ReportLoss(ctx); err != nil {
			c.o.Logger.Debug("could not ask the other hosts for lost modules", logkey.Error, err)
		}
	}
	return nil
}
