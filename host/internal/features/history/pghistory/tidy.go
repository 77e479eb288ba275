package pghistory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

// This file deletes what is old, and gives the days of older hosts what they lack.

// Tidy deletes what is older than Keep, by the database's clock, and the oldest days beyond Max. A failed part stops no other.
func (s *Store) Tidy(ctx context.Context) error {
	var all days
	var now time.Time
	err := s.write(ctx, func(ctx context.Context, tx pgx.Tx) (err error) {
		if all, err = s.days(ctx, tx); err != nil {
			return err
		}
		return tx.QueryRow(ctx, "SELECT now()").Scan(&now)
	})
	if err != nil {
		return err
	}
	errs := []error{s.dropBefore(ctx, all, now.Add(-s.o.Keep)), s.deleteCounts(ctx)}
	if err := s.identify(ctx); !Blocked(err) { // an erasure that needs it tries again
		errs = append(errs, err)
	}
	if s.o.Max > 0 && errs[0] == nil {
		errs = append(errs, s.makeRoom(ctx))
	}
	for _, err := range errs {
		if err != nil && !errors.Is(err, ErrReadOnly) && !errors.Is(err, ErrFull) { // Add reports those
			return err
		}
	}
	return nil
}

// patience is how long an old day may stay before that is worth a word. A dump of the database holds all days while it runs.
const patience = time.Hour

func (s *Store) dropBefore(ctx context.Context, all days, oldest time.Time) error {
	for _, day := range slices.Backward(all) {
		overdue := oldest.Sub(day.Add(oneDay))
		if overdue < 0 {
			break
		}
		err := s.drop(ctx, day, nil)
		if Blocked(err) && overdue < patience {
			break
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// drop drops the oldest day, and calls also in the same transaction unless it is nil. It is the only work that overrides
// default_transaction_read_only, which providers set until a full database has room again.
func (s *Store) drop(ctx context.Context, day time.Time, also work) error {
	return s.exclusively(ctx, "READ WRITE", []string{"stored_runs", "runs_" + day.Format(dayInName)}, func(ctx context.Context, tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, s.sql("SELECT {schema}.drop_days($1)"), day.Add(oneDay)); err != nil || also == nil {
			return err
		}
		return also(ctx, tx)
	})
}

func (s *Store) deleteCounts(ctx context.Context) error {
	// A segment is forgotten only when a host would no longer send or count its runs.
	const unseen = " WHERE seen < now() - greatest(@keep::interval, @hours::interval) - interval '2 days'"
	const pastDay = " WHERE day < now() - @keep::interval - interval '2 days'"
	return s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := s.makeTable(ctx, tx, "texts", textsTable); err != nil {
			return err
		}
		if err := s.makeTable(ctx, tx, "shares", sharesTables); err != nil {
			return err
		}
		for _, statement := range []string{"DELETE FROM {schema}.segments" + unseen, "DELETE FROM {schema}.ledgers" + unseen,
			"DELETE FROM {schema}.periods WHERE step = 60 AND time < now() - @minutes::interval",
			"DELETE FROM {schema}.periods WHERE step = 3600 AND time < now() - @hours::interval",
			"DELETE FROM {schema}.texts WHERE hour < now() - interval '2 days' AND (first_cut IS NULL OR hour < now() - @keep::interval - interval '2 days')",
			"DELETE FROM {schema}.shares" + pastDay, "DELETE FROM {schema}.counted" + pastDay} {
			if _, err := tx.Exec(ctx, s.sql(statement), pgx.NamedArgs{"keep": s.o.Keep,
				"minutes": ledger.KeptFor(ledger.Minute), "hours": ledger.KeptFor(ledger.Hour)}); err != nil {
				return err
			}
		}
		return nil
	})
}

// identify gives the tables of runs the replica identity that schema.sql gives new ones. That changes only the catalog.
func (s *Store) identify(ctx context.Context) error {
	var tables []string
	err := s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		rows, err := tx.Query(ctx, s.sql(`SELECT relname::text FROM pg_class WHERE relreplident = 'd'
			AND (oid = '{schema}.stored_runs'::regclass OR oid IN (SELECT inhrelid FROM pg_inherits WHERE inhparent = '{schema}.stored_runs'::regclass))
			ORDER BY relname`))
		if err == nil {
			tables, err = pgx.CollectRows(rows, pgx.RowTo[string])
		}
		return err
	})
	for i := 0; i < len(tables) && err == nil; i++ {
		err = s.exclusively(ctx, "", tables[i:i+1], func(ctx context.Context, tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "ALTER TABLE IF EXISTS "+pgx.Identifier{s.o.Schema, tables[i]}.Sanitize()+" REPLICA IDENTITY FULL")
			return err
		})
	}
	return err
}

// holder is a transaction that has a lock. An ordinary role sees only this much of another role's connection.
type holder struct {
	Transaction       string
	PID               int // 0 for a prepared transaction
	Role, Application string
}

// blockedError means that a table cannot be changed, because another connection uses it.
type blockedError holder

func (b *blockedError) Error() string {
	if b.PID == 0 {
		return "a prepared transaction uses its tables; find it in pg_prepared_xacts, and end it"
	}
	return fmt.Sprintf("the connection with the process id %d (role %q, application %q) keeps a transaction open that uses its tables; "+
		"end that transaction, or run SELECT pg_terminate_backend(%[1]d)", b.PID, b.Role, b.Application)
}

// Blocked reports whether another connection was in the way.
func Blocked(err error) bool {
	_, is := errors.AsType[*blockedError](err)
	return is
}

// exclusively calls work that needs some tables for itself. While it waits for them, all their other users wait behind it. So it gives
// up after a second, and does not try again as long as a transaction that was in its way still is.
func (s *Store) exclusively(ctx context.Context, access string, tables []string, work work) error {
	var holders []holder
	err := s.writeAs(ctx, access, func(ctx context.Context, tx pgx.Tx) error {
		rows, err := tx.Query(ctx, s.sql(`SELECT virtualtransaction, coalesce(l.pid, 0), coalesce(usename::text, ''), coalesce(application_name, '')
			FROM pg_locks AS l JOIN pg_class AS c ON c.oid = relation LEFT JOIN pg_stat_activity AS a ON a.pid = l.pid
			WHERE granted AND mode <> 'SIReadLock' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
			AND relnamespace = '{schema}'::regnamespace AND relname = ANY ($1) ORDER BY xact_start NULLS FIRST`), tables)
		if err != nil {
			return err
		}
		if holders, err = pgx.CollectRows(rows, pgx.RowToStructByPos[holder]); err != nil {
			return err
		}
		if earlier := s.inTheWay.Load(); earlier != nil {
			if i := slices.IndexFunc(holders, func(h holder) bool { return slices.Contains(*earlier, h) }); i >= 0 {
				return (*blockedError)(&holders[i])
			}
		}
		if _, err := tx.Exec(ctx, "SET LOCAL lock_timeout = '1s'"); err != nil {
			return err
		}
		return work(ctx, tx)
	})
	if codeOf(err) == lockTimeout && len(holders) > 0 {
		s.inTheWay.Store(&holders)
		return (*blockedError)(&holders[0])
	}
	return err
}

// Passing reports whether an error of Tidy may go by itself, or is one that writers have too.
func Passing(err error) bool {
	code := codeOf(err)
	return slices.Contains([]string{"", lockTimeout, deadlock, noTable, noSchema}, code) || strings.HasPrefix(code, "57")
}
