package cfdriver

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// Publish implements copying.Broker.
func (q *queue) Publish(ctx context.Context, dead bool, outs []*copying.Outgoing) {
	id := q.n.id
	if dead {
		id = q.n.deadID
	}
	copying.Batches(outs, batchMax, batchBytes, parallel, func(batch []*copying.Outgoing) {
		q.sendBatch(ctx, id, batch)
	})
}

// sendBatch pushes one batch, which Cloudflare accepts as a whole or not at all. If it refuses the content, each
// message is pushed alone, so that only the bad one fails.
func (q *queue) sendBatch(ctx context.Context, queue string, batch []*copying.Outgoing) {
	err := sendError(q.d.c.push(ctx, queue, batch))
	if len(batch) > 1 && isFaulty(err) {
		for i := range batch {
			q.sendBatch(ctx, queue, batch[i:i+1])
		}
		return
	}
	for _, out := range batch {
		out.Err = err
	}
}

// isFaulty reports whether Cloudflare refused the content of a request.
func isFaulty(err error) bool {
	switch statusOf(err) {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return true
	}
	return false
}

// sendError adds drivers.ErrTooLarge if Cloudflare refused the size.
func sendError(err error) error {
	if statusOf(err) == http.StatusRequestEntityTooLarge {
		return fmt.Errorf("%w: %w", drivers.ErrTooLarge, err)
	}
	return err
}

// NewMessage implements copying.Broker.
func (q *queue) NewMessage(m drivers.Message) (*copying.Outgoing, error) {
	if m.NeedsPriorities() {
		return nil, fmt.Errorf("priority %s on Cloudflare: %w", m.Priority, drivers.ErrUnsupported)
	}
	if m.Key != "" {
		return nil, fmt.Errorf("a key: %w", drivers.ErrUnsupported)
	}
	e := envelope{ID: m.ID, Job: m.Job}
	e.setHeaders(m.Headers)
	text, err := e.pack(m.Payload)
	if err != nil {
		return nil, err
	}
	out := outgoing(body{text: text})
	if maximum := maxMessage - reserve; out.Size > maximum {
		return nil, fmt.Errorf("%d bytes as Cloudflare counts them, limit %d with room for counts: %w",
			out.Size, maximum, drivers.ErrTooLarge)
	}
	if !m.NotBefore.IsZero() {
		out.Delay = min(q.maxDelay, copying.WholeSeconds(time.Until(m.NotBefore)))
	}
	return out, nil
}

// Copy implements copying.Broker. A message stays in its queue if that is not ours, or if it cannot be read.
func (q *queue) Copy(m *copying.Message, p copying.Packed) (*copying.Outgoing, error) {
	c := m.Content.(*content)
	if !q.n.own || c.broken {
		return nil, copying.ErrInPlace
	}
	e := c.e.clone()
	e.Packed = p
	if records.IDOf(c.Headers()) == "" {
		e.ID = m.MessageID
	}
	text, err := e.pack(c.payload)
	if err != nil {
		return nil, err
	}
	return outgoing(body{text: text}), nil
}
