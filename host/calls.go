package host

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/journal"
	"github.com/guesthand/guesthand/host/records"
)

// Calls returns what the recorded and durable runs of a message asked and were answered, on all hosts, oldest first. It
// needs the filter's Queue, Job and ID.
func (h *Host) Calls(ctx context.Context, f ledger.Filter) (Gathered[records.Transcript], error) {
	all, err := ask.Gather[records.Transcript](ctx, h.peers, ask.Question{Calls: &f})
	if err != nil {
		return all, err
	}
	d := h.worker.Holds(f.Queue, f.ID)
	if d == nil && h.plugins.Handlers()[f.Job].Durable != nil {
		if d, err = h.atBroker(ctx, f.Queue, f.ID); err != nil {
			return all, err
		}
	}
	own, err := h.calls(ctx, f, d)
	list := append(all.Items, own...)
	// A record has more than a journal, so it is preferred.
	slices.SortFunc(list, func(a, b records.Transcript) int { return cmp.Or(a.Attempt-b.Attempt, cmp.Compare(b.Run, a.Run)) })
	list = slices.CompactFunc(list, func(a, b records.Transcript) bool { return a.Attempt == b.Attempt })
	all.Items = list[max(0, len(list)-records.MaxTranscripts):]
	return all, err
}

// calls reads this host's records of a message. It also reads the journal, unless d is nil: only the message itself
// leads to its journal.
func (h *Host) calls(ctx context.Context, f ledger.Filter, d *drivers.Delivery) ([]records.Transcript, error) {
	handler, ok := h.plugins.Handlers()[f.Job]
	if !ok {
		return nil, nil
	}
	all, err := records.TranscriptsIn(records.Dir(h.Config()), f.Queue, f.ID, handler)
	if err != nil {
		return nil, err
	}
	for i := range all {
		all[i].Worker = h.name
	}
	// With another job than the message's, the wrong secrets would be left out.
	if d == nil || handler.Durable == nil || worker.AtBroker(h.Config().Queues[f.Queue], d).Job != f.Job {
		return all, nil
	}
	store, err := h.journal(f.Queue)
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
func (h *Host) atBroker(ctx context.Context, queue, id string) (*drivers.Delivery, error) {
	q, err := h.brokers.Queue(ctx, queue)
	if err != nil {
		return nil, err
	}
	failed := func(err error) bool {
		return err != nil && !errors.Is(err, drivers.ErrNotFound) && !errors.Is(err, drivers.ErrUnsupported)
	}
	if dead, ok := q.(drivers.DeadLetters); ok {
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
		switch found, err := finder.FindWaiting(ctx, id); {
		case failed(err):
			return nil, err
		case len(found) > 0:
			return found[0], nil
		}
	}
	return nil, nil
}
