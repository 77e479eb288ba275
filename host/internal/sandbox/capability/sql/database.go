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
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// database implements capability.Resource.
type database struct {
	name, url string
	log       *slog.Logger
	pool      *pool.Pool
	inbox     inbox
	// forWorkers is the same database with a second connection pool, for worker instances. That pool stays empty unless
	// a handler uses worker instances.
	forWorkers *database

	claims         atomic.Bool // true once a run has used the inbox table
	entry, cleaned failureState
	demoted        failureState
	slow           slowness
	warned         sync.Map // the jobs for which warnOfWait has logged its warning

	catalog   atomic.Pointer[catalog]
	verified  atomic.Int64 // when a guard query last checked the catalog's version, in Unix nanoseconds
	temporary atomic.Bool  // true once any connection has had temporary objects
	inspected sync.Map     // the jobs whose transactions have left something in a server session
	sequenced sync.Map     // the jobs that have called currval or lastval; the value is true if such a call has failed
	spared    atomic.Int64 // how many connections waiting runs keep in case they call currval or lastval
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

// Commits implements capability.Resource. A durable run always gets a transaction, because otherwise a crash could
// leave writes that the run's journal does not know of.
func (*database) Commits(grant drivers.Settings, durable bool) bool {
	return durable || grant["transaction"] == true
}

// Outcome implements capability.Resource.
func (d *database) Outcome(ctx context.Context, v capability.Visit) (outcome []byte, err error) {
	err = d.pool.Use(ctx, func(c *pool.Conn) (err error) {
		outcome, err = d.inbox.recall(ctx, c, &v)
		return err
	})
	return outcome, d.withAdvice(err)
}

// noteEntry records, for the health report, whether a run could claim its message in the inbox table. It returns err
// with advice.
func (d *database) noteEntry(err error) error {
	d.claims.Store(true)
	if refused := (*pgconn.PgError)(nil); err == nil || errors.Is(err, context.DeadlineExceeded) || errors.As(err, &refused) && !errors.Is(err, pool.ErrLost) {
		d.entry.note(d.withAdvice(err))
	}
	return d.withAdvice(err)
}

// withAdvice turns a server error about the inbox table into an error that tells the operator what to do.
func (d *database) withAdvice(err error) error {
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
		return fmt.Errorf("%s; the url must lead to the primary, and default_transaction_read_only must be off", refused.Message)
	}
	return err
}

// role returns the name of the role as which the host connects, quoted for SQL.
func (d *database) role() string {
	c, err := pool.Config(d.url, "")
	if err != nil { // The URL was valid at the start, so a certificate file has probably been removed. Use a placeholder.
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
		if _, _, err := d.inbox.lookUp(ctx, c); err != nil {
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
	return found, d.withAdvice(err)
}

// Migrate waits for a lock only briefly, because other sessions would queue behind its request. It makes up to
// migrateTries attempts, with migratePause between them.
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
		if !clock.Sleep(ctx, migratePause) {
			return false, ctx.Err()
		}
	}
	return false, fmt.Errorf("other sessions keep schema %s locked; try again when their transactions have ended: %w", d.inbox.schema, err)
}

func (d *database) migrateOnce(ctx context.Context) (applied bool, err error) {
	err = d.pool.Use(ctx, func(c *pool.Conn) error {
		defer c.Reset(ctx)
		// Take an advisory lock, because CREATE ... IF NOT EXISTS fails if two sessions run it at the same time.
		_, err := c.Query(ctx, "BEGIN ISOLATION LEVEL READ COMMITTED", "SET LOCAL lock_timeout = 1000",
			"SELECT pg_catalog.pg_advisory_xact_lock(pg_catalog.hashtext('guesthand inbox'))")
		if err != nil {
			return err
		}
		schema, table, err := d.inbox.lookUp(ctx, c)
		if err != nil || table {
			return err
		}
		steps := d.inbox.migration()
		if schema { // Skip CREATE SCHEMA, which needs the right to create schemas even with IF NOT EXISTS.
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
