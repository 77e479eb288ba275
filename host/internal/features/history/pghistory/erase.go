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
	// DryRun only counts the runs.
	DryRun bool
}

// eraseStep is how many runs one transaction deletes.
const eraseStep = 10_000

// Erase deletes runs, and returns their number. The counts for the charts stay.
func (s *Store) Erase(ctx context.Context, e Erasure) (n int, err error) {
	const chosen = ` FROM {schema}.stored_runs WHERE customer = $1 AND customer <> '' AND finished <= $2
		AND ($3::text[] IS NULL OR worker = ANY ($3))`
	type group struct {
		Queue, Job string
		Runs       int
	}
	var groups []group
	err = s.write(ctx, func(ctx context.Context, tx pgx.Tx) error { // a reader could be refused after an earlier outage
		if err := s.checkFormat(ctx, tx); err != nil {
			return err
		}
		rows, err := tx.Query(ctx, s.sql("SELECT queue, job, count(*)"+chosen+" GROUP BY queue, job"), name(e.Customer), e.Until, e.Workers)
		if err == nil {
			groups, err = pgx.CollectRows(rows, pgx.RowToStructByPos[group])
		}
		return err
	})
	for _, g := range groups {
		if !e.Covers(g.Queue, g.Job) {
			continue
		}
		n += g.Runs
		for more := !e.DryRun; more && err == nil; {
			err = s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
				deleted, err := tx.Exec(ctx, s.sql("DELETE FROM {schema}.stored_runs WHERE customer = $1 AND customer <> '' AND (tableoid, ctid) IN "+
					"(SELECT tableoid, ctid"+chosen+" AND queue = $4 AND job = $5 LIMIT $6)"),
					name(e.Customer), e.Until, e.Workers, g.Queue, g.Job, eraseStep)
				more = deleted.RowsAffected() > 0 // another host may have deleted a part of the step
				return err
			})
		}
	}
	return n, err
}
