// Package canary is the stage that gives a share of a job's messages to a new version, at no cost to the messages.
//
// If the run of the canary fails, the serving version runs the message in the same attempt. The failed run is discarded: its
// transaction is rolled back, its follow-up messages are dropped, and the message's tally does not have it.
//
// choose.go says which messages the canary gets, and try.go what becomes of them. share.go bounds what its runs occupy, and
// tally.go counts and interrupts them. history.go keeps the messages that neither version can finish.
package canary

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// Canary is a canary on this host. Do not change its fields after Table.Set.
type Canary struct {
	ID, Digest string
	Rules      record.Rules
	// Acquire is plugindir.Directory.Acquire for the canary's version.
	Acquire func() (*plugindir.Plugin, plugindir.State)
	Tally

	share share
	// owed counts the messages that were drawn while the canary had no room. Later messages take their places.
	owed atomic.Int32
}

// Table has the canary of each job. Its methods may be called concurrently.
type Table struct {
	jobs      sync.Map // of *Canary
	kept      sync.Map // of Kept, by job
	untrusted sync.Map // of []string, by job; see SetRejected
}

// Set makes c the canary of a job. With nil, the job has none.
func (t *Table) Set(job string, c *Canary) {
	if c == nil {
		t.jobs.Delete(job)
		return
	}
	c.share.init()
	t.jobs.Store(job, c)
}

// SetRejected names the modules of a job that have only been canaries. Durable messages may still go on with them.
func (t *Table) SetRejected(job string, digests []string) {
	if len(digests) == 0 {
		t.untrusted.Delete(job)
	} else {
		t.untrusted.Store(job, digests)
	}
}

// ranRejected reports whether the journal of a durable message has sent its run to such a module.
func (t *Table) ranRejected(a *stage.Attempt) bool {
	if a.Digest == a.Plugin.Digest() {
		return false
	}
	found, _ := t.untrusted.Load(a.Job)
	digests, _ := found.([]string)
	return slices.Contains(digests, a.Digest)
}

// of returns the canary of a job, or nil.
func (t *Table) of(job string) *Canary {
	found, _ := t.jobs.Load(job)
	c, _ := found.(*Canary)
	return c
}

// Options has what the stage must know about other features.
type Options struct {
	// LastVersion returns the digest of the module that a durable message last ran on, or "".
	LastVersion func(context.Context, *stage.Attempt) (string, error)
	// Serving returns the digest of the module that now gets the job's messages on this host, or "".
	Serving   func(job string) string
	Resources resources.Set
	// Hosts returns how many hosts have the shared limits of a queue in common.
	Hosts func(queue string) int
}

type feature struct {
	*Table
	Options
}

// Stage returns the feature's stage.
func Stage(t *Table, o Options) stage.Stage {
	f := feature{t, o}
	return stage.Stage{Place: stage.First, BeforeAdmission: f.holdBack, EarlyRule: f.awaitRoom, Work: f.work, Settled: countLast}
}

func (f feature) work(ctx context.Context, a *stage.Attempt, steps stage.Steps) *stage.Answer {
	c := f.of(a.Job)
	h := historyOf(a)
	if c != nil {
		t, answer := f.choose(ctx, a, c, h)
		if answer != nil {
			return answer
		}
		if t != nil {
			return t.try(ctx, steps)
		}
	}
	if h.waits {
		return f.wait(a, h)
	}
	if h.committed {
		return resume(ctx, a, steps)
	}
	a.Canary = h.inheritance(c)
	if answer := steps.Run(ctx, a.Plugin); answer != nil {
		return answer
	}
	if f.ranRejected(a) {
		shortenPause(a)
		h.strange = true
	}
	switch {
	case h.spare(a, c) || !unknown(a):
	case f.replaced(a):
		spare(a, h.replacedNote())
	case c.mayTry(a, h):
		spare(a, h.offeredNote())
	}
	return nil
}
