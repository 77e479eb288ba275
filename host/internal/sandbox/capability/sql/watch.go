package sql

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

const (
	// watchEvery is how often the host checks a database. While the database cannot be reached, retryEvery applies
	// instead.
	watchEvery = 5 * time.Second
	retryEvery = 250 * time.Millisecond
	// demotedFor is how long a refused write stays in the health report. It is longer than an interrupted message waits
	// for its retry, so the problem stays visible while it lasts.
	demotedFor = 2 * time.Minute
)

// Run implements capability.Resource.
func (d *database) Run(ctx context.Context) {
	tick := time.NewTicker(retryEvery)
	defer tick.Stop()
	var looked time.Time
	for reachable := true; ctx.Err() == nil; {
		if !d.pool.Reachable() || time.Since(looked) >= watchEvery {
			d.watch(ctx)
			d.forWorkers.pool.Trim()
			looked = time.Now()
		}
		switch problems := d.pool.State().Problems; {
		case reachable && len(problems) > 0:
			d.log.Warn("the database cannot be reached; the messages of its handlers wait", logkey.Error, problems[0].Cause)
			reachable = false
		case !reachable && len(problems) == 0:
			d.log.Info("the database is back")
			reachable = true
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// watch pings the server, and deletes all expired rows of the inbox table. It returns the connection to the pool
// between two batches of deletions, so that runs can use it.
func (d *database) watch(ctx context.Context) {
	took, err := d.pool.Probe(ctx)
	if err != nil {
		return // Probe has recorded the error in the pool's state
	}
	d.slow.note(took)
	d.demoted.forget(demotedFor)
	for more := d.claims.Load(); more && ctx.Err() == nil; {
		err := d.pool.Use(ctx, func(c *pool.Conn) (err error) {
			ctx, cancel := context.WithTimeout(ctx, hostStatementTimeout)
			defer cancel()
			more, err = d.inbox.clean(ctx, c)
			return err
		})
		more = more && err == nil
		if ctx.Err() == nil {
			d.cleaned.note(d.withAdvice(err))
		}
		if err == nil { // The inbox table works, so an old failure to claim a message is no longer a problem.
			d.entry.forget(watchEvery * 4)
		}
	}
}

// State implements capability.Resource.
func (d *database) State() capability.State {
	s := d.pool.State()
	second := d.forWorkers.pool.State()
	s.InUse += second.InUse
	s.Idle += second.Idle
	s.Waiting += second.Waiting
	if len(s.Problems) > 0 { // The server cannot be reached, and any other problem would only be a consequence.
		return s
	}
	s.Problems = d.entry.add(s.Problems, "cannot note messages in its inbox")
	if len(s.Problems) == 0 {
		s.Problems = d.cleaned.add(s.Problems, "cannot clean its inbox")
	}
	if d.pool.ReadOnly() {
		s.Problems = d.demoted.add(s.Problems, "refuses writes")
	}
	s.Problems = d.slow.add(s.Problems, "is slow")
	return s
}

// failureState remembers whether the latest try of an operation has failed, why, and since when. It feeds the health
// report.
type failureState struct {
	failing     atomic.Bool
	mu          sync.Mutex
	cause       string
	since, last time.Time
}

func (t *failureState) note(err error) {
	if err == nil && !t.failing.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = time.Now()
	if !t.failing.Swap(err != nil) {
		t.since = t.last
	}
	if err != nil {
		t.cause = err.Error()
	}
}

// forget clears the failure if no try was recorded for the duration quiet.
func (t *failureState) forget(quiet time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.last) > quiet {
		t.failing.Store(false)
	}
}

func (t *failureState) add(all []capability.Problem, what string) []capability.Problem {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.failing.Load() {
		return all
	}
	return append(all, capability.Problem{What: what, Cause: t.cause, Since: t.since})
}

// slowness detects a slow server. It watches pings and commits, which take a healthy server milliseconds whatever the
// handlers do.
type slowness struct {
	failureState
	inRow atomic.Int64
}

const (
	slowAnswer = time.Second
	// slowAnswers is how many answers in a row must be slow before the server is reported as slow.
	slowAnswers = 2
)

func (s *slowness) note(took time.Duration) {
	switch {
	case took < slowAnswer:
		s.inRow.Store(0)
		s.failureState.note(nil)
	case s.inRow.Add(1) >= slowAnswers:
		s.failureState.note(fmt.Errorf("a ping or a commit took %s", took.Round(time.Millisecond)))
	}
}
