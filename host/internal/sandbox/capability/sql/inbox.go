package sql

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// inbox is the idempotency table: it has a row for each message whose writes are committed. A run inserts the row
// before anything else, so the row's lock also keeps out a concurrent run of the same message.
type inbox struct {
	schema string // checkSchema has made sure that the name needs no escaping in SQL
	keep   time.Duration
}

// inboxFormat is the version of the table's format. It is stored in the table's comment.
const inboxFormat = 1

const inboxComment = "guesthand inbox, format "

func (b inbox) table() string { return `"` + b.schema + `".inbox` }

// migration returns the statements that make the table.
func (b inbox) migration() []string {
	return []string{
		`CREATE SCHEMA IF NOT EXISTS "` + b.schema + `"`,
		"CREATE TABLE IF NOT EXISTS " + b.table() + ` (
  key     bytea PRIMARY KEY,    -- a hash of the message's queue, job, id and payload
  at      timestamptz NOT NULL, -- when the time to keep the row begins
  outcome bytea,                -- its result and follow-up messages
  copy    bigint,               -- which copy of a durable message is at work; NULL when it is done
  step    text                  -- the last one that the copy has committed
)`,
		"CREATE INDEX IF NOT EXISTS inbox_at ON " + b.table() + " (at)",
		"COMMENT ON TABLE " + b.table() + " IS '" + inboxComment + strconv.Itoa(inboxFormat) + "'",
	}
}

// lookUp reports whether the schema and the table exist. It returns an error if the table is not guesthand's, or has a
// newer format than this host knows.
func (b inbox) lookUp(ctx context.Context, c *pool.Conn) (schema, table bool, err error) {
	answers, err := c.Query(ctx, `SELECT t.oid, pg_catalog.obj_description(t.oid, 'pg_class') FROM pg_catalog.pg_namespace s
		LEFT JOIN pg_catalog.pg_class t ON t.relnamespace = s.oid AND t.relname = 'inbox' WHERE s.nspname = '`+b.schema+"'")
	if err != nil || len(answers[0].Rows) == 0 || answers[0].Rows[0][0] == nil {
		return err == nil && len(answers[0].Rows) > 0, false, err
	}
	digits, ours := strings.CutPrefix(string(answers[0].Rows[0][1]), inboxComment)
	format, err := strconv.Atoi(digits)
	switch {
	case !ours || err != nil:
		return true, true, fmt.Errorf("the table %s.inbox is not guesthand's; name another schema in the key inbox", b.schema)
	case format > inboxFormat:
		return true, true, &stored.NewerError{What: "the table " + b.schema + ".inbox", Format: format, Known: inboxFormat}
	}
	return true, true, nil
}

func literal(b []byte) string {
	if b == nil {
		return "NULL"
	}
	return "pg_catalog.decode('" + base64.StdEncoding.EncodeToString(b) + "', 'base64')"
}

// codeLocked is the SQLSTATE of lock_timeout.
const codeLocked = "55P03"

// claim runs the statements in begin, which start a transaction, and then locks the message's row. It waits only
// briefly if another run has the row. If the row shows the work of an earlier run, claim makes sure that a synchronous
// standby has that work too. known is a step for which this is already certain.
func (b inbox) claim(ctx context.Context, c *pool.Conn, begin []string, v *capability.Visit, known string) (capability.Entry, error) {
	e, err := b.take(ctx, c, begin, v)
	if err != nil || e.Step == "" || e.Step == known {
		return e, err
	}
	if err := confirm(ctx, c, b.touch(v.Key)); err != nil || c.Status != idle {
		return e, err
	}
	return b.claim(ctx, c, begin, v, e.Step)
}

// touch returns a statement that rewrites a message's row without changing it.
func (b inbox) touch(key []byte) string {
	return "UPDATE " + b.table() + " SET at = at WHERE key = " + literal(key)
}

// take locks the message's row, or makes it, and says what the row has.
func (b inbox) take(ctx context.Context, c *pool.Conn, begin []string, v *capability.Visit) (e capability.Entry, err error) {
	found, open, err := b.lock(ctx, c, begin, v)
	if err == nil && found.ofOtherSend(v) {
		found, open, err = b.lock(ctx, c, b.exchange(v, found), v)
	}
	if refused := (*pgconn.PgError)(nil); errors.As(err, &refused) && (refused.Code == codeLocked || refused.Code == codeSerialization) {
		return capability.Entry{Found: capability.Busy}, nil
	}
	switch {
	case err != nil:
		return e, err
	case open:
		return capability.Entry{Step: found.step}, nil
	case !found.done:
		return capability.Entry{Found: capability.OtherCopy}, nil
	}
	return capability.Entry{Found: capability.Done, Outcome: found.outcome}, confirm(ctx, c, b.touch(v.Key))
}

// lock runs the statements in first, and then locks or makes the row with the message's key. open is true if the row is new, or if
// the message may go on with it.
func (b inbox) lock(ctx context.Context, c *pool.Conn, first []string, v *capability.Visit) (found row, open bool, err error) {
	own := "NULL"
	may := "i.copy IS NOT NULL"
	if v.Durable {
		own = strconv.FormatInt(v.Copy, 10)
	}
	if v.Durable && v.Tally.Prior == 0 {
		// Only the same copy of a durable message may continue its row. A replayed dead letter is exempt: it is a new
		// copy, and takes the row over.
		may = "i.copy = excluded.copy"
	}
	blank := literal(blankOutcome(v))
	if v.NumberedAt != 0 { // the row of another send must stay as it is
		may += " AND (i.outcome IS NULL OR i.outcome = excluded.outcome)"
	}
	insert := fmt.Sprintf("INSERT INTO %s AS i (key, at, copy, outcome) VALUES (%s, pg_catalog.now(), %s, %s) "+
		"ON CONFLICT (key) DO UPDATE SET at = excluded.at, copy = excluded.copy WHERE %s RETURNING step", b.table(), literal(v.Key), own, blank, may)
	answers, err := c.Query(ctx, slices.Concat(first, []string{"SET LOCAL lock_timeout = 1000", insert, "SET LOCAL lock_timeout = DEFAULT"})...)
	if err != nil {
		return row{}, false, err
	}
	if rows := answers[len(first)+1].Rows; len(rows) > 0 {
		return row{step: string(rows[0][0]), Origin: v.Origin}, true, nil
	}
	found, err = b.read(ctx, c, v.Key)
	return found, false, err
}

// row is a row of the table.
type row struct {
	capability.Origin
	outcome []byte
	step    string
	done    bool
	// since is a time in Unix milliseconds at which the row's message had been sent.
	since int64
}

// read returns the row with a key, or drivers.ErrNotFound.
func (b inbox) read(ctx context.Context, c *pool.Conn, key []byte) (r row, err error) {
	answers, err := c.Query(ctx, "SELECT pg_catalog.encode(outcome, 'hex'), copy, "+
		"COALESCE(copy, (pg_catalog.date_part('epoch', at) * 1000)::bigint) FROM "+b.table()+" WHERE key = "+literal(key))
	if err != nil {
		return r, err
	}
	if len(answers[0].Rows) == 0 {
		return r, drivers.ErrNotFound
	}
	columns := answers[0].Rows[0]
	r.done = columns[1] == nil
	if r.outcome, err = hex.AppendDecode(nil, columns[0]); err != nil {
		return r, err
	}
	r.Origin = originOf(r.outcome)
	r.since, err = strconv.ParseInt(string(columns[2]), 10, 64)
	return r, err
}

// recall returns the stored outcome of a message that is done, or drivers.ErrNotFound.
func (b inbox) recall(ctx context.Context, c *pool.Conn, v *capability.Visit) ([]byte, error) {
	key := v.Key
	found, err := b.read(ctx, c, key)
	if err == nil && found.ofOtherSend(v) {
		key = asideKey(v.Key, v.Origin)
		found, err = b.read(ctx, c, key)
	}
	if err != nil {
		return nil, err
	}
	if !found.done {
		return nil, drivers.ErrNotFound
	}
	return found.outcome, confirm(ctx, c, b.touch(key))
}

// step and done return the statements that update a message's row before a commit. step sets the row's time 400 days
// ahead, because a durable message may sleep for a year, and its row must not be cleaned meanwhile.
func (b inbox) step(key []byte, name string) string {
	return b.change(key, "at = pg_catalog.now() + interval '400 days', step = "+pool.Quote(name))
}

func (b inbox) done(v *capability.Visit, outcome []byte) string {
	if outcome == nil {
		outcome = blankOutcome(v)
	}
	return b.change(v.Key, "at = pg_catalog.now(), copy = NULL, step = NULL, outcome = "+literal(outcome))
}

// change returns a statement that updates a message's row. It uses INSERT ... ON CONFLICT, because an UPDATE may scan a
// small table sequentially, and then all serializable runs conflict with each other.
func (b inbox) change(key []byte, set string) string {
	return "INSERT INTO " + b.table() + " (key, at) VALUES (" + literal(key) + ", pg_catalog.now()) ON CONFLICT (key) DO UPDATE SET " + set
}

// cleanBatch is how many rows one statement deletes.
const cleanBatch = 5000

// clean deletes some rows that are older than keep, and reports whether there may be more.
func (b inbox) clean(ctx context.Context, c *pool.Conn) (more bool, err error) {
	answers, err := c.Query(ctx, fmt.Sprintf("DELETE FROM %[1]s WHERE key = ANY (ARRAY (SELECT key FROM %[1]s "+
		"WHERE at < pg_catalog.now() - interval '%d seconds' ORDER BY at LIMIT %d FOR UPDATE SKIP LOCKED))",
		b.table(), int64(b.keep.Seconds()), cleanBatch))
	return err == nil && answers[0].Tag == "DELETE "+strconv.Itoa(cleanBatch), err
}
