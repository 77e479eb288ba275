package shipping

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/cas"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/internal/shipping/seal"
	"github.com/guesthand/guesthand/host/internal/shipping/usage"
	"github.com/guesthand/guesthand/host/logkey"
)

// counts is what the versions of a job have done. All hosts add to it, so it outlives each of them.
type counts struct {
	Modules usage.Modules `json:"modules"`
	// Canary is the id of the latest canary, and Revision that of a record in which it runs.
	Canary   string        `json:"canary,omitempty"`
	Revision int64         `json:"revision,omitempty"`
	Messages record.Counts `json:"messages,omitzero"`
}

// counter keeps the counts of jobs in a bucket.
type counter struct {
	bucket cas.ReadBucket
	key    seal.Key // nil on the disk, where the seal only shows damage
}

func (s *Shipper) counter(deployed bool) counter {
	if deployed {
		return s.store.counts
	}
	return s.disk.counts
}

func countsKey(job string) string { return "counts." + record.Key(job) }

// read returns a job's counts. Counts that are damaged or forged begin again at zero.
func (c counter) read(ctx context.Context, job string) (all counts, text []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	if text, err = cas.Read(ctx, c.bucket, []byte(countsKey(job))); err == nil {
		err = c.key.Unmarshal(countsKey(job), text, &all)
	}
	if errors.Is(err, seal.ErrForeign) {
		err = nil
	}
	if all.Modules == nil {
		all.Modules = usage.Modules{}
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
		text, err := c.key.Marshal(countsKey(job), all)
		if err != nil {
			return err
		}
		return cas.Swap(ctx, c.bucket, []byte(countsKey(job)), old, text, 0)
	})
	return all, err
}

// storeUsage adds what this host has counted for a job. It forgets the modules that the job no longer has.
func (s *Shipper) storeUsage(ctx context.Context, job string) error {
	r, deployed := s.recordOf(job)
	taken := s.Usage.Take(job)
	_, err := s.counter(deployed).change(ctx, job, func(c *counts) bool {
		c.Modules.AddAll(taken)
		if len(c.Modules) > len(r.Versions)+record.Kept { // the rest is for modules that only other hosts know yet
			maps.DeleteFunc(c.Modules, func(digest string, _ usage.Usage) bool {
				return !slices.ContainsFunc(r.Versions, func(v record.Version) bool { return v.Digest == digest })
			})
		}
		return true
	})
	if err != nil {
		s.Usage.GiveBack(job, taken)
	}
	return err
}

// usageOf returns the usage of a job's modules: from the store, from this host's files, and what is not stored yet.
func (s *Shipper) usageOf(ctx context.Context, job string) (usage.Modules, error) {
	s.chores.storing.RLock()
	defer s.chores.storing.RUnlock()
	all, _, err := s.disk.counts.read(ctx, job)
	all.Modules.AddAll(s.Usage.Peek(job))
	if s.store != nil {
		shared, _, sharedErr := s.store.counts.read(ctx, job)
		all.Modules.AddAll(shared.Modules)
		err = errors.Join(err, sharedErr)
	}
	return all.Modules, err
}

// storeMessages adds what this host has counted for a running canary, and returns the sum of all hosts.
func (s *Shipper) storeMessages(ctx context.Context, j job) (record.Counts, error) {
	return j.canary.stage.Store(func(own record.Counts) (record.Counts, error) {
		all, err := s.counter(j.deployed).change(ctx, j.record.Job, func(c *counts) bool {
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

// knownCounts returns the stored counts of a running canary, for people. They are zero if they cannot be read.
func (s *Shipper) knownCounts(ctx context.Context, r record.Record, deployed bool) record.Counts {
	if r.Running() == nil {
		return record.Counts{}
	}
	all, _, err := s.counter(deployed).read(ctx, r.Job)
	if err != nil {
		s.log.Warn("could not read the counts of a canary", logkey.Job, r.Job, logkey.Error, err)
	}
	if all.Canary != r.Canary.ID {
		return record.Counts{}
	}
	return all.Messages
}

// uncounted is how long after its last message a version may still have durable messages that no host has counted.
const uncounted = time.Hour

// trim drops the versions of a record beyond keep, unless a durable message may need them. That is the case for as long as the
// message's journal is kept.
func (s *Shipper) trim(ctx context.Context, r *record.Record, keep int) {
	durable := s.config().Handlers[r.Job].Durable
	if durable == nil {
		r.Trim(keep, func(record.Version) record.Need { return record.Unneeded })
		return
	}
	used, err := s.usageOf(ctx, r.Job)
	if err != nil {
		s.log.Warn("could not read which versions durable messages need, so all of them stay", logkey.Job, r.Job, logkey.Error, err)
	}
	r.Trim(keep, func(v record.Version) record.Need {
		switch u := used[v.Digest]; {
		case err != nil || time.Since(u.Wakes) < min(uncounted, durable.Keep):
			return record.Asleep
		case time.Since(u.Wakes) < durable.Keep:
			return record.ToReplay
		case time.Since(v.Left) < uncounted || (u.Runs > 0 && time.Since(v.Left) < durable.Keep):
			return record.Perhaps
		}
		return record.Unneeded
	})
}

// checkVersions refuses a new version if the job's record could only take it by dropping one that sleeping messages need.
func (s *Shipper) checkVersions(ctx context.Context, r record.Record, v record.Version) error {
	if len(r.Versions) < record.MostAsleep {
		return nil
	}
	r = r.Clone()
	r.Add(v)
	if s.trim(ctx, &r, record.Kept); len(r.Versions) <= record.MostAsleep {
		return nil
	}
	return fail(ErrRefused, "%s has %d versions, which is the most, and sleeping durable messages need them; "+
		"guesthand versions %[1]s shows until when, and a rollback still works", r.Job, record.MostAsleep)
}
