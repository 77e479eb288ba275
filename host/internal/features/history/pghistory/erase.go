package pghistory

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// Erasure selects the runs of a customer that have finished until a time.
type Erasure struct {
	Customer string
	Until    time.Time
	// Workers are the hosts whose runs are meant, or nil for all.
	Workers []string
	Covers  func(queue, job string) bool
	// KeepShare is true if the customer itself asks, which must not give it new room.
	KeepShare bool
	// DryRun only counts the runs.
	DryRun bool
}

// eraseStep is how many runs one transaction deletes.
const eraseStep = 10_000

// Erase deletes runs, and returns their number. The counts for the charts stay.
func (s *Store) Erase(ctx context.Context, e Erasure) (n int, err error) {
	var all days
	err = s.write(ctx, func(ctx context.Context, tx pgx.Tx) (err error) { // a reader could be refused after an earlier outage
		all, err = s.days(ctx, tx)
		return err
	})
	if err != nil {
		return 0, err
	}
	whole := e.Workers == nil
	for p := range all.within(time.Time{}, e.Until).steps(time.Time{}, stepDays) {
		groups, err := s.groupsOf(ctx, e, p)
		for _, g := range groups {
			if !e.Covers(g.Queue, g.Job) {
				whole = false
			} else if n += g.Runs; err == nil && !e.DryRun {
				err = s.deleteGroup(ctx, e, p, g)
			}
		}
		if err != nil {
			return n, err
		}
	}
	if e.DryRun {
		return n, nil
	}
	var renew days
	if e.Workers == nil && !e.KeepShare {
		renew = all
	}
	if err = s.forgetShares(ctx, e, renew); whole && err == nil {
		err = s.forgetTexts(ctx, e.Customer)
	}
	return n, err
}

// deleteIfAny asks before it deletes, because a read-only server must not fail an erasure that has nothing to delete.
func (s *Store) deleteIfAny(ctx context.Context, tx pgx.Tx, from string, value any) error {
	var some bool
	if err := tx.QueryRow(ctx, s.sql("SELECT EXISTS (SELECT"+from+")"), value).Scan(&some); !some || err != nil {
		return err
	}
	_, err := tx.Exec(ctx, s.sql("DELETE"+from), value)
	return err
}

func (e Erasure) chosen(p period) (q conditions) {
	q.where("customer = ? AND customer <> '' AND finished <= ?", name(e.Customer), e.Until)
	q.during(p)
	if e.Workers != nil {
		q.where("worker = ANY (?)", e.Workers)
	}
	return q
}

type group struct {
	Queue, Job string
	Runs       int
}

func (s *Store) groupsOf(ctx context.Context, e Erasure, p period) (all []group, err error) {
	q := e.chosen(p)
	err = s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		rows, err := tx.Query(ctx, s.sql("SELECT queue, job, count(*) FROM {schema}.stored_runs")+q.clause()+" GROUP BY queue, job", q.args...)
		if err == nil {
			all, err = pgx.CollectRows(rows, pgx.RowToStructByPos[group])
		}
		return err
	})
	return all, err
}

func (s *Store) deleteGroup(ctx context.Context, e Erasure, p period, g group) error {
	q := e.chosen(p)
	q.where("queue = ? AND job = ?", g.Queue, g.Job)
	chosen := s.sql(" FROM {schema}.stored_runs") + q.clause()
	statement := "DELETE" + chosen + " AND (tableoid, ctid) IN (SELECT tableoid, ctid" + chosen + " LIMIT " + q.parameter(eraseStep) + ")"
	for more, identified := true, false; more; {
		err := s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
			deleted, err := tx.Exec(ctx, statement, q.args...)
			more = err != nil || deleted.RowsAffected() > 0 // another host may have deleted a part of the step
			return err
		})
		if codeOf(err) == wrongState && !identified { // an older host has made one of the days, and a publication has it
			err, identified = s.identify(ctx), true
		}
		if err != nil {
			return err
		}
	}
	return nil
}
