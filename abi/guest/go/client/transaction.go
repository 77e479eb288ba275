package client

import (
	"context"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"strconv"
	"strings"
)

// Tx runs a statement in the application's transaction, and returns its number of rows.
type Tx func(ctx context.Context, statement string, args ...any) (rows int64, err error)

// SQL adapts database/sql: SQL(tx.ExecContext). SendTx refuses the method of a *sql.DB.
func SQL(exec func(context.Context, string, ...any) (sql.Result, error)) Tx {
	if isPool(exec) {
		return refusePool
	}
	return func(ctx context.Context, statement string, args ...any) (int64, error) {
		result, err := exec(ctx, statement, args...)
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	}
}

// Pgx adapts pgx: Pgx(tx.Exec). SendTx refuses the method of a *pgxpool.Pool.
func Pgx[Tag interface{ RowsAffected() int64 }](exec func(context.Context, string, ...any) (Tag, error)) Tx {
	if isPool(exec) {
		return refusePool
	}
	return func(ctx context.Context, statement string, args ...any) (int64, error) {
		tag, err := exec(ctx, statement, args...)
		return tag.RowsAffected(), err
	}
}

// isPool reports whether exec is the method of a known pool. A pool behind an interface or a function cannot be seen.
func isPool(exec any) bool {
	name := runtime.FuncForPC(reflect.ValueOf(exec).Pointer()).Name()
	return strings.HasPrefix(name, "database/sql.(*DB).") || strings.Contains(name, "/pgxpool.(*Pool).")
}

var errPool = errors.New("this needs your transaction, not a pool, which would send the message even if you roll back")

func refusePool(context.Context, string, ...any) (int64, error) { return 0, errPool }

const (
	headerPriority = "Guesthand-Priority"
	// The queue is the one with this name in the tables, or else the only one with this name in a host's configuration.
	// to_jsonb reads columns that an older schema lacks.
	theQueue = `%[1]s.queues q WHERE q.queue = m.queue OR (to_jsonb(q) ->> 'name' = m.queue AND NOT EXISTS (
  SELECT FROM %[1]s.queues o WHERE o.queue <> q.queue AND m.queue IN (o.queue, to_jsonb(o) ->> 'name')))`
	// All arguments are text, which every driver passes on unchanged.
	insertMessage = `INSERT INTO %[1]s.messages (queue, job, id, key, headers, payload, run_at)
SELECT q.queue, m.job, $2::text, nullif($3::text, ''), jsonb_strip_nulls(jsonb_build_object('Guesthand-Priority',
    coalesce(to_jsonb(q) -> 'priorities' -> m.job, to_jsonb(q) -> 'priorities' -> '')))
    || coalesce(nullif($4::text, 'null'), '{}')::jsonb,
  decode($5::text, 'base64'), clock_timestamp() + greatest($6::text::float8, 0) * interval '1 second'
FROM (VALUES ($1::text, $7::text)) m (job, queue), ` + theQueue
	findQueue = `SELECT 1 FROM (VALUES ($1::text)) m (queue), ` + theQueue
)

// SendTx sends a message inside a transaction on the database of a postgres broker. The message exists only if the
// transaction commits. SendTx calls no host.
func (c *Client) SendTx(ctx context.Context, tx Tx, queue string, m Message) (Sent, error) {
	if _, fake := c.http.Transport.(*fakeHost); fake {
		return c.Send(ctx, queue, m)
	}
	w, err := m.wire(c.trace(ctx))
	if err != nil {
		return Sent{}, err
	}
	for name, values := range w.Headers { // only in this spelling does a priority count, and take the place of the job's
		if name != headerPriority && strings.EqualFold(name, headerPriority) {
			delete(w.Headers, name)
			w.Headers[headerPriority] = values
		}
	}
	if m.Priority != "" {
		w.setHeader(headerPriority, string(m.Priority))
	}
	_, ticket := w.stamp()
	headers, err := encode(w.Headers)
	if err != nil {
		return Sent{}, err
	}
	schema := `"` + strings.ReplaceAll(c.options.Schema, `"`, `""`) + `"`
	sent := Sent{Queue: queue, ID: w.ID, Job: w.Job, Ticket: ticket}
	rows, err := tx(ctx, fmt.Sprintf(insertMessage, schema), m.Job, sent.ID, w.Key, string(headers),
		base64.StdEncoding.EncodeToString(w.Payload), strconv.FormatFloat(m.Delay.Seconds(), 'f', -1, 64), queue)
	if err == nil && rows == 0 {
		sent = Sent{Queue: queue, Duplicate: true}
		rows, err = tx(ctx, fmt.Sprintf(findQueue, schema), queue)
	}
	switch {
	case errors.Is(err, errPool):
		return Sent{}, fail(ErrInvalid, "send to queue %s: %w", queue, err)
	case err != nil:
		return Sent{}, fail(ErrDatabase, "send to queue %s: %w", queue, err)
	case rows == 0:
		return Sent{}, fail(ErrNotFound, "schema %s has no queue %q, or several with that name in their configuration; "+
			"a host creates the queue at its start", schema, queue)
	}
	return sent, nil
}
