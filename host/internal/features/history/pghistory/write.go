package pghistory

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Export is ledger.Export for one ledger.
type Export func(after, high ledger.Position) (ledger.Exported, error)

// Add stores the next part of a segment, and returns the position after it. export gets the position that the database has. The
// runs and the new position are one transaction, so no run is stored twice, whatever becomes of the answer.
func (s *Store) Add(ctx context.Context, ledgerID string, segment ledger.Segment, export Export) (at ledger.Position, err error) {
	if err := s.awaitRoom(ctx); err != nil {
		return at, err
	}
	err = s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := s.checkFormat(ctx, tx); err != nil {
			return err
		}
		err := tx.QueryRow(ctx, s.sql(`INSERT INTO {schema}.segments (id, run, block) VALUES ($1, $2, $3)
			ON CONFLICT (id) DO UPDATE SET seen = now() RETURNING run, block`), segment.ID, segment.Low.Run, segment.Low.Block).Scan(&at.Run, &at.Block)
		if err != nil {
			return err
		}
		oldest := time.Now().Add(-s.o.Keep)
		e, err := fewDays(export, at, segment.High, oldest)
		if err != nil || e.Next == at {
			return err
		}
		for i := range e.Rows {
			toText(&e.Rows[i])
		}
		if err := s.addPeriods(ctx, tx, ledgerID, ledger.Count(e.Rows)); err != nil {
			return err
		}
		rows := slices.DeleteFunc(e.Rows, func(r ledger.Row) bool { return r.Finished.Before(oldest) })
		if err := s.limitTexts(ctx, tx, rows); err != nil {
			return err
		}
		if rows, err = s.limitShares(ctx, tx, rows); err != nil {
			return err
		}
		if err := s.copyRuns(ctx, tx, rows); err != nil {
			return err
		}
		at = e.Next
		_, err = tx.Exec(ctx, s.sql("UPDATE {schema}.segments SET run = $2, block = $3 WHERE id = $1"), segment.ID, at.Run, at.Block)
		return err
	})
	return at, err
}

// fewDays exports less and less, until the runs since oldest are of no more than stepDays days, or of one row and one block.
func fewDays(export Export, after, high ledger.Position, oldest time.Time) (ledger.Exported, error) {
	for {
		e, err := export(after, high)
		high = ledger.Position{Run: (after.Run + e.Next.Run + 1) / 2, Block: (after.Block + e.Next.Block + 1) / 2}
		if err != nil || high == e.Next || len(daysOf(e.Rows).within(oldest, time.Time{})) <= stepDays {
			return e, err
		}
	}
}

func daysOf(rows []ledger.Row) (all days) {
	for i := range rows {
		if day := rows[i].Finished.UTC().Truncate(oneDay); !slices.Contains(all, day) {
			all = append(all, day)
		}
	}
	return all
}

// Text returns what PostgreSQL can store of a text. One byte that it refuses would stop all runs behind it.
func Text(s string) string {
	if isText(s) {
		return s
	}
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\ufffd"), "\x00", "\ufffd")
}

func isText(s string) bool { return strings.IndexByte(s, 0) < 0 && utf8.ValidString(s) }

// name is Text for a column with an index, whose entries have a limit.
func name(s string) string {
	if s = Text(s); len(s) > 4*drivers.MaxName {
		return drivers.Shorten(s)
	}
	return s
}

func toText(r *ledger.Row) {
	for _, s := range [...]*string{&r.ID, &r.Queue, &r.Job, &r.Customer, &r.Alias} {
		*s = name(*s)
	}
	for _, s := range [...]*string{&r.Name, &r.Key, &r.Worker, &r.Awaits, &r.Error, &r.Log} {
		*s = Text(*s)
	}
}

// textAndBytes returns bytes as text, and also the bytes if the text differs.
func textAndBytes(b []byte) (text string, exact []byte) {
	if text = string(b); isText(text) {
		return text, nil
	}
	return Text(text), b
}

// columns are those of stored_runs, in the order of valuesOf and scanRun.
var columns = strings.Fields(`finished nanos delay cpu took attempt failures delays code id queue job name customer tree alias key outcome
	cause settlement digest worker awaits error log details result result_bytes payload payload_bytes`)

func valuesOf(values []any, r *ledger.Row) ([]any, error) {
	details, err := r.Details()
	if err != nil {
		return nil, err
	}
	var took, payload any
	var payloadBytes []byte
	if !r.Started.IsZero() {
		took = int64(r.Finished.Sub(r.Started))
	}
	if r.Message != nil {
		payload, payloadBytes = textAndBytes(r.Message.Payload)
	}
	result, resultBytes := textAndBytes(r.Result)
	return append(values, r.Finished, nanosOf(r.Finished), int64(r.Delay), int64(r.CPU), took, int32(r.Attempt), int32(r.Failures), int32(r.Delays),
		int32(r.Code), r.ID, r.Queue, r.Job, r.Name, r.Customer, r.Tree, r.Alias, r.Key, r.Outcome, r.Cause, r.Settlement, r.Digest, r.Worker,
		r.Awaits, r.Error, r.Log, string(details), result, resultBytes, payload, payloadBytes), nil
}

// nanosOf returns what a timestamp of PostgreSQL lacks of a time.
func nanosOf(t time.Time) int16 { return int16(t.Nanosecond() % 1000) }

func (s *Store) copyRuns(ctx context.Context, tx pgx.Tx, rows []ledger.Row) error {
	if _, err := tx.Exec(ctx, s.sql("SELECT {schema}.add_day(day) FROM unnest($1::date[]) AS day"), []time.Time(daysOf(rows))); err != nil {
		return err
	}
	values := make([]any, 0, len(columns))
	_, err := tx.CopyFrom(ctx, pgx.Identifier{s.o.Schema, "stored_runs"}, columns,
		pgx.CopyFromSlice(len(rows), func(i int) ([]any, error) {
			row, err := valuesOf(values, &rows[i])
			s.grow(row)
			return row, err
		}))
	return err
}

func (s *Store) addPeriods(ctx context.Context, tx pgx.Tx, ledgerID string, minutes []ledger.Period) error {
	for _, step := range []time.Duration{ledger.Minute, ledger.Hour} {
		sums := ledger.Periods{}
		for _, p := range minutes {
			p.Time = p.Time.Truncate(step)
			sums.Add(p)
		}
		_, err := tx.Exec(ctx, s.sql(`INSERT INTO {schema}.periods AS old (step, ledger, queue, job, time, outcomes, took, dead)
			SELECT $1, $2, coalesce(queue, ''), coalesce(job, ''), time, outcomes, coalesce(took, '{}'), dead
			FROM jsonb_to_recordset($3) AS p (queue text, job text, time timestamptz, outcomes jsonb, took jsonb, dead bigint)
			WHERE time IS NOT NULL
			ON CONFLICT (step, queue, job, time, ledger) DO UPDATE SET dead = old.dead + excluded.dead,
				outcomes = {schema}.added(old.outcomes, excluded.outcomes), took = {schema}.added(old.took, excluded.took)`),
			int(step.Seconds()), ledgerID, sums.List())
		if err != nil {
			return err
		}
	}
	return nil
}

// Handed notes that all runs of a ledger up to a time are stored, and returns the time that it has had before.
func (s *Store) Handed(ctx context.Context, ledgerID string, until time.Time) (before time.Time, err error) {
	var ns, old int64
	if !until.IsZero() {
		ns = until.UnixNano()
	}
	err = s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := s.checkFormat(ctx, tx); err != nil {
			return err
		}
		return tx.QueryRow(ctx, s.sql(`WITH before AS (SELECT handed FROM {schema}.ledgers WHERE id = $1)
			INSERT INTO {schema}.ledgers (id, handed) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET handed = $2, seen = now()
			RETURNING coalesce((SELECT handed FROM before), 0)`), ledgerID, ns).Scan(&old)
	})
	return timeOf(old), err
}

func timeOf(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

// Describe stores what a host says about its ledger, as JSON.
func (s *Store) Describe(ctx context.Context, ledgerID string, entry []byte) error {
	return s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := s.checkFormat(ctx, tx); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, s.sql(`INSERT INTO {schema}.ledgers (id, entry) VALUES ($1, $2)
			ON CONFLICT (id) DO UPDATE SET entry = $2, seen = now()`), ledgerID, string(entry))
		return err
	})
}
