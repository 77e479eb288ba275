// Package kvstage is the stage that changes a handler's stored values after the host's verdict, as the run has planned.
package kvstage

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/kv"
)

// Stage returns the feature's stage. It must be the last one, because earlier stages can still change the verdict. Every
// message passes it, because a program with its own worker may give a bucket to a handler without the setting kv.
func Stage() stage.Stage {
	return stage.Stage{
		BeforeRun: func(_ context.Context, a *stage.Attempt) *stage.Answer {
			if a.Input.Bucket != nil {
				a.Input.Bucket = &Bucket{Bucket: a.Input.Bucket}
			}
			return nil
		},
		Discard: func(a *stage.Attempt) { applyPlan(a, kv.Retry) }, // the message runs again, whatever the run has asked for
		Persist: persist,
	}
}

// persist never changes the attempt's End. The work of the run is done or has failed, whatever becomes of its values.
func persist(a *stage.Attempt) *stage.End {
	switch settlement := a.Decision().Verdict; {
	case settlement == 0: // the lease is lost, so another host decides
	case settlement == drivers.Requeue:
		applyPlan(a, kv.Retry)
	case stage.Succeeded(a.End().End):
		applyPlan(a, kv.Success)
	default:
		applyPlan(a, kv.Dead)
	}
	return nil
}

// applyPlan makes the changes that the run has planned for a verdict.
func applyPlan(a *stage.Attempt, verdict kv.Verdict) {
	b, ok := a.Input.Bucket.(*Bucket)
	if !ok || b.planned == nil {
		return
	}
	err := stage.TryUntil(a.Queue.Deadline(), func(ctx context.Context) error { return b.Apply(ctx, verdict) })
	if err != nil {
		a.Queue.Warn("planned values "+a.Job, "could not change stored values after a run; a job's id or lock may last too long or too short",
			logkey.Job, a.Job, logkey.ID, a.ID, logkey.Error, err)
	}
}

// Bucket is the bucket of one run. It collects the changes that the run plans.
type Bucket struct {
	drivers.Bucket
	planned map[kv.Verdict]*changes
}

// changes has the changes for one verdict, in the order in which the run has first named their keys.
type changes struct {
	keys  []string
	byKey map[string]kv.Change
}

// Plan implements kv.Planner.
func (b *Bucket) Plan(verdict kv.Verdict, change kv.Change) {
	if b.planned == nil {
		b.planned = map[kv.Verdict]*changes{}
	}
	c := b.planned[verdict]
	if c == nil {
		c = &changes{byKey: map[string]kv.Change{}}
		b.planned[verdict] = c
	}
	if _, known := c.byKey[change.Key]; !known {
		c.keys = append(c.keys, change.Key)
	}
	c.byKey[change.Key] = change
}

// Apply makes the changes that follow a verdict. After an error, another call makes the changes that are left. A change that
// the store refuses does not hold up the later ones.
func (b *Bucket) Apply(ctx context.Context, verdict kv.Verdict) error {
	c := b.planned[verdict]
	if c == nil {
		return nil
	}
	var refused error
	for i, key := range c.keys {
		switch err := b.change(ctx, c.byKey[key]); {
		case errors.Is(err, drivers.ErrQuota) || drivers.Refused(err):
			refused = stage.Refusal{Err: err}
		case err != nil:
			c.keys = slices.Delete(c.keys, 0, i)
			return err
		}
	}
	c.keys = nil
	return refused
}

func (b *Bucket) change(ctx context.Context, c kv.Change) error {
	key := []byte(c.Key)
	if !c.Expires {
		return b.Put(ctx, key, c.Value, c.TTL)
	}
	value, err := b.Get(ctx, key)
	switch {
	case err != nil || !bytes.Equal(value, c.Value):
	case c.TTL > 0:
		err = b.Put(ctx, key, value, c.TTL)
	default:
		err = b.Delete(ctx, key)
	}
	if errors.Is(err, drivers.ErrNotFound) {
		return nil
	}
	return err
}
