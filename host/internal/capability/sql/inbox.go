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
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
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

func (b inbox) take(ctx context.Context, c *pool.Conn, begin []string, v *capability.Visit) (e capability.Entry, err error) {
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
	insert := fmt.Sprintf("INSERT INTO %s AS i (key, at, copy) VALUES (%s, pg_catalog.now(), %s) "+
		"ON CONFLICT (key) DO UPDATE SET at = excluded.at, copy = excluded.copy WHERE %s RETURNING step", b.table(), literal(v.Key), own, may)
	answers, err := c.Query(ctx, slices.Concat(begin, []string{"SET LOCAL lock_timeout = 1000", insert, "SET LOCAL lock_timeout = DEFAULT"})...)
	if refused := (*pgconn.PgError)(nil); errors.As(err, &refused) && (refused.Code == codeLocked || refused.Code == codeSerialization) {
		return capability.Entry{Found: capability.Busy}, nil
	}
	if err != nil {
		return e, err
	}
	if rows := answers[len(begin)+1].Rows; len(rows) > 0 {
		return capability.Entry{Step: string(rows[0][0])}, nil
	}
	e.Found = capability.Done
	if e.Outcome, err = b.outcome(ctx, c, v.Key); errors.Is(err, drivers.ErrNotFound) {
		return capability.Entry{Found: capability.OtherCopy}, nil
	}
	return e, err
}

// outcome returns the stored outcome of a message that is done, or drivers.ErrNotFound. It may end the connection's
// transaction.
func (b inbox) outcome(ctx context.Context, c *pool.Conn, key []byte) ([]byte, error) {
	answers, err := c.Query(ctx, "SELECT pg_catalog.encode(outcome, 'hex') FROM "+b.table()+" WHERE copy IS NULL AND key = "+literal(key))
	if err != nil {
		return nil, err
	}
	if len(answers[0].Rows) == 0 {
		return nil, drivers.ErrNotFound
	}
	if err := confirm(ctx, c, b.touch(key)); err != nil {
		return nil, err
	}
	return hex.AppendDecode(nil, answers[0].Rows[0][0])
}

// step and done return the statements that update a message's row before a commit. step sets the row's time 400 days
// ahead, because a durable message may sleep for a year, and its row must not be cleaned meanwhile.
func (b inbox) step(key []byte, name string) string {
	return b.change(key, "at = pg_catalog.now() + interval '400 days', step = "+pool.Quote(name))
}

func (b inbox) done(key, outcome []byte) string {
	return b.change(key, "at = pg_catalog.now(), copy = NULL, step = NULL, outcome = "+literal(outcome))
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
