package webhooks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
)

// answerTime is how long a request waits for anything but its queue's broker. Slack waits 3 seconds.
const answerTime = 2200 * time.Millisecond

// deliver sends the message of an event, unless the event has had one.
func (w *Webhooks) deliver(ctx context.Context, h *hook, header drivers.Header, m drivers.Message) (Received, error) {
	c, ms, due := w.site.Config(), []drivers.Message{m}, time.Now().Add(answerTime)
	q, err := w.site.Queue(ctx, h.Queue)
	if err != nil {
		return Received{}, err
	}
	err = cmp.Or(h.bindCustomer(c, header, &ms[0]), api.Caller{}.BindCustomers(c, w.site.Owners, h.Queue, ms))
	if err != nil && !errors.Is(err, api.ErrOtherCustomer) { // a provider may not repeat a refused event, and this one becomes a dead letter
		return Received{}, err
	}
	// A broker with keys drops the repeats that come before the store has the id. With any other, the hosts must take turns.
	event, takeTurns := ms[0].Key, !q.Info().Caps.Keys
	if takeTurns {
		ms[0].Key = ""
	}
	known := w.events.recall(ctx, h, event, takeTurns)
	answer := Received{ID: known.ID, Duplicate: true}
	if answer.ID == "" {
		sent, err := w.site.Send(resultstore.WaitUntil(ctx, due), h.Queue, ms)
		if err = cmp.Or(err, drivers.FirstError(sent)); err != nil {
			if takeTurns {
				w.events.forget(ctx, h, event)
			}
			return Received{}, err
		}
		answer = Received{ID: cmp.Or(sent[0].ID, ms[0].ID), Duplicate: sent[0].Duplicate} // a broker may not name the first message
	}
	first := w.checkID(h, header, m, answer, known.fingerprint)
	if known.ID == "" {
		w.events.note(h, event, answer.ID, first)
	}
	if answer.Duplicate && answer.ID != "" {
		waiting, cancel := context.WithDeadline(ctx, due)
		defer cancel()
		answer.Replayed, err = w.replaySoon(waiting, h, repeat{event, answer.ID, sha256.Sum256(m.Payload)})
	}
	return answer, err
}

const (
	// Most brokers read all dead letters to find one, which can take longer than a provider waits. So a repeat is answered after
	// replayWait, and its replay goes on for up to replayBudget.
	replayWait, replayBudget = 2 * time.Second, time.Minute
	replaysAtOnce            = 64
	notReplayed              = "could not look for the dead letter of a repeated event; if it has one, use guesthand dead replay"
)

// repeat is a request for an event that has had its message.
type repeat struct {
	event, id string
	body      [sha256.Size]byte
}

// replaySoon returns no error for a slow or failed search. The broker has the event, and a provider that gets errors for such repeats would
// switch the webhook off.
func (w *Webhooks) replaySoon(ctx context.Context, h *hook, r repeat) (replayed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, replayWait)
	defer cancel()
	if !w.replays.TryAcquire(1) && w.replays.Acquire(ctx, 1) != nil { // Acquire alone fails if the time is over already
		w.events.warn(notReplayed, errors.New("too many repeats are looking for theirs"), "webhook", h.Name, logkey.ID, r.id)
		return false, nil
	}
	type result struct {
		replayed bool
		err      error
	}
	done := make(chan result, 1)
	go func() {
		defer w.replays.Release(1)
		ctx, cancel := context.WithTimeout(w.running, replayBudget)
		defer cancel()
		replayed, err := w.replay(ctx, h, r)
		if done <- (result{replayed, err}); err != nil {
			w.site.Log.Warn("could not replay the dead letter of a repeated event", "webhook", h.Name, logkey.ID, r.id, logkey.Error, err)
		}
	}()
	select {
	case end := <-done:
		return end.replayed, end.err
	case <-ctx.Done():
		return false, nil
	}
}

// replay runs the dead letter of an event again, if there is one. Where the id is not signed, a stranger could name any letter with one
// body that the provider has signed. Then the body must be the letter's.
func (w *Webhooks) replay(ctx context.Context, h *hook, r repeat) (replayed bool, err error) {
	var found []drivers.DeadLetter
	letters, err := w.site.Host.Leftovers.Dead(ctx, h.Queue)
	if err == nil {
		found, err = letters.GetDead(ctx, r.id)
	}
	if err != nil && !errors.Is(err, drivers.ErrNotFound) && !errors.Is(err, drivers.ErrUnsupported) {
		w.events.warn(notReplayed, err, "webhook", h.Name, logkey.ID, r.id)
	}
	found = slices.DeleteFunc(found, func(l drivers.DeadLetter) bool {
		name, _ := l.Headers.Get(nameHeader)
		return name != h.Name || h.message(l.Headers, l.Payload).Key != r.event || !h.signsID() && sha256.Sum256(l.Payload) != r.body
	})
	if len(found) == 0 {
		return false, nil
	}
	entry := found[len(found)-1].Entry
	return w.events.once(ctx, h, r.event, entry, func() error {
		if err := letters.ReplayDead(ctx, entry); !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
		return nil
	})
}
