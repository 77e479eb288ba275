package shipping

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// counts is what the versions of a job have done. All hosts add to it, so it outlives each of them.
type counts struct {
	Modules runcounts.Modules `json:"modules"`
	// Canary is the id of the latest canary, and Revision that of a record in which it runs.
	Canary   string        `json:"canary,omitempty"`
	Revision int64         `json:"revision,omitempty"`
	Messages record.Counts `json:"messages,omitzero"`
}

// counter keeps the counts of jobs in a bucket.
type counter struct {
	bucket cas.ReadBucket
	keys   seal.Keys // one empty key on the disk, where the seal only shows damage
}

// counting stores what the versions of jobs have done, and tells from that which versions must stay.
type counting struct {
	config  func() *config.Config
	log     *slog.Logger
	usage   *runcounts.Meter
	records *records
	gauges  *gauges
	own     counter  // on the disk
	shared  *counter // in the store; nil without [store] handlers

	// storing is held whole while usage is on its way from the meter to its bucket, so that no reader misses it. A reader takes one part.
	storing     *semaphore.Weighted
	lastCounted string // the job whose counts were stored last; only storeSomeUsage uses it
}

// maxReaders is the size of counting.storing.
const maxReaders = 1 << 20

func (cs *counting) counter(deployed bool) counter {
	if deployed {
		return *cs.shared
	}
	return cs.own
}

func countsKey(job string) string { return "counts." + record.Key(job) }

// read returns a job's counts. Counts that are damaged or forged begin again at zero.
func (c counter) read(ctx context.Context, job string) (all counts, text []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	if text, err = cas.Read(ctx, c.bucket, []byte(countsKey(job))); err == nil {
		err = c.keys.Unmarshal(countsKey(job), text, &all)
	}
	if errors.Is(err, seal.ErrForeign) {
		err = nil
	}
	if all.Modules == nil {
		all.Modules = runcounts.Modules{}
	}
	return all, text, err
}

// change edits a job's counts, and returns the result. It stores nothing if edit returns false.
func (c counter) change(ctx context.Context, job string, edit func(*counts) bool) (all counts, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	err = cas.Retry(cas.Jitter(ctx), func() error {
		var old []byte
		if all, old, err = c.read(ctx, job); err != nil || !edit(&all) {
			return err
		}
		text, err := c.keys[0].Marshal(countsKey(job), all)
		if err != nil {
			return err
		}
		return cas.Swap(ctx, c.bucket, []byte(countsKey(job)), old, text, 0)
	})
	return all, err
}

// storeUsage adds what this host has counted for a job. It forgets the modules that the job no longer has.
func (cs *counting) storeUsage(ctx context.Context, job string) error {
	r, deployed := cs.records.of(job)
	deployed = deployed && !cs.records.store.catalog.Withheld(job) // this host would take the counts for forged, and reset them
	taken := cs.usage.Take(job)
	_, err := cs.counter(deployed).change(ctx, job, func(c *counts) bool {
		c.Modules.AddAll(taken)
		if len(c.Modules) > len(r.Versions)+record.Kept { // the rest is for modules that only other hosts know yet
			maps.DeleteFunc(c.Modules, func(digest string, _ runcounts.Usage) bool {
				return !slices.ContainsFunc(r.Versions, func(v record.Version) bool { return v.Digest == digest })
			})
		}
		return true
	})
	if err != nil {
		cs.usage.GiveBack(job, taken)
	}
	return err
}

// storeSomeUsage stores the counts of durable jobs, which say what versions must stay, and of at most so many others, in turns.
func (cs *counting) storeSomeUsage(ctx context.Context, maximum int) error {
	var durable, others []string
	for _, job := range cs.usage.Jobs() {
		if cs.config().Handlers[job].Durable != nil {
			durable = append(durable, job)
		} else {
			others = append(others, job)
		}
	}
	slices.Sort(others)
	next, _ := slices.BinarySearch(others, cs.lastCounted+"\x00")
	others = slices.Concat(others[next:], others[:next])[:min(maximum, len(others))]
	for _, job := range append(durable, others...) {
		if err := cs.storing.Acquire(ctx, maxReaders); err != nil {
			return err
		}
		cs.lastCounted = job
		err := cs.storeUsage(ctx, job)
		cs.storing.Release(maxReaders)
		if err != nil {
			return err
		}
	}
	return nil
}

// usageOf returns the usage of a job's modules: from the store, from this host's files, and what is not stored yet.
func (cs *counting) usageOf(ctx context.Context, job string) (runcounts.Modules, error) {
	if err := cs.storing.Acquire(ctx, 1); err != nil {
		return runcounts.Modules{}, err
	}
	defer cs.storing.Release(1)
	all, _, err := cs.own.read(ctx, job)
	all.Modules.AddAll(cs.usage.Peek(job))
	if cs.shared != nil {
		shared, _, sharedErr := cs.shared.read(ctx, job)
		all.Modules.AddAll(shared.Modules)
		err = errors.Join(err, sharedErr)
	}
	return all.Modules, err
}

// storeMessages adds what this host has counted for a running canary, and returns the sum of all hosts.
func (cs *counting) storeMessages(ctx context.Context, j job) (record.Counts, error) {
	return j.canary.stage.Store(func(own record.Counts) (record.Counts, error) {
		all, err := cs.counter(j.deployed).change(ctx, j.record.Job, func(c *counts) bool {
			if c.Canary != j.canary.id && c.Revision > j.record.Revision { // other hosts already run a later canary
				return false
			}
			if c.Canary != j.canary.id {
				*c = counts{Modules: c.Modules, Canary: j.canary.id, Revision: j.record.Revision}
			}
			c.Messages.Add(own)
			return own != record.Counts{}
		})
		if all.Canary != j.canary.id {
			return record.Counts{}, err
		}
		return all.Messages, err
	})
}

// known returns the stored counts of a running canary, for people. They are zero if they cannot be read.
func (cs *counting) known(ctx context.Context, r record.Record, deployed bool) record.Counts {
	if r.Running() == nil {
		return record.Counts{}
	}
	all, _, err := cs.counter(deployed).read(ctx, r.Job)
	if err != nil {
		cs.log.Warn("could not read the counts of a canary", logkey.Job, r.Job, logkey.Error, err)
	}
	if all.Canary != r.Canary.ID {
		return record.Counts{}
	}
	return all.Messages
}

// uncounted is how long after its last message a version may still have durable messages that no host has counted.
const uncounted = time.Hour

// trim drops the versions of a record beyond keep, unless a durable message may need them. That is the case for as long as the
// message's journal is kept. It returns how many versions it has dropped although a dead letter may need them.
func (cs *counting) trim(ctx context.Context, r *record.Record, keep int) (needed int) {
	durable := cs.config().Handlers[r.Job].Durable
	if durable == nil {
		r.Trim(keep, func(record.Version) record.Need { return record.Unneeded })
		return 0
	}
	used, err := cs.usageOf(ctx, r.Job)
	if err != nil {
		cs.log.Warn("could not read which versions durable messages need, so all of them stay", logkey.Job, r.Job, logkey.Error, err)
	}
	needOf := func(v record.Version) record.Need {
		switch u := used[v.Digest]; {
		case err != nil || time.Since(u.Wakes) < min(uncounted, durable.Keep):
			return record.Asleep
		case time.Since(u.Wakes) < durable.Keep:
			return record.ToReplay
		case time.Since(v.Left) < uncounted || (u.Runs > 0 && time.Since(v.Left) < durable.Keep):
			return record.Perhaps
		}
		return record.Unneeded
	}
	before := slices.Clone(r.Versions)
	r.Trim(keep, needOf)
	for _, v := range before {
		if _, stays := r.Version(v.Number); !stays && needOf(v) >= record.ToReplay {
			needed++
		}
	}
	return needed
}

// trimAfterDeploy is trim, and counts the versions that go before their time.
func (cs *counting) trimAfterDeploy(ctx context.Context, r *record.Record, keep int) {
	before := len(r.Versions)
	needed := cs.trim(ctx, r, keep)
	cs.gauges.versions.Dropped(max(needed, min(before, record.Kept)-len(r.Versions)))
}

// checkVersions refuses a new version if the job's record could only take it by dropping one that sleeping messages need.
func (cs *counting) checkVersions(ctx context.Context, r record.Record, v record.Version) error {
	if len(r.Versions) < record.MaxAsleep {
		return nil
	}
	r = r.Clone()
	r.Add(v)
	if cs.trim(ctx, &r, record.Kept); len(r.Versions) <= record.MaxAsleep {
		return nil
	}
	cs.gauges.versions.Refused(1)
	return fail(ErrRefused, "%s has %d versions, which is the most, and sleeping durable messages need them; "+
		"guesthand versions %[1]s shows until when, and a rollback still works", r.Job, record.MaxAsleep)
}
