package rabbitdriver

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// sendWait is how long to wait for a confirmation if the caller has set no earlier deadline.
const sendWait = 30 * time.Second

// Send implements drivers.Queue.
func (q *queue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	sent := make([]drivers.Sent, len(ms))
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	ps := make([]*publication, 0, len(ms))
	at := make([]int, 0, len(ms))
	for i, m := range ms {
		m, err := records.Outgoing(m)
		sent[i].ID = m.ID
		var p *publication
		switch {
		case q.isDone():
			err = drivers.ErrClosed
		case err == nil:
			p, err = q.publicationOf(ctx, m)
		}
		if err != nil {
			sent[i].Err = fmt.Errorf("send %s: %w", m.ID, err)
			continue
		}
		ps, at = append(ps, p), append(at, i)
	}
	q.topology.publish(ctx, ps)
	for k, p := range ps {
		if s := &sent[at[k]]; p.err != nil {
			s.Err = fmt.Errorf("send %s: %w", s.ID, p.err)
		}
	}
	return sent
}

// publicationOf returns an outgoing message in RabbitMQ's form.
func (q *queue) publicationOf(ctx context.Context, m drivers.Message) (*publication, error) {
	switch {
	case m.NeedsPriorities():
		return nil, fmt.Errorf("priority %s on RabbitMQ: %w", m.Priority, drivers.ErrUnsupported)
	case m.Key != "":
		return nil, fmt.Errorf("%s: %w", abi.HeaderKey, drivers.ErrUnsupported)
	case q.info.MaxPayload > 0 && len(m.Payload) > q.info.MaxPayload:
		return nil, fmt.Errorf("payload of %d bytes, the broker takes %d: %w",
			len(m.Payload), q.info.MaxPayload, drivers.ErrTooLarge)
	}
	for name := range m.Headers {
		if !isCopied(name) {
			return nil, fmt.Errorf("header %q is the broker's or the driver's own: %w", name, drivers.ErrInvalid)
		}
	}
	now := time.Now()
	p := &publication{queue: q.n.work, msg: amqp.Publishing{
		Headers: tableOf(m.Headers), DeliveryMode: amqp.Persistent, Timestamp: now,
		MessageId: m.ID, Type: m.Job, Body: m.Payload,
	}}
	if v, ok := m.Headers.Get("Content-Type"); ok {
		p.msg.ContentType = short(v)
	}
	if q.o.Format == formatCelery {
		writeCelery(&p.msg, m)
	} else if wait := m.NotBefore.Sub(now); !m.NotBefore.IsZero() && wait > 0 {
		r := record{Enqueued: now.UnixMilli()}
		r.delay(wait)
		text, err := r.text()
		if err != nil {
			return nil, err
		}
		p.msg.Headers[headerTally] = text
		if p.queue, err = q.topology.destination(ctx, &r); err != nil {
			return nil, err
		}
	} else if records.OrderOfID(&drivers.Delivery{ID: m.ID, EnqueuedAt: now}).Series == "" {
		// A producer may send an id again, and a cancellation applies only to earlier sends. AMQP's timestamp has only seconds,
		// so the tally header carries the exact time.
		r := record{Enqueued: now.UnixMilli()}
		text, err := r.text()
		if err != nil {
			return nil, err
		}
		p.msg.Headers[headerTally] = text
	}
	if n := sizeOf(p.msg.Headers); n > headerRoom {
		return nil, fmt.Errorf("headers of %d bytes, the broker takes %d: %w", n, headerRoom, drivers.ErrTooLarge)
	}
	return p, nil
}
