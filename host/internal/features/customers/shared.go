package customers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/whose"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// Counts is how much a customer has.
type Counts struct {
	Values  int `json:"values"`
	Waiting int `json:"waiting"` // also delayed messages
	Dead    int `json:"dead"`
	Results int `json:"results"`
	// Runs are those in the ledgers of the hosts, with their logs. History has many of the same runs.
	Runs    int `json:"runs"`
	History int `json:"history"`
}

// sweep is one pass over what the hosts share.
type sweep struct {
	dryRun bool // only counts
	Counts
	notes []string
}

func (s *sweep) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.notes, text) {
		s.notes = append(s.notes, text)
	}
}

// queuesIn returns the queues that have a job within a limit.
func (c *Customers) queuesIn(l limit) (some []*stage.Queue) {
	all := c.site.Host.Worker().StageQueues()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if (api.Caller{Places: l.Places}).Touches(name) {
			some = append(some, all[name])
		}
	}
	return some
}

// eraseShared deletes what the brokers have of an erasure. It goes on after a failure, so that as little as possible stays.
func (c *Customers) eraseShared(ctx context.Context, e *erasure, s *sweep) error {
	var errs []error
	for _, q := range c.queuesIn(e.limit) {
		// A waiting message can still become a dead letter on a host that has not read the mark, so those come last.
		if err := errors.Join(c.eraseWaiting(ctx, q, e, s), c.eraseDead(ctx, q, e, s)); err != nil {
			errs = append(errs, fmt.Errorf("queue %s: %w", q.Name, err))
		}
	}
	for _, j := range c.jobsOf(e.Customer, e.limit) {
		if j.Removed || s.dryRun { // a handler that serves was deployed after the mark
			errs = append(errs, c.eraseValues(ctx, j, s))
		}
	}
	results := c.resultsOf(false, e)
	results.DryRun = s.dryRun
	n, err := c.results.EraseShared(ctx, results)
	s.Results += n
	return errors.Join(append(errs, err, c.eraseCohorts(ctx, e, s))...)
}

func (c *Customers) eraseCohorts(ctx context.Context, e *erasure, s *sweep) error {
	found, err := feature.Of[cohorts.Cohorts](c.site.Parts).Erase(ctx, cohort.Erasure{Customer: e.Customer, Until: e.time(), DryRun: s.dryRun,
		Covers: func(queue, job string) bool { return c.covers(e.limit, queue, job) }})
	s.Results += found.Results
	s.Waiting += found.Closing
	if found.Unowned {
		s.note("an older guesthand has stored results of cohorts without their customers; they stay until their cohorts are deleted")
	}
	return err
}

func (c *Customers) eraseWaiting(ctx context.Context, q *stage.Queue, e *erasure, s *sweep) error {
	const later = "the broker of queue %s cannot list or delete all waiting messages; hosts drop those of the customer on delivery"
	driver, err := c.site.Queue(ctx, q.Name)
	if err != nil {
		return err
	}
	lister, lists := driver.(drivers.Lister)
	if !lists {
		s.note(later, q.Name)
		return nil
	}
	meant := func(d *drivers.Delivery) bool { return c.means(e.mark, q, d) && q.Customer(d) == e.Customer }
	var failed error
	visit := func(m *drivers.Listed) bool {
		// A list has only the beginning of a payload, which may not name the customer.
		unsure := m.Size > len(m.Payload) && whose.InPayload(q.Host.Config(), q.Config()) && q.Customer(&m.Delivery) == ""
		if !unsure && !meant(&m.Delivery) {
			return true
		}
		if !unsure && s.dryRun {
			s.Waiting++
			return true
		}
		finder := lister.At(m.Entry, meant)
		act := c.site.Parts.Canceller(q.Name, driver, finder).DropWaiting
		if s.dryRun {
			act = finder.FindWaiting
		}
		found, err := act(ctx, m.ID)
		s.Waiting += len(found)
		switch {
		case errors.Is(err, drivers.ErrUnsupported):
			s.note(later, q.Name)
		case errors.Is(err, drivers.ErrNotFound): // a host has it, and drops it
		case err != nil:
			failed = err
		case !s.dryRun:
			e.messages[[2]string{m.Job, m.ID}] = true
			c.site.Host.Worker().Cancelled(q.Name, found) // for their cohorts and journals
		}
		return failed == nil
	}
	for _, delayed := range []bool{true, false} { // in the order in which messages move
		if err := peers.Scan(ctx, driver, delayed, visit); errors.Is(err, drivers.ErrUnsupported) {
			s.note(later, q.Name)
		} else if err != nil || failed != nil {
			return errors.Join(err, failed)
		}
	}
	return nil
}

// eachLetter calls visit for each dead letter of a queue, also as a message. It returns what changes the letters.
func (c *Customers) eachLetter(ctx context.Context, queue string, visit func(drivers.DeadLetter, *drivers.Delivery) error) (
	drivers.DeadLetters, error) {
	letters, err := c.site.Host.Leftovers.Dead(ctx, queue)
	if err != nil {
		return nil, err
	}
	var failed error
	err = dead.Read(ctx, letters, "", func(l drivers.DeadLetter) bool {
		failed = visit(l, &drivers.Delivery{ID: l.ID, Job: l.Job, Headers: l.Headers, Payload: l.Payload, EnqueuedAt: l.Enqueued})
		return failed == nil
	})
	return letters, errors.Join(err, failed)
}

func (c *Customers) eraseDead(ctx context.Context, q *stage.Queue, e *erasure, s *sweep) error {
	var entries []string
	letters, err := c.eachLetter(ctx, q.Name, func(l drivers.DeadLetter, d *drivers.Delivery) error {
		if !c.means(e.mark, q, d) || q.Customer(d) != e.Customer {
			return nil
		}
		entries = append(entries, l.Entry)
		if s.dryRun {
			return nil
		}
		return c.site.Host.Leftovers.EraseJournal(ctx, q.Name, l) // first, because only the letter leads to it
	})
	if errors.Is(err, drivers.ErrUnsupported) {
		s.note("the broker of queue %s cannot list its dead letters; delete those of the customer there", q.Name)
		return nil
	}
	if !q.Info.Caps.BrowseDead {
		s.note("the broker of queue %s may show only a part of its dead letters; repeat the erasure until it finds none", q.Name)
	}
	s.Dead += len(entries)
	for i := 0; i < len(entries) && err == nil && !s.dryRun; i++ {
		if err = letters.DropDead(ctx, entries[i]); errors.Is(err, drivers.ErrNotFound) {
			err = nil
		}
	}
	return err
}

// eraseValues repeats what a removal does, because a host that was away may have stored values since.
func (c *Customers) eraseValues(ctx context.Context, j shipping.OwnedJob, s *sweep) (err error) {
	bucket := c.site.Bucket(c.site.Config().Store.Broker, drivers.BucketOptions{Name: j.Bucket(), Existing: true})
	if s.dryRun {
		var size drivers.BucketSize
		size, err = bucket.Size(ctx)
		s.Values += size.Keys
	} else {
		err = bucket.Clear(ctx)
	}
	if err != nil && !errors.Is(err, drivers.ErrNotFound) { // a handler that has stored nothing has no bucket
		return fmt.Errorf("the values of %s: %w", j.Job, err)
	}
	return nil
}
