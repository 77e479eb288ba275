package sql

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/logkey"
)

const (
	// watchEvery is how often the host looks after a database; retryEvery holds while that cannot be reached.
	watchEvery = 5 * time.Second
	retryEvery = 250 * time.Millisecond
	// demotedFor is longer than an interrupted message waits.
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

// watch pings the server, and deletes all old rows of the inbox. It lets runs have the connection between two batches.
func (d *database) watch(ctx context.Context) {
	took, err := d.pool.Probe(ctx)
	if err != nil {
		return // the pool has noted it
	}
	d.slow.note(took)
	d.demoted.forget(demotedFor)
	for more := d.claims.Load(); more && ctx.Err() == nil; {
		err := d.pool.Use(ctx, func(c *pool.Conn) (err error) {
			ctx, cancel := context.WithTimeout(ctx, ownTime)
			defer cancel()
			more, err = d.inbox.clean(ctx, c)
			return err
		})
		if more = more && err == nil; ctx.Err() == nil {
			d.cleaned.note(d.advised(err))
		}
		if err == nil { // so the inbox is there
			d.entry.forget(watchEvery * 4)
		}
	}
}

// State implements capability.Resource.
func (d *database) State() capability.State {
	s, second := d.pool.State(), d.forWorkers.pool.State()
	s.InUse += second.InUse
	s.Idle += second.Idle
	s.Waiting += second.Waiting
	if len(s.Problems) > 0 { // the others follow from it
		return s
	}
	if s.Problems = d.entry.add(s.Problems, "cannot note messages in its inbox"); len(s.Problems) == 0 {
		s.Problems = d.cleaned.add(s.Problems, "cannot clean its inbox")
	}
	if d.pool.ReadOnly() {
		s.Problems = d.demoted.add(s.Problems, "refuses writes")
	}
	s.Problems = d.slow.add(s.Problems, "is slow")
	return s
}

// trouble is the error of the latest try of something.
type trouble struct {
	failing     atomic.Bool
	mu          sync.Mutex
	cause       string
	since, last time.Time
}

func (t *trouble) note(err error) {
	if err == nil && !t.failing.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last = time.Now(); !t.failing.Swap(err != nil) {
		t.since = t.last
	}
	if err != nil {
		t.cause = err.Error()
	}
}

// forget ends a trouble that has not shown for a while.
func (t *trouble) forget(quiet time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.last) > quiet {
		t.failing.Store(false)
	}
}

func (t *trouble) add(all []capability.Problem, what string) []capability.Problem {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.failing.Load() {
		return all
	}
	return append(all, capability.Problem{What: what, Cause: t.cause, Since: t.since})
}

// slowness watches what takes a healthy server milliseconds, whatever the handlers ask of it: pings and commits.
type slowness struct {
	trouble
	inRow atomic.Int64
}

const (
	slowAnswer = time.Second
	// slowAnswers in a row are more than bad luck.
	slowAnswers = 2
)

func (s *slowness) note(took time.Duration) {
	switch {
	case took < slowAnswer:
		s.inRow.Store(0)
		s.trouble.note(nil)
	case s.inRow.Add(1) >= slowAnswers:
		s.trouble.note(fmt.Errorf("a ping or a commit took %s", took.Round(time.Millisecond)))
	}
}
