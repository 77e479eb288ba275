// Package canary is the stage that gives a share of a job's messages to a new version, at no cost to the messages.
//
// If the run of the canary fails, the serving version runs the message in the same attempt. The failed run is discarded: its
// transaction is rolled back, its follow-up messages are dropped, and the message's tally does not have it.
package canary

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/internal/stage"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
)

// Canary is a canary on this host. Do not change its fields after Table.Set.
type Canary struct {
	Digest string
	Rules  record.Rules
	// Acquire is plugindir.Directory.Acquire for the canary's version.
	Acquire func() (*plugindir.Plugin, plugindir.State)
	Tally
}

// Table has the canary of each job. Its methods may be called concurrently.
type Table struct{ jobs sync.Map }

// Set makes c the canary of a job. With nil, the job has none.
func (t *Table) Set(job string, c *Canary) {
	if c == nil {
		t.jobs.Delete(job)
	} else {
		t.jobs.Store(job, c)
	}
}

// LastVersion returns the digest of the module that a durable message last ran on, or "".
type LastVersion func(context.Context, *stage.Attempt) (string, error)

// Stage returns the feature's stage. If t is nil, no job has a canary.
func Stage(t *Table, last LastVersion) stage.Stage {
	if t == nil {
		return stage.Stage{}
	}
	return stage.Stage{Work: func(ctx context.Context, a *stage.Attempt, steps stage.Steps) *stage.Answer {
		found, ok := t.jobs.Load(a.Job)
		if !ok {
			return steps.Run(ctx, a.Plugin)
		}
		c := found.(*Canary)
		p, answer := c.choose(ctx, a, last)
		switch {
		case answer != nil:
			return answer
		case p == nil:
			return steps.Run(ctx, a.Plugin)
		}
		defer p.Release()
		turn := c.begin()
		counts, answer := c.try(ctx, a, steps, p)
		c.end(turn, counts)
		return answer
	}}
}

// settleTime is how much of a lease that cannot be renewed must be left after the canary's timeout.
const settleTime = 40 * time.Second

// choose returns the canary's version if the message is to run on it. The caller must release it.
func (c *Canary) choose(ctx context.Context, a *stage.Attempt, last LastVersion) (*plugindir.Plugin, *stage.Answer) {
	began, err := last(ctx, a)
	if err != nil {
		a.Queue.Warn("journal "+a.Job, "could not open the journal of a message; it is put back",
			logkey.Job, a.Job, logkey.ID, a.ID, logkey.Error, err)
		return nil, stage.PutBack(admit.Spread(0))
	}
	stays := began == c.Digest && began != a.Digest
	// Only first attempts are drawn, so a canary that kills its host costs a message at most one stall.
	drawn := began == "" && a.Carry.Attempt() == 1 && rand.Float64()*100 < c.Rules.Percent && c.isOpen(c.Rules)
	if !stays && !drawn {
		return nil, nil
	}
	p, state := c.Acquire()
	switch {
	case p == nil && stays && state == plugindir.Loading:
		return nil, stage.PutBack(admit.Spread(0))
	case p == nil:
		return nil, nil
	}
	fits := a.Queue.Info.Caps.Renewable || a.Lease.Lasts(time.Now().Add(p.Handler().Timeout+settleTime))
	if !fits || p.Digest() != c.Digest { // the job may already have its next canary
		p.Release()
		return nil, nil
	}
	return p, nil
}

// try runs a message on the canary, and after a failure on the serving version. It returns how the message counts.
func (c *Canary) try(ctx context.Context, a *stage.Attempt, steps stage.Steps, p *plugindir.Plugin) (record.Counts, *stage.Answer) {
	a.Tentative = true
	answer := steps.Run(ctx, p)
	a.Tentative = false
	if answer != nil {
		return record.Counts{}, answer
	}
	if !failed(a) {
		steps.Publish()
	}
	switch {
	case stage.Succeeded(a.End().End):
		return record.Counts{Succeeded: 1}, nil
	case !failed(a):
		return record.Counts{}, nil
	}
	against := record.Counts{Failed: 1, Message: drivers.Abridge(a.ID, 200), Error: drivers.Abridge(errorOf(a), 1000)}
	interrupted := cutOff(a)
	steps.Discard()
	if answer := steps.Run(ctx, a.Plugin); answer != nil {
		// The failed run has committed, filled the journal or used up the lease. That must count, or such a canary could take over.
		// After an interruption, the likelier cause is a resource that neither version can use.
		if interrupted || ctx.Err() != nil || a.Carry.Failures > 0 {
			return record.Counts{}, answer
		}
		return against, answer
	}
	// The journal of a durable message sends it back to the canary if the serving version makes other calls.
	stayed := a.Digest != a.Plugin.Digest()
	switch {
	case stayed && a.Carry.Failures > 0, cutOff(a): // the former has counted before
		return record.Counts{}, nil
	case failed(a) && !stayed:
		return record.Counts{FailedBoth: 1}, nil
	}
	return against, nil
}

// failed reports whether a run would cost the message an attempt or its place in the queue, or could not start.
func failed(a *stage.Attempt) bool {
	decision := a.Decision()
	return decision.Failure || decision.Verdict == drivers.Dead || (a.Result.Starved && a.End().Cause == abi.Interrupted)
}

// cutOff reports whether the host has ended a run, which then says nothing about the handler.
func cutOff(a *stage.Attempt) bool {
	cause := a.End().Cause
	return cause == abi.Interrupted || cause == abi.LeaseLost || cause == abi.Cancelled
}

func errorOf(a *stage.Attempt) string {
	if a.End().Text == "" {
		return a.End().Word()
	}
	return a.End().Word() + ": " + a.End().Text
}
