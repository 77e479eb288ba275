package rabbitdriver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// foreignEntry returns an entry for a letter that another program stored, made from its content.
func foreignEntry(m *amqp.Delivery) string {
	h := sha256.New()
	fmt.Fprintf(h, "%s\x00%s\x00%d\x00", m.MessageId, m.Type, m.Timestamp.Unix())
	h.Write(m.Body)
	return "0-" + hex.EncodeToString(h.Sum(nil)[:12])
}

// ListDead implements drivers.DeadLetters. It takes letters out of the queue and puts them back. If others do the
// same at the moment, some letters are missing.
func (q *queue) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	if limit < 1 {
		return nil, q.openError()
	}
	ls, err := q.dead.List(ctx, after, limit)
	return ls, q.deadError(err)
}

// GetDead implements drivers.DeadLetters.
func (q *queue) GetDead(ctx context.Context, entryOrID string) (ls []drivers.DeadLetter, err error) {
	err = q.search(func() (err error) {
		ls, err = q.dead.Get(ctx, entryOrID)
		return err
	})
	return ls, err
}

// DropDead implements drivers.DeadLetters.
func (q *queue) DropDead(ctx context.Context, entry string) error {
	return q.search(func() error { return q.dead.Remove(ctx, entry, func(*letter) error { return nil }) })
}

// ReplayDead implements drivers.DeadLetters.
func (q *queue) ReplayDead(ctx context.Context, entry string) error {
	replay := func(l *letter) error {
		p, err := q.replayOf(l)
		if err == nil {
			ctx, cancel := context.WithTimeout(ctx, sendWait)
			defer cancel()
			q.publish(ctx, []*publication{p})
			err = p.err
		}
		if err != nil {
			return fmt.Errorf("replay %s: %w", entry, err)
		}
		return nil
	}
	return q.search(func() error { return q.dead.Remove(ctx, entry, replay) })
}

// search repeats look until it finds its letter or has seen the whole queue. Copies go to the end of the queue, so
// each reading of a long queue gets the letters after those of the last one.
func (q *queue) search(look func() error) error {
	err := look()
	// Each reading corrects the number: one that got few letters because of another reader makes it far too high.
	for done := int64(1); done < q.readings.Load() && errors.Is(err, drivers.ErrNotFound); done++ {
		err = look()
	}
	return q.deadError(err)
}

func (q *queue) deadError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("dead letters of %s: %w", q.n.queue, err)
}

// replayOf returns the message of a dead letter with a fresh budget.
func (q *queue) replayOf(l *letter) (*publication, error) {
	t := &token{q: q, props: l.m, id: l.d.ID, job: l.d.Job, enqueued: time.Now()}
	m := t.copyOf()
	for name := range m.Headers {
		if records.IsDeathHeader(name) || strings.EqualFold(name, abi.HeaderEnqueued) ||
			strings.EqualFold(name, abi.HeaderPrior) || strings.EqualFold(name, abi.HeaderNotBefore) {
			delete(m.Headers, name)
		}
	}
	m.Timestamp = t.enqueued
	set(m.Headers, abi.HeaderFirstEnqueued, records.FirstEnqueued(l.d))
	set(m.Headers, abi.HeaderReplays, int64(l.d.Replays+1))
	r := record{Enqueued: t.enqueued.UnixMilli(), ID: l.d.ID, Job: l.d.Job}
	r.SetCarry(drivers.Carry{Tally: l.d.Tally.Replayed()})
	text, err := r.text()
	m.Headers[headerTally] = text
	return &publication{queue: q.n.work, msg: m}, err
}

func (q *queue) openError() error {
	if q.isDone() {
		return drivers.ErrClosed
	}
	return nil
}
