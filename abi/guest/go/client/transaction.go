package client

import (
	"context"
	"database/sql"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
)

// Tx runs a statement in the application's transaction, and returns its number of rows.
type Tx func(ctx context.Context, statement string, args ...any) (rows int64, err error)

// SQL adapts database/sql: SQL(tx.ExecContext).
func SQL(exec func(context.Context, string, ...any) (sql.Result, error)) Tx {
	return func(ctx context.Context, statement string, args ...any) (int64, error) {
		result, err := exec(ctx, statement, args...)
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	}
}

// Pgx adapts pgx: Pgx(tx.Exec).
func Pgx[Tag interface{ RowsAffected() int64 }](exec func(context.Context, string, ...any) (Tag, error)) Tx {
	return func(ctx context.Context, statement string, args ...any) (int64, error) {
		tag, err := exec(ctx, statement, args...)
		return tag.RowsAffected(), err
	}
}

// All arguments are text, which every driver passes on unchanged.
const (
	insertMessage = `INSERT INTO %[1]s.messages (queue, job, id, key, headers, payload, run_at)
SELECT queue, $1::text, $2::text, nullif($3::text, ''), coalesce(nullif($4::text, 'null'), '{}')::jsonb, decode($5::text, 'base64'),
  clock_timestamp() + greatest($6::text::float8, 0) * interval '1 second' FROM %[1]s.queues WHERE queue = $7::text`
	findQueue = `SELECT 1 FROM %s.queues WHERE queue = $1::text`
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
	if m.Priority != "" {
		w.setHeader("Guesthand-Priority", string(m.Priority))
	}
	headers, err := encode(w.Headers)
	if err != nil {
		return Sent{}, err
	}
	schema := `"` + strings.ReplaceAll(c.options.Schema, `"`, `""`) + `"`
	sent := Sent{Queue: queue, ID: or(m.ID, newID())}
	rows, err := tx(ctx, fmt.Sprintf(insertMessage, schema), m.Job, sent.ID, m.Key, string(headers),
		base64.StdEncoding.EncodeToString(w.Payload), strconv.FormatFloat(m.Delay.Seconds(), 'f', -1, 64), queue)
	if err == nil && rows == 0 {
		sent = Sent{Queue: queue, Duplicate: true}
		rows, err = tx(ctx, fmt.Sprintf(findQueue, schema), queue)
	}
	switch {
	case err != nil:
		return Sent{}, fail(ErrDatabase, "send to queue %s: %w", queue, err)
	case rows == 0:
		return Sent{}, fail(ErrNotFound, "schema %s has no queue %q; a host creates it at its start", schema, queue)
	}
	return sent, nil
}
