package host

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/hint"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/plugindir"
	"github.com/guesthand/guesthand/host/worker"
)

// Operations implements Service on brokers and ledger, with or without a running host.
type Operations struct {
	config   func() *config.Config
	brokers  *Brokers
	ledger   *ledger.Ledger
	pauses   func() (*worker.Pauses, error)
	worker   *worker.Worker          // nil if no host runs
	fleets   map[string]*fleet.Fleet // by broker
	journals *journals
	batches  batches
}

var _ Service = (*Operations)(nil)

// NewOperations returns the operations for commands while no host runs.
func NewOperations(c *config.Config, b *Brokers, l *ledger.Ledger) *Operations {
	o := &Operations{config: func() *config.Config { return c }, brokers: b, ledger: l, journals: newJournals(b, c, b.options.Logger),
		pauses: untilSuccess(func() (*worker.Pauses, error) { return worker.OpenPauses(pausesFile(c)) })}
	o.fleets = newFleets(c, b, fleet.Options{ID: rand.Text(), Name: b.options.Worker, Logger: b.options.Logger},
		func(broker string, s shared) error { return o.sharePauses(broker, s.Pauses) })
	return o
}

// Close stops all batches. It does not close brokers and ledger.
func (o *Operations) Close() { o.batches.close() }

// Send implements Service.
func (o *Operations) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return nil, err
	}
	sent := make([]drivers.Sent, len(ms))
	var valid []drivers.Message
	var places []int
	for i, m := range ms {
		sent[i].ID = m.ID
		if sent[i].Err = m.Headers.CheckProducer(); sent[i].Err == nil {
			valid = append(valid, m)
			places = append(places, i)
		}
	}
	subqueues, err := worker.SetAside(ctx, o.config().Queues[queue], q, valid)
	if err != nil {
		return nil, err
	}
	for k, s := range q.Send(ctx, valid) {
		sent[places[k]] = s
	}
	if o.worker != nil {
		o.worker.Filled(queue, subqueues)
	}
	return sent, nil
}

// Queues implements Service. If a broker does not answer, its queues carry the error; the other queues are still
// listed.
func (o *Operations) Queues(ctx context.Context) ([]QueueStatus, error) {
	out := o.countAll(ctx)
	return out, o.addPauses(out)
}

// readPauses reads whether a queue is paused on all hosts. A running host always knows that.
func (o *Operations) readPauses(ctx context.Context, queue string) error {
	if o.worker != nil || o.alone(queue) {
		return nil
	}
	err := o.fleets[o.config().BucketBroker(queue)].Sync(ctx)
	if err != nil && !errors.Is(err, drivers.ErrUnsupported) {
		return fmt.Errorf("its pauses: %w", err)
	}
	return nil
}

// countBudget is how long brokers may take to count their messages.
const countBudget = 5 * time.Second

// countAll asks all brokers at once for the counts of their queues.
func (o *Operations) countAll(ctx context.Context) []QueueStatus {
	c := o.config()
	names := slices.Sorted(maps.Keys(c.Queues))
	out := make([]QueueStatus, len(names))
	ctx, cancel := context.WithTimeout(ctx, countBudget)
	defer cancel()
	var counting sync.WaitGroup
	for i, name := range names {
		counting.Go(func() {
			broker := c.Queues[name].Broker
			s := QueueStatus{Queue: name, Broker: broker, Driver: c.Brokers[broker].Driver}
			n, err := o.count(ctx, name)
			if err == nil {
				err = o.readPauses(ctx, name)
			}
			if err != nil {
				s.Error = err.Error()
			}
			s.Depth, s.InFlight, s.Delayed, s.Dead, s.Oldest = n.Depth, n.InFlight, n.Delayed, n.Dead, n.Oldest
			out[i] = s
		})
	}
	counting.Wait()
	return out
}

func (o *Operations) count(ctx context.Context, queue string) (drivers.Counts, error) {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return drivers.Counts{}, err
	}
	return q.Counts(ctx)
}

func (o *Operations) addPauses(queues []QueueStatus) error {
	pauses, err := o.pauses()
	if err != nil {
		return err
	}
	for i, q := range queues {
		queues[i].Pauses, queues[i].Paused = o.pausesOf(pauses, o.config().Queues[q.Queue])
	}
	return nil
}

// pausesOf lists the pauses of a queue, and reports whether together they pause all of it.
func (o *Operations) pausesOf(p *worker.Pauses, q config.Queue) (some []worker.Pause, all bool) {
	some = p.Of(q.Name)
	if o.worker != nil {
		some = append(some, o.worker.HandlerPauses(q.Name, q.Handler)...)
	}
	return some, slices.ContainsFunc(some, func(p worker.Pause) bool { return p.Job == "" || p.Job == q.Handler })
}

// Pause implements Service.
func (o *Operations) Pause(ctx context.Context, p worker.Pause) error {
	if err := o.brokers.known(p.Queue); err != nil {
		return err
	}
	if p.Job != "" && !config.ValidJob(p.Job) {
		return fmt.Errorf("%w: %q is not a job name", drivers.ErrInvalid, p.Job)
	}
	p.Since, p.ByHandler = time.Now().UTC(), false
	if !p.Here && !o.alone(p.Queue) {
		return o.shareFor(ctx, p.Queue, func(s *shared) (err error) {
			s.Pauses, err = worker.WithPause(s.Pauses, p)
			return err
		})
	}
	pauses, err := o.pauses()
	if err != nil {
		return err
	}
	p.Here = !o.alone(p.Queue)
	return pauses.Set(p)
}

// Resume implements Service.
func (o *Operations) Resume(ctx context.Context, p worker.Pause) error {
	if err := o.brokers.known(p.Queue); err != nil {
		return err
	}
	if !p.Here && !o.alone(p.Queue) {
		err := o.resumeEverywhere(ctx, p.Queue, p.Job)
		if err != nil && !errors.Is(err, drivers.ErrUnsupported) { // without a way to tell other hosts, only this one was paused
			return err
		}
	}
	if err := o.resumeHere(p.Queue, p.Job, time.Now()); err != nil || !p.Here {
		return err
	}
	pauses, err := o.pauses()
	if err == nil && len(worker.WithoutPauses(pauses.Of(p.Queue), p.Queue, p.Job)) < len(pauses.Of(p.Queue)) {
		err = fmt.Errorf("%w: queue %s is paused on all hosts, so resume it on all hosts", drivers.ErrInvalid, p.Queue)
	}
	return err
}

// resumeHere ends the pauses that only this host knows, if they began before a time.
func (o *Operations) resumeHere(queue, job string, before time.Time) error {
	pauses, err := o.pauses()
	if err != nil {
		return err
	}
	if err := pauses.Resume(queue, job, before); err != nil {
		return err
	}
	if o.worker != nil {
		if job == "" {
			job = o.config().Queues[queue].Handler
		}
		o.worker.ResumeHandler(job)
	}
	return nil
}

// Handlers implements Service.
func (o *Operations) Handlers(context.Context) ([]plugindir.Status, error) { return nil, nil }

// maxListedResult is the largest result in a list of many runs, in bytes. A list of one message's runs has them in
// full.
const maxListedResult = 4 << 10

// Runs implements Service.
func (o *Operations) Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	switch {
	case o.config().Ledger.Driver == "none":
		return nil, ErrNoLedger
	case o.ledger == nil: // nothing was run yet
		return nil, nil
	}
	if f.ID == "" {
		f.MaxResult = maxListedResult
	}
	return o.ledger.Runs(ctx, f)
}

// Dead implements Service.
func (o *Operations) Dead(ctx context.Context, queue string) (drivers.DeadLetters, error) {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return nil, err
	}
	d, ok := q.(drivers.DeadLetters)
	if !ok {
		return nil, fmt.Errorf("dead letters of queue %s: %w", queue, drivers.ErrUnsupported)
	}
	return d, nil
}

// Promote implements Service.
func (o *Operations) Promote(ctx context.Context, queue, id string) error {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return err
	}
	f, ok := q.(drivers.Finder)
	if !ok {
		return fmt.Errorf("the broker of queue %s cannot find a waiting message by its id, so it runs at its own time: %w",
			queue, drivers.ErrUnsupported)
	}
	if _, err := f.PromoteWaiting(ctx, id); err != nil {
		return fmt.Errorf("message %s does not wait in queue %s: %w", id, queue, err)
	}
	if o.worker != nil {
		o.worker.Promoted(queue, id)
	}
	return nil
}

// hasEnded returns an error if the message is known to be finished.
func (o *Operations) hasEnded(ctx context.Context, queue, id string) error {
	rows, err := o.lastRuns(ctx, queue, id)
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return nil
	}
	switch last := rows[0]; last.Settlement {
	case ledger.Acked, ledger.Rejected:
		return fmt.Errorf("%w: message %s ended in %s at %s", ErrNotCancelled, id, last.Outcome, last.Finished.Format(time.RFC3339))
	case ledger.DeadLettered: // unless it was replayed since
		letters, err := o.Dead(ctx, queue)
		if err != nil {
			return nil //nolint:nilerr // the broker cannot tell
		}
		if found, err := letters.GetDead(ctx, id); err == nil && len(found) > 0 {
			return fmt.Errorf("%w: message %s is a dead letter; to remove it: %s", ErrNotCancelled, id,
				hint.Command("guesthand dead drop", queue, id))
		}
	}
	return nil
}
