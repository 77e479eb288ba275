package customers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/kept"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
	"github.com/guesthand/guesthand/host/logkey"
)

const (
	// settleTime is how long a host waits for the erased messages that it holds. Slower messages leave nothing either.
	settleTime = 10 * time.Second
	pollEvery  = 50 * time.Millisecond
	// problemKind is the kind of the feature's problems.
	problemKind problems.ProblemKind = "erasure"
)

// erasure is a mark with what one host adds to it.
type erasure struct {
	mark
	// learnt is when this host has read the mark. Until then it may have run erased messages, so its runs count until then.
	learnt time.Time
	// workers has the processes of this host whose runs were erased, and late is true if one of these runs ended after the mark.
	workers map[string]bool
	late    bool
	// missed is true if the host was running, but read the mark late. It may have copied results from its file to the store meanwhile.
	missed bool
	// messages has the jobs and ids of erased messages that have no result.
	messages map[[2]string]bool
}

// newErasure returns the erasure of all that a customer has now.
func newErasure(customer string, l limit) *erasure {
	return erasureOf(mark{customer, time.Now().UnixMilli() + 1, l})
}

func erasureOf(m mark) *erasure {
	return &erasure{mark: m, learnt: time.Now(), workers: map[string]bool{}, messages: map[[2]string]bool{}}
}

func (e *erasure) until() time.Time { return time.UnixMilli(max(e.At, e.learnt.UnixMilli()+1)) }

// hasRun reports whether an erasure means a run. own is true if the run is on this host's disk.
func (c *Customers) hasRun(e *erasure, r *ledger.Row, own bool) bool {
	until := e.time()
	if own || e.workers[r.Worker] {
		until = e.until()
	}
	return r.Customer == e.Customer && !r.Finished.After(until) && c.covers(e.limit, r.Queue, r.Job)
}

// resultsOf selects the results of some erasures, and the labels of their messages.
func (c *Customers) resultsOf(own bool, all ...*erasure) kept.Erasure {
	return kept.Erasure{
		End: func(r *ledger.Row) bool {
			return slices.ContainsFunc(all, func(e *erasure) bool { return c.hasRun(e, r, own) })
		},
		Label: func(l kept.Label, ended bool) bool {
			customer := cmp.Or(c.site.Owners.Of(l.Job, l.Sent), c.site.Owners(l.Job).Earlier)
			return slices.ContainsFunc(all, func(e *erasure) bool {
				owned := customer == e.Customer && c.coversEverywhere(e.limit, l.Job) // an older label does not name its queue
				if q := c.site.Config().Queues[l.In]; l.Customer != "" {
					owned = l.Customer == e.Customer && c.covers(e.limit, l.In, q.Route(l.Job))
				}
				return !l.Sent.After(e.time()) && (ended || owned || e.messages[[2]string{l.Job, l.ID}])
			})
		}}
}

func (c *Customers) coversEverywhere(l limit, job string) bool {
	for queue := range c.site.Config().Queues {
		if !c.covers(l, queue, job) {
			return false
		}
	}
	return true
}

// local is how far a host has come with the erasures in the list.
type local struct {
	wake chan struct{}
	// clean is closed when the host's disk has had the erasures of the first list that it could read.
	clean chan struct{}
	// overtaken is true if a mark has come during an attempt. The ledger lacks that attempt, but it may have left a result or values.
	overtaken atomic.Bool
	// Only followErasures uses these. onDisk is the time of the last erasure that this process has carried out on its disk.
	opened bool
	onDisk int64

	mu      sync.Mutex
	pending []*erasure
	// seen and done are the times of the last erasure that the host has read, and of the last one that it has carried out.
	seen, done int64
	hasRead    bool // a list
	failure    error
	since      time.Time // of failure
}

// progress is a host's answer to the question how far it has come.
type progress struct {
	Host  string `json:"host"`
	Done  int64  `json:"done"`
	Error string `json:"error,omitempty"`
}

func (l *local) progress(host string) progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure != nil {
		return progress{host, l.done, l.failure.Error()}
	}
	return progress{Host: host, Done: l.done}
}

func (l *local) learn(erased []mark) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range erased {
		if m.At > l.seen {
			e := erasureOf(m)
			e.missed = l.hasRead && e.learnt.Sub(m.time()) >= sweepDelay
			l.pending = append(l.pending, e)
			l.seen = m.At
			l.failure = nil // the leader of this erasure waits for the next try
		}
	}
	l.hasRead = true
	chans.Ring(l.wake)
}

func (l *local) problems(map[string]error) []problems.Problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil {
		return nil
	}
	return []problems.Problem{problems.New(problemKind, "", "", fmt.Sprintf("this host cannot erase a customer: %v", l.failure), l.since)}
}

// followErasures carries out the erasures that this host has read, and repeats them after a failure.
func (c *Customers) followErasures(ctx context.Context) {
	l := &c.local
	for again := (<-chan time.Time)(nil); ; {
		select {
		case <-l.wake:
		case <-again:
		case <-ctx.Done():
			return
		}
		l.mu.Lock()
		pending := slices.Clone(l.pending)
		l.mu.Unlock()
		err := c.eraseHere(ctx, pending)
		if ctx.Err() != nil {
			return
		}
		l.mu.Lock()
		if again = nil; err != nil {
			if l.since.IsZero() {
				c.site.Log.Error("could not erase a customer on this host, trying again", logkey.Error, err)
			}
			l.since = cmp.Or(l.since, time.Now())
			again = time.After(sharedlist.ReadEvery)
		} else if len(pending) > 0 {
			l.done, l.pending, l.since = pending[len(pending)-1].At, l.pending[len(pending):], time.Time{}
		}
		l.failure = err
		l.mu.Unlock()
	}
}

// eraseHere erases this host's disk, and then what the host may have written elsewhere before it has read the marks.
func (c *Customers) eraseHere(ctx context.Context, pending []*erasure) error {
	if err := c.eraseDiskOnce(ctx, pending); err != nil {
		return err
	}
	if !c.local.opened {
		c.local.opened = true
		close(c.local.clean)
	}
	if missed := slices.DeleteFunc(slices.Clone(pending), func(e *erasure) bool { return !e.missed }); len(missed) > 0 {
		if _, err := c.results.EraseShared(ctx, c.resultsOf(false, missed...)); err != nil {
			return err
		}
	}
	for _, e := range pending {
		if len(e.workers) > 0 {
			_, err := c.history.Erase(ctx, c.inHistory(e, e.until(), slices.Collect(maps.Keys(e.workers))))
			if err != nil {
				return err
			}
		}
		if e.late {
			if err := c.eraseShared(ctx, e, &sweep{}); err != nil {
				return err
			}
		}
		c.forget(e.Customer)
	}
	return nil
}

// eraseDiskOnce leaves out the erasures that the disk has had, because the customer's name may be in use again.
func (c *Customers) eraseDiskOnce(ctx context.Context, pending []*erasure) error {
	if len(pending) == 0 {
		return nil
	}
	book := c.site.Lookup().Ledger
	noted, err := ledger.ErasedUntil(ctx, book)
	pending = slices.DeleteFunc(slices.Clone(pending), func(e *erasure) bool { return e.At <= max(noted, c.local.onDisk) })
	if err != nil || len(pending) == 0 {
		return err
	}
	if book == nil && !c.local.opened { // without a ledger, each start repeats all erasures
		for _, e := range pending {
			e.learnt = e.time()
		}
	}
	c.awaitHeld(ctx)
	if c.local.overtaken.Swap(false) {
		for _, e := range pending {
			e.late, e.workers[c.site.Name] = true, true
		}
	}
	if err := c.eraseDisk(ctx, pending); err != nil {
		return err
	}
	last := pending[len(pending)-1].At
	if err := ledger.NoteErasedUntil(ctx, book, last); err != nil {
		return err
	}
	c.local.onDisk = last
	return nil
}

func (c *Customers) inHistory(e *erasure, until time.Time, workers []string) pghistory.Erasure {
	return pghistory.Erasure{Customer: e.Customer, Until: until, Workers: workers,
		Covers: func(queue, job string) bool { return c.covers(e.limit, queue, job) }}
}

// awaitHeld waits for the settlements of erased messages, because a decision from before the mark can still leave something.
func (c *Customers) awaitHeld(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	w := c.site.Host.Worker()
	for holds := true; holds && clock.Sleep(ctx, pollEvery); {
		holds = false
		for name, q := range w.StageQueues() {
			w.EachHeld(name, func(d *drivers.Delivery) { holds = holds || c.Erased(q, d) })
		}
	}
}

func (c *Customers) eraseDisk(ctx context.Context, pending []*erasure) error {
	of := map[string][]*erasure{}
	for _, e := range pending {
		of[e.Customer] = append(of[e.Customer], e)
	}
	jobs := map[string]bool{}
	_, err := ledger.Erase(ctx, c.site.Lookup().Ledger, ledger.Erasure{Customers: slices.Collect(maps.Keys(of)),
		Meant: func(r *ledger.Row) (meant bool) {
			for _, e := range of[r.Customer] {
				if c.hasRun(e, r, true) {
					meant, e.workers[r.Worker], jobs[r.Job] = true, true, true
					e.late = e.late || r.Finished.After(e.time())
				}
			}
			return meant
		}})
	for job := range jobs {
		c.site.Host.Worker().ForgetFailure(job)
	}
	if err == nil {
		_, err = c.results.EraseHere(ctx, c.resultsOf(true, pending...))
	}
	if err == nil {
		err = c.eraseRecords(ctx)
	}
	return err
}

// countHere counts what an erasure would delete on this host's disk.
func (c *Customers) countHere(ctx context.Context, e *erasure) (n Counts, err error) {
	n.Runs, err = ledger.Erase(ctx, c.site.Lookup().Ledger, ledger.Erasure{Customers: []string{e.Customer}, DryRun: true,
		Meant: func(r *ledger.Row) bool { return c.hasRun(e, r, true) }})
	if err == nil {
		results := c.resultsOf(true, e)
		results.DryRun = true
		n.Results, err = c.results.EraseHere(ctx, results)
	}
	return n, err
}

// forget drops what this host has read of a customer's dead letters and waiting messages.
func (c *Customers) forget(customer string) {
	c.site.Host.Worker().ForgetCustomer(customer)
	c.site.Host.Leftovers.ForgetCauses(customer)
}
