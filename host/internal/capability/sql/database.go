package sql

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/logkey"
)

// database implements capability.Resource.
type database struct {
	name, url string
	log       *slog.Logger
	pool      *pool.Pool
	inbox     inbox
	// forWorkers is the same database with a second pool, which stays empty unless worker instances use it.
	forWorkers *database

	claims         atomic.Bool // a run has used the inbox
	entry, cleaned trouble
	demoted        trouble
	slow           slowness
	warned         sync.Map // jobs

	catalog   atomic.Pointer[catalog]
	verified  atomic.Int64 // when a guard has last compared its version, in Unix nanoseconds
	temporary atomic.Bool  // a connection has had temporary objects
	surveyed  sync.Map     // jobs whose units have left something in a session
	sequenced sync.Map     // jobs that have called currval or lastval; true if that has failed
	spared    atomic.Int64 // connections that runs keep in case they do
}

func openDatabase(name string, s drivers.Settings, log *slog.Logger) (capability.Resource, error) {
	d := newDatabase(name, s, log)
	d.forWorkers = newDatabase(name, s, log)
	return d, nil
}

func newDatabase(name string, s drivers.Settings, log *slog.Logger) *database {
	return &database{name: name, url: s.Text("url"), log: log.With("database", name),
		pool:  pool.New(s.Text("url"), s.Text("password"), s.Integer("pool")),
		inbox: inbox{s.Text("inbox"), s.Duration("keep")}}
}

// TrySeat implements capability.Resource.
func (d *database) TrySeat() capability.Seat {
	if !d.pool.TryAdmit() {
		return nil
	}
	return &seat{db: d, places: 1}
}

// AwaitSeat implements capability.Resource.
func (d *database) AwaitSeat(ctx context.Context) capability.Seat {
	if d.pool.Admit(ctx) != nil {
		return nil
	}
	return &seat{db: d, places: 1}
}

// Commits implements capability.Resource. Without a transaction, a crash would leave writes that the journal does not know.
func (*database) Commits(grant drivers.Settings, durable bool) bool {
	return durable || grant["transaction"] == true
}

// Outcome implements capability.Resource.
func (d *database) Outcome(ctx context.Context, key []byte) (outcome []byte, err error) {
	err = d.pool.Use(ctx, func(c *pool.Conn) (err error) {
		outcome, err = d.inbox.outcome(ctx, c, key)
		return err
	})
	return outcome, d.advised(err)
}

// noteEntry notes whether a run could claim its message.
func (d *database) noteEntry(err error) error {
	d.claims.Store(true)
	if refused := (*pgconn.PgError)(nil); err == nil || errors.Is(err, context.DeadlineExceeded) || errors.As(err, &refused) && !errors.Is(err, pool.ErrLost) {
		d.entry.note(d.advised(err))
	}
	return d.advised(err)
}

// advised adds what to do about an error of the inbox.
func (d *database) advised(err error) error {
	var refused *pgconn.PgError
	if !errors.As(err, &refused) {
		return err
	}
	switch refused.Code {
	case "42P01", "3F000":
		return fmt.Errorf("it has no table %s.inbox; run guesthand migrate", d.inbox.schema)
	case "42501":
		return fmt.Errorf("%[1]s; let the table's owner run: GRANT USAGE ON SCHEMA %[2]s TO %[3]s; GRANT SELECT, INSERT, UPDATE, DELETE ON %[2]s.inbox TO %[3]s",
			refused.Message, d.inbox.schema, d.role())
	case pool.CodeReadOnly:
		return fmt.Errorf("%s; the url must lead to the primary, and the role must be able to write", refused.Message)
	}
	return err
}

// role returns the name under which the host connects, as SQL.
func (d *database) role() string {
	c, err := pool.Config(d.url, "")
	if err != nil { // the file of a certificate has gone
		return "ROLE"
	}
	return `"` + strings.ReplaceAll(c.User, `"`, `""`) + `"`
}

func (d *database) warnOfWait(job string) {
	if _, told := d.warned.LoadOrStore(job, true); !told {
		d.log.Warn("a transaction stays open while its handler waits for a request or sleeps; it holds a connection and its locks meanwhile",
			logkey.Job, job)
	}
}

// Check implements capability.Resource.
func (d *database) Check(ctx context.Context, commits bool) (found []drivers.Finding, err error) {
	err = d.pool.Use(ctx, func(c *pool.Conn) (err error) {
		if found, err = d.describe(ctx, c); err != nil || !commits {
			return err
		}
		if _, _, err := d.inbox.look(ctx, c); err != nil {
			return err
		}
		functions, err := d.catalogAt(ctx, c, "")
		if err != nil {
			return err
		}
		found = append(found, functions.warnings()...)
		defer c.Reset(ctx)
		trial := capability.Visit{Key: []byte("check")}
		if _, err = d.inbox.claim(ctx, c, []string{"BEGIN"}, &trial, ""); err == nil {
			_, err = c.Query(ctx, "DELETE FROM "+d.inbox.table()+" WHERE key = "+literal(trial.Key))
		}
		return err
	})
	return found, d.advised(err)
}

// Migrate waits for a lock only briefly, because others would wait behind it. It tries migrateTries times.
const (
	migrateTries = 20
	migratePause = 2 * time.Second
)

// Migrate implements capability.Resource.
func (d *database) Migrate(ctx context.Context) (applied bool, err error) {
	for range migrateTries {
		applied, err = d.migrateOnce(ctx)
		if refused := (*pgconn.PgError)(nil); !errors.As(err, &refused) || refused.Code != codeLocked {
			return applied, err
		}
		select {
		case <-time.After(migratePause):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	return false, fmt.Errorf("other sessions keep schema %s locked; try again when their transactions have ended: %w", d.inbox.schema, err)
}

func (d *database) migrateOnce(ctx context.Context) (applied bool, err error) {
	err = d.pool.Use(ctx, func(c *pool.Conn) error {
		defer c.Reset(ctx)
		// IF NOT EXISTS fails if two do it at once.
		_, err := c.Query(ctx, "BEGIN ISOLATION LEVEL READ COMMITTED", "SET LOCAL lock_timeout = 1000",
			"SELECT pg_catalog.pg_advisory_xact_lock(pg_catalog.hashtext('guesthand inbox'))")
		if err != nil {
			return err
		}
		schema, table, err := d.inbox.look(ctx, c)
		if err != nil || table {
			return err
		}
		steps := d.inbox.migration()
		if schema { // IF NOT EXISTS still needs the right to make one
			steps = steps[1:]
		}
		_, err = c.Query(ctx, append(steps, "COMMIT")...)
		applied = err == nil
		return err
	})
	return applied, err
}

// Migration implements capability.Resource.
func (d *database) Migration() string { return strings.Join(d.inbox.migration(), ";\n") + ";\n" }

// Close implements capability.Resource.
func (d *database) Close() {
	d.pool.Close()
	d.forWorkers.pool.Close()
}
