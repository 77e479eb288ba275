package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/jobfrom"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

// Calls gathers the transcripts of a message from all hosts. Only a running host can do that.
func (o *Operations) Calls(ctx context.Context, f ledger.Filter) (ask.Gathered[records.Transcript], error) {
	all, err := ask.Gather[records.Transcript](ctx, o.Peers, ask.Question{Calls: &f})
	if err != nil {
		return all, err
	}
	d := o.Worker.Holds(f.Queue, f.ID)
	if d == nil && o.Worker.Plugins.Handlers()[f.Job].Durable != nil {
		if d, err = o.atBroker(ctx, f.Queue, f.ID); err != nil {
			return all, err
		}
	}
	own, err := o.OwnCalls(ctx, f, d)
	list := append(all.Items, own...)
	// A record has more than a journal, so it is preferred.
	slices.SortFunc(list, func(a, b records.Transcript) int { return cmp.Or(a.Attempt-b.Attempt, cmp.Compare(b.Run, a.Run)) })
	list = slices.CompactFunc(list, func(a, b records.Transcript) bool { return a.Attempt == b.Attempt })
	all.Items = list[max(0, len(list)-records.MaxTranscripts):]
	return all, err
}

// OwnCalls reads this host's records of a message. It also reads the journal, unless d is nil: only the message itself
// leads to its journal.
func (o *Operations) OwnCalls(ctx context.Context, f ledger.Filter, d *drivers.Delivery) ([]records.Transcript, error) {
	handler, ok := o.Worker.Plugins.Handlers()[f.Job]
	if !ok {
		return nil, nil
	}
	all, err := records.TranscriptsIn(records.Dir(o.Config()), f.Queue, f.ID, handler)
	if err != nil {
		return nil, err
	}
	for i := range all {
		all[i].Worker = o.Name()
	}
	// With another job than the message's, the wrong secrets would be left out.
	if d == nil || handler.Durable == nil || worker.AtBroker(o.Config().Queues[f.Queue], d).Job != f.Job {
		return all, nil
	}
	store, err := o.Journal(f.Queue)
	if err != nil {
		return nil, err
	}
	runs, err := store.Read(ctx, &journal.Message{Queue: f.Queue, Delivery: d, Max: handler.Durable.Max}, records.MaxTranscripts)
	for _, r := range runs {
		all = append(all, records.Transcribe(r, handler))
	}
	return all, err
}

// atBroker returns a waiting message, or a dead letter as it would be after a replay. It returns nil if the broker
// finds neither.
func (o *Operations) atBroker(ctx context.Context, queue, id string) (*drivers.Delivery, error) {
	q, err := o.Brokers.Queue(ctx, queue)
	if err != nil {
		return nil, err
	}
	failed := func(err error) bool {
		return err != nil && !errors.Is(err, drivers.ErrNotFound) && !errors.Is(err, drivers.ErrUnsupported)
	}
	jobFrom := o.Config().Queues[queue].JobFrom
	if dead, ok := jobfrom.Letters(jobFrom, q); ok {
		switch letters, err := dead.GetDead(ctx, id); {
		case failed(err):
			return nil, err
		case len(letters) > 0 && letters[0].ID == id:
			l := letters[len(letters)-1]
			return &drivers.Delivery{ID: id, Job: l.Job, Headers: l.Headers, Payload: l.Payload,
				Carry: drivers.Carry{Tally: drivers.Tally{Prior: 1}}}, nil
		}
	}
	if finder, ok := q.(drivers.Finder); ok {
		switch found, err := jobfrom.Finder(jobFrom, finder).FindWaiting(ctx, id); {
		case failed(err):
			return nil, err
		case len(found) > 0:
			return found[0], nil
		}
	}
	return nil, nil
}

// Journal returns where the journals for messages of a queue are.
func (o *Operations) Journal(queue string) (*journal.Store, error) {
	c := o.Config()
	if why := c.LacksJournals(queue); why != "" {
		return nil, fmt.Errorf("%w: a durable handler %s", drivers.ErrUnsupported, why)
	}
	return o.Journals.At(c.BucketBroker(queue))
}

// EraseJournal deletes the journal of a dead letter, if it has one.
func (o *Operations) EraseJournal(ctx context.Context, queue string, l drivers.DeadLetter) error {
	c := o.Config()
	q := c.Queues[queue]
	if o.features.Owners(q.Route(l.Job)).Exists() || c.LacksJournals(queue) != "" { // the handler of a plan is never durable
		return nil
	}
	// Opening the journals would make their key, which a host without durable handlers does not have.
	_, err := o.Brokers.Bucket(c.BucketBroker(queue), drivers.BucketOptions{Name: journal.BucketName, Existing: true}).Size(ctx)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil
	}
	store, err := o.Journal(queue)
	if err != nil {
		return err
	}
	return store.Erase(ctx, queue, l)
}
