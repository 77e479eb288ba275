package pgdriver

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// sendBytes is how many bytes fill up a statement; its last message may exceed it.
const sendBytes = 8 << 20

// outgoing is messages for one statement, with a slice for each column.
type outgoing struct {
	places   []int // in the caller's slice
	jobs     []string
	payloads [][]byte
	headers  []string
	ids      []string
	keys     []*string
	delays   []int64  // microseconds, because the server has its own clock
	aside    []string // subqueues
	keyed    bool     // some have a key
	fresh    bool     // some do not continue the work of another message
	bytes    int
}

// Send implements drivers.Queue.
func (q *queue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	sent := make([]drivers.Sent, len(ms))
	out := &outgoing{}
	now := time.Now() // one for all, so that messages with the same time stay in order
	for i, m := range ms {
		m, err := records.Outgoing(m)
		sent[i].ID = m.ID
		if err == nil {
			err = q.prepare(out, i, m, now)
		}
		if err != nil {
			sent[i].Err = fmt.Errorf("send to %s: %w", q.o.Name, err)
			continue
		}
		if len(out.places) >= batch || out.bytes >= sendBytes {
			q.flush(ctx, out, sent)
			out = &outgoing{}
		}
	}
	q.flush(ctx, out, sent)
	return sent
}

// prepare adds a message to out, or returns an error if it cannot be sent.
func (q *queue) prepare(out *outgoing, place int, m drivers.Message, now time.Time) error {
	switch {
	case q.closing.Load():
		return drivers.ErrClosed
	case m.NeedsPriorities() && !q.info.Caps.Priorities:
		return fmt.Errorf("%s: %w", q.d.lacksPriorities(q.version), drivers.ErrUnsupported)
	case len(m.Payload) > MaxPayload:
		return fmt.Errorf("payload of %d bytes, the driver takes %d: %w", len(m.Payload), MaxPayload, drivers.ErrTooLarge)
	}
	var key *string
	if m.Key != "" {
		key = &m.Key
		out.keyed = true
	}
	headers, err := encodeHeaders(m.Headers)
	if err != nil {
		return err
	}
	payload := m.Payload
	if payload == nil {
		payload = []byte{}
	}
	out.places = append(out.places, place)
	out.jobs = append(out.jobs, m.Job)
	out.payloads = append(out.payloads, payload)
	out.headers = append(out.headers, headers)
	out.ids = append(out.ids, m.ID)
	out.keys = append(out.keys, key)
	out.delays = append(out.delays, ceilMicro(m.NotBefore.Sub(now)))
	out.aside = append(out.aside, m.Subqueue)
	out.fresh = out.fresh || !records.ContinuesWork(m)
	out.bytes += len(payload) + len(headers)
	return nil
}

// flush sends the messages in one statement. If the server refuses their data, it sends them one by one, so that a
// single bad message does not stop the others.
func (q *queue) flush(ctx context.Context, out *outgoing, sent []drivers.Sent) {
	if len(out.places) == 0 {
		return
	}
	if out.fresh {
		ctx = context.WithValue(ctx, newWork{}, true)
	}
	err := ctx.Err()
	if err == nil {
		err = q.d.handlers.Do(ctx, func() error { return q.insert(ctx, out, sent) })
	}
	if err == nil {
		q.d.wakeLocal(q.name)
		q.d.announce(q.name)
		return
	}
	if len(out.places) > 1 && aboutData(err) {
		for i := range out.places {
			one := &outgoing{places: out.places[i : i+1], jobs: out.jobs[i : i+1], payloads: out.payloads[i : i+1],
				headers: out.headers[i : i+1], ids: out.ids[i : i+1], keys: out.keys[i : i+1], delays: out.delays[i : i+1],
				aside: out.aside[i : i+1], keyed: out.keyed}
			q.flush(ctx, one, sent)
		}
		return
	}
	for _, i := range out.places {
		sent[i].Err = q.d.wrap("send to "+q.o.Name, err)
	}
}

// insert runs the statement. The rows that it returns lack the messages whose key was known: they were dropped.
func (q *queue) insert(ctx context.Context, out *outgoing, sent []drivers.Sent) error {
	args := []any{q.name, out.jobs, out.payloads, out.headers, out.ids, out.keys, out.delays, out.aside}
	if !out.keyed {
		_, err := q.d.exec(ctx, q.d.sql.at(q.version).send, args...)
		return err
	}
	stored := map[jobKey]bool{}
	err := q.d.each(ctx, q.d.sql.at(q.version).sendKeyed, args, func(rows pgx.Rows) error {
		var job string
		var key *string
		err := rows.Scan(&job, &key)
		if key != nil {
			stored[jobKey{job, *key}] = true
		}
		return err
	})
	if err != nil {
		return err
	}
	known := map[jobKey][]int{}
	for i, key := range out.keys {
		switch {
		case key == nil:
		case stored[jobKey{out.jobs[i], *key}]:
			delete(stored, jobKey{out.jobs[i], *key}) // another message with this key in the batch is a duplicate
		default:
			k := jobKey{out.jobs[i], *key}
			known[k] = append(known[k], out.places[i])
		}
	}
	if len(known) > 0 {
		q.nameDuplicates(ctx, known, sent)
	}
	return nil
}

// jobKey is a key of this queue in the table keys.
type jobKey struct{ job, key string }

// nameDuplicates marks the messages that were dropped, and gives them the ids of the first messages with their
// keys. If these cannot be read the ids stay empty: it cannot fail, because the other messages are already stored.
func (q *queue) nameDuplicates(ctx context.Context, known map[jobKey][]int, sent []drivers.Sent) {
	var jobs, keys []string
	for k, places := range known {
		jobs, keys = append(jobs, k.job), append(keys, k.key)
		for _, i := range places {
			sent[i].ID, sent[i].Duplicate = "", true
		}
	}
	if q.version < keyIDsSince {
		return
	}
	err := q.d.each(ctx, q.d.sql.firstOfKey, []any{q.name, jobs, keys}, func(rows pgx.Rows) error {
		var k jobKey
		var id string
		err := rows.Scan(&k.job, &k.key, &id)
		for _, i := range known[k] {
			sent[i].ID = id
		}
		return err
	})
	if err != nil {
		q.log.Debug("could not read the ids of earlier messages with the same keys", slog.Any("error", err))
	}
}

// aboutData reports whether the server refused a message because of its content.
func aboutData(err error) bool {
	code := sqlstate(err)
	return strings.HasPrefix(code, "22") || strings.HasPrefix(code, "23") || strings.HasPrefix(code, "54")
}

// Counts implements drivers.Queue. Oldest is the oldest of the messages in flight and the 100 that are due first.
func (q *queue) Counts(ctx context.Context) (drivers.Counts, error) {
	if q.closing.Load() {
		return drivers.Counts{}, drivers.ErrClosed
	}
	var waiting, held, delayed, dead int
	var oldest moment
	err := q.d.row(ctx, q.d.sql.at(q.version).counts, []any{q.name}, &waiting, &held, &delayed, &dead, &oldest)
	if err != nil {
		return drivers.Counts{}, q.d.wrap("counts of "+q.o.Name, err)
	}
	return drivers.Counts{
		Depth: waiting + held, InFlight: held, Delayed: delayed, Dead: dead, Oldest: time.Time(oldest),
	}, nil
}
