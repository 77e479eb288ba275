package redisdriver

import (
	"context"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// sendBytes is roughly the largest total of payloads for one call.
const sendBytes = 8 << 20

// Send implements drivers.Queue.
func (q *queue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	sent := make([]drivers.Sent, len(ms))
	now := time.Now() // one for all, so that messages with the same time stay together
	var c *call
	var places []int
	bytes, continuing, toCelery := 0, false, false
	flush := func() {
		if len(places) > 0 {
			q.sendSome(ctx, c, sent, places, bytes, continuing)
		}
		places, bytes = nil, 0
	}
	for i, m := range ms {
		m, err := records.Outgoing(m)
		sent[i].ID = m.ID
		var args []any
		if err == nil {
			args, err = q.message(m, now)
		}
		if err != nil {
			sent[i].Err = fmt.Errorf("send to %s: %w", q.o.Name, err)
			continue
		}
		continues, forCelery := records.ContinuesWork(m), q.celery.forCelery(m)
		otherKind := continues != continuing || forCelery != toCelery
		if len(places) == batch || bytes > 0 && bytes+len(m.Payload) > sendBytes || otherKind {
			flush()
		}
		continuing, toCelery = continues, forCelery
		if len(places) == 0 && toCelery {
			c = q.call(celerySendScript)
		} else if len(places) == 0 {
			c = q.call(sendScript, keyWindow.Milliseconds())
		}
		c.args = append(c.args, args...)
		places = append(places, i)
		bytes += len(m.Payload)
	}
	flush()
	return sent
}

// sendSome calls the script that sends the messages with these indexes. If they continue the work of other
// messages, they may use the reserve of a full server.
func (q *queue) sendSome(ctx context.Context, c *call, sent []drivers.Sent, places []int, bytes int, continuing bool) {
	err := ctx.Err()
	var known []any
	if err == nil {
		q.d.run(ctx, c)
		if continuing && isFull(c.cmd.Err()) {
			q.d.sendSpare(ctx, c, bytes)
		}
		known, err = c.cmd.Slice()
	}
	for _, i := range places {
		sent[i].Err = q.d.wrap("send to "+q.o.Name, err)
	}
	for ; len(known) >= 2; known = known[2:] {
		if n := number(known[0]); n >= 0 && n < int64(len(places)) {
			s := &sent[places[n]]
			s.ID, s.Duplicate = text(known[1]), true
		}
	}
}

// message returns the arguments that the script needs for a message.
func (q *queue) message(m drivers.Message, now time.Time) ([]any, error) {
	if q.isDone() {
		return nil, drivers.ErrClosed
	}
	if err := q.d.server.fits("payload", len(m.Payload)); err != nil {
		return nil, err
	}
	if q.celery.forCelery(m) {
		return q.celery.task(m)
	}
	delay := int64(0) // not a time, because the server has its own clock
	if m.NotBefore.After(now) {
		delay = (m.NotBefore.Sub(now) + time.Millisecond - 1).Milliseconds()
	}
	key := ""
	if m.Key != "" {
		key = m.ScopedKey()
	}
	headers, err := records.EncodeHeaders(m.Headers)
	if err != nil {
		return nil, err
	}
	if err := q.d.server.fits("headers", len(headers)); err != nil {
		return nil, err
	}
	payload := m.Payload
	if payload == nil {
		payload = []byte{}
	}
	return []any{m.ID, m.Job, headers, payload, delay, key, m.Subqueue, records.FormerKey(m.Key)}, nil
}

// Counts implements drivers.Queue. Oldest is unknown, since no key has the messages by age.
func (q *queue) Counts(ctx context.Context) (drivers.Counts, error) {
	if q.isDone() {
		return drivers.Counts{}, drivers.ErrClosed
	}
	tasks, err := q.celery.countTasks(ctx) // first, so that a task that is taken meanwhile is not missed
	if err != nil {
		return drivers.Counts{}, q.d.wrap("counts of "+q.o.Name, err)
	}
	c := q.call(countsScript)
	q.d.run(ctx, c)
	n, err := c.answers(5, 0)
	if err != nil {
		return drivers.Counts{}, q.d.wrap("counts of "+q.o.Name, err)
	}
	return drivers.Counts{Depth: tasks + int(n[0]+n[1]+n[2]), InFlight: int(n[1]), Delayed: int(n[3]), Dead: int(n[4])}, nil
}
