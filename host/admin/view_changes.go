package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations/service"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// The methods of view that change something, and their checks.

const unknownMessage = "a message that no host knows for this job"

// allowMessage refuses an id that no message of the job has, if the caller is limited to jobs. The answer does not depend on
// the messages of other jobs.
func (v view) allowMessage(ctx context.Context, queue, job, id string) error {
	c := callerIn(ctx)
	if c.Covers(queue, "") {
		return nil
	}
	f := ledger.Filter{Queue: queue, Job: job, ID: id, Limit: 1}
	waiting, err := v.AllWaiting(ctx, f)
	if err != nil {
		return err
	}
	runs, err := v.AllRuns(ctx, f)
	if err != nil && !errors.Is(err, host.ErrNoLedger) {
		return err
	}
	if len(waiting.Items)+len(runs.Items) == 0 {
		return c.Outside(unknownMessage)
	}
	return nil
}

// allowLetter looks up the job of a dead letter, if the caller is limited to jobs.
func (c caller) allowLetter(ctx context.Context, d drivers.DeadLetters, queue, entry string) error {
	if c.Covers(queue, "") {
		return nil
	}
	letters, err := d.GetDead(ctx, entry) // which also finds the ids of messages
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	switch i := slices.IndexFunc(letters, func(l drivers.DeadLetter) bool { return l.Entry == entry }); {
	case i < 0:
		return noLetter(entry)
	case !c.seesLetter(queue, letters[i]):
		return c.Outside("a dead letter of another job")
	}
	return nil
}

func noLetter(entry string) error {
	return fmt.Errorf("dead letter %.200q: %w", entry, drivers.ErrNotFound)
}

// allowBatch returns the queue of a batch, or "" if the caller has no limit.
func (v view) allowBatch(ctx context.Context, id string) (queue string, err error) {
	if !callerIn(ctx).Limited() {
		return "", nil
	}
	visible, err := v.Batches(ctx)
	if i := slices.IndexFunc(visible, func(b host.Batch) bool { return b.ID == id }); i >= 0 {
		return visible[i].Queue, err
	}
	return "", cmp.Or(err, fmt.Errorf("batch %s: %w", id, drivers.ErrNotFound))
}

func (v view) Cancel(ctx context.Context, queue string, t host.Target) (host.Cancelled, error) {
	t, err := v.ownTarget(ctx, queue, t)
	if err == nil {
		err = v.spareOthers(ctx, queue, t)
	}
	if err != nil {
		return "", err
	}
	state, err := service.TargeterOf(v.host).CancelTarget(ctx, queue, t)
	return state, v.refuseUnknown(ctx, queue, t, err)
}

func (v view) Promote(ctx context.Context, queue string, t host.Target) error {
	t, err := v.ownTarget(ctx, queue, t)
	if err == nil {
		err = v.spareOthers(ctx, queue, t)
	}
	if err != nil {
		return err
	}
	return v.refuseUnknown(ctx, queue, t, service.TargeterOf(v.host).PromoteTarget(ctx, queue, t))
}

// refuseUnknown turns "not found" into a refusal if the caller is limited to jobs, and none of those has had the id.
func (v view) refuseUnknown(ctx context.Context, queue string, t host.Target, err error) error {
	if !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	var refusal error
	for _, job := range t.Jobs {
		if refusal = v.allowMessage(ctx, queue, job, t.ID); refusal == nil {
			break
		}
	}
	return cmp.Or(refusal, err)
}

func (v view) Pause(ctx context.Context, p worker.Pause) error {
	if err := callerIn(ctx).Allow(p.Queue, p.Job); err != nil {
		return err
	}
	return v.host.Pause(ctx, p)
}

func (v view) Resume(ctx context.Context, p worker.Pause) error {
	if err := callerIn(ctx).Allow(p.Queue, p.Job); err != nil {
		return err
	}
	return v.host.Resume(ctx, p)
}

func (v view) StartBatch(ctx context.Context, verb host.Verb, s host.Selection, wait time.Duration) (host.Batch, error) {
	c := callerIn(ctx)
	if c.Covers(s.Queue, "") {
		return v.host.StartBatch(ctx, verb, s, wait)
	}
	switch {
	case !c.Touches(s.Queue), s.Job != "" && !c.Covers(s.Queue, s.Job):
		return host.Batch{}, c.Allow(s.Queue, s.Job)
	case wait > maxLimitedWait:
		return host.Batch{}, fmt.Errorf("%w: token %s may let a batch wait for at most %s", drivers.ErrInvalid, c.Name, maxLimitedWait)
	}
	if _, own := v.host.(deploys.Host); !own { // another program's host does not know a dead.Reach
		return host.Batch{}, c.Allow(s.Queue, "")
	}
	reach := dead.Reach{Token: c.Name, Has: func(l drivers.DeadLetter) bool { return c.seesLetter(s.Queue, l) }}
	return v.host.StartBatch(dead.Within(ctx, reach), verb, s, wait)
}

// maxLimitedWait bounds how long a token that lacks the whole queue keeps a place in the host's list of batches idle.
const maxLimitedWait = time.Minute

func (v view) StopBatch(ctx context.Context, id string) error {
	if _, err := v.allowBatch(ctx, id); err != nil {
		return err
	}
	return v.host.StopBatch(ctx, id)
}

func (v view) BatchLetters(ctx context.Context, id string, f func(drivers.DeadLetter) error) error {
	queue, err := v.allowBatch(ctx, id)
	if err != nil {
		return err
	}
	return v.host.BatchLetters(ctx, id, func(l drivers.DeadLetter) error {
		if c := callerIn(ctx); !c.Covers(queue, "") && !c.seesLetter(queue, l) { // the token's limit has changed since
			return c.Outside("a dead letter of another job")
		}
		return f(l)
	})
}
