package pgdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// On a full disk the server cannot even mark a message as claimed, so a backlog could never be worked off. Hosts hold
// some room back in tables of filler, and drop one whenever the server has no room for their writes.
//
// The tables are not a step of the schema: older hosts ignore them, and a host without the rights does without.

const (
	reserveParts = 4
	// reservePages is the size of a part, 2 MiB.
	reservePages = 256

	diskFull     = "53100"
	notPermitted = "42501"
)

// reserve is a driver's part in keeping the reserve of its schema.
type reserve struct {
	keeps atomic.Bool // this driver fills it
	mu    sync.Mutex  // locked while a part is dropped
	// full is when a statement last found the disk full. It is nil once the backlog of that moment is worked off.
	full atomic.Pointer[time.Time]
}

// newWork marks a context whose statements add to the backlog. They get nothing from the reserve.
type newWork struct{}

// reservePart returns the name of a table of the reserve.
func (d *Driver) reservePart(i int) string {
	return pgx.Identifier{d.o.Schema, "reserve_" + strconv.Itoa(i+1)}.Sanitize()
}

// hasPart reports whether a table of the reserve has its filler. A crash of the server empties it.
func (d *Driver) hasPart(ctx context.Context, i int) (has bool, err error) {
	_, err = d.queryOnce(ctx, "SELECT coalesce(pg_relation_size(to_regclass($1)) > 0, false)", []any{d.reservePart(i)},
		func(rows pgx.Rows) error { return rows.Scan(&has) })
	return has, err
}

// dropPart does not wait long for a backup that reads the part. The next statement or round of maintenance tries again.
func (d *Driver) dropPart(ctx context.Context, i int) error {
	_, err := d.queryOnce(ctx, "DO $$ BEGIN "+sqlShortLockWait+"; DROP TABLE IF EXISTS "+d.reservePart(i)+"; END $$", nil, nil)
	return err
}

// fillReserve creates the missing parts. That fails while the disk is full, or if another host is faster.
func (d *Driver) fillReserve(ctx context.Context) {
	if !d.reserve.keeps.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, d.o.AnswerTimeout)
	defer cancel()
	var err error
	for i := 0; i < reserveParts && err == nil; i++ {
		err = d.fillPart(ctx, i)
	}
	if sqlstate(err) == notPermitted {
		d.reserve.keeps.Store(false)
	}
	if err != nil {
		d.log.Debug("could not hold room back for a full disk", slog.Any("error", err))
	}
}

// fillPart creates a part if it is missing. It is neither logged nor replicated, and each short row takes a whole page.
func (d *Driver) fillPart(ctx context.Context, i int) error {
	if has, err := d.hasPart(ctx, i); has || err != nil {
		return err
	}
	if err := d.dropPart(ctx, i); err != nil {
		return err
	}
	_, err := d.queryOnce(ctx, fmt.Sprintf("CREATE UNLOGGED TABLE %s WITH (fillfactor = 10, autovacuum_enabled = off) "+
		"AS SELECT ''::char(450) AS filler FROM generate_series(1, %d)", d.reservePart(i), reservePages), nil, nil)
	return err
}

// errReserved is what the server would say if the reserve's room were still taken.
var errReserved = &pgconn.PgError{Severity: "ERROR", Code: diskFull,
	Message: "the disk is full, and its last room is kept for the messages that are waiting; let hosts work them off, or enlarge the disk"}

// guardReserve refuses new work while the backlog needs the room of a dropped part. Otherwise senders would fill the room of
// one part after another, and no message could be claimed in the end.
func (d *Driver) guardReserve(ctx context.Context) error {
	full := d.reserve.full.Load()
	if full == nil || !d.reserve.keeps.Load() {
		return nil
	}
	parts := make([]string, reserveParts)
	for i := range parts {
		parts[i] = d.reservePart(i)
	}
	var backlog, whole bool
	sql := "SELECT EXISTS (SELECT FROM " + pgx.Identifier{d.o.Schema, "messages"}.Sanitize() +
		" WHERE run_at <= now() - make_interval(secs => $1::float8)), " +
		"bool_and(coalesce(pg_relation_size(to_regclass(part)), 0) > 0) FROM unnest($2::text[]) AS part"
	_, err := d.queryOnce(ctx, sql, []any{time.Since(*full).Seconds(), parts},
		func(rows pgx.Rows) error { return rows.Scan(&backlog, &whole) })
	switch {
	case err != nil:
		return err
	case !backlog:
		d.reserve.full.CompareAndSwap(full, nil)
	case !whole:
		return errReserved
	}
	return nil
}

// query is queryOnce. If the disk is full, it repeats the statement, and gives up as much of the reserve as that needs.
func (d *Driver) query(ctx context.Context, sql string, args []any, f func(pgx.Rows) error) (pgconn.CommandTag, error) {
	adds := ctx.Value(newWork{}) != nil
	if adds {
		if err := d.guardReserve(ctx); err != nil {
			return pgconn.CommandTag{}, err
		}
	}
	// A statement that writes returns its rows only after the last write. So f has seen none when the disk is full.
	tag, err := d.queryOnce(ctx, sql, args, f)
	if sqlstate(err) != diskFull {
		return tag, err
	}
	d.reserve.full.Store(new(time.Now()))
	if adds {
		return tag, err
	}
	d.reserve.mu.Lock()
	defer d.reserve.mu.Unlock()
	tag, err = d.queryOnce(ctx, sql, args, f) // another statement may have made room meanwhile
	for i := 0; i < reserveParts && sqlstate(err) == diskFull; i++ {
		has, spareErr := d.hasPart(ctx, i)
		if has {
			spareErr = d.dropPart(ctx, i)
		}
		if spareErr != nil {
			return tag, errors.Join(err, fmt.Errorf("use the reserve: %w", spareErr))
		}
		if has {
			d.log.Warn("the database's disk is full, using room that was held back", slog.String("table", d.reservePart(i)))
			tag, err = d.queryOnce(ctx, sql, args, f)
		}
	}
	return tag, err
}
