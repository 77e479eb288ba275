package pghistory

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
)

// This file keeps the days within Options.Max.

// ErrFull means that the runs have reached Max, and that no day can go.
var ErrFull = errors.New("it has reached max under [history]")

const (
	// To measure opens each table and index. So a host does it only when it has added this part of Max, or tidies.
	measuredPart = 32
	// remeasure is how long a host believes that the history is full.
	remeasure = 5 * time.Second
	// rowBytes is about what a run takes beside its texts, with its entries in the indexes.
	rowBytes = 350
	// dropMark is the id of the row in ledgers that says up to when runs were dropped for room.
	dropMark = ""
)

type room struct {
	size, added atomic.Int64 // what was measured, and what this host has written since

	mu       sync.Mutex
	measured time.Time
	full     error
}

// Size returns about how many bytes the runs take. It is known only with Max.
func (s *Store) Size() int64 { return s.room.size.Load() + s.room.added.Load() }

// DroppedUntil returns the time before which runs were dropped for room, or zero. all is from Store.Ledgers.
func DroppedUntil(all map[string]Ledger) time.Time { return all[dropMark].Handed }

// grow counts the values of a run that is being written.
func (s *Store) grow(values []any) {
	if s.o.Max > 0 {
		s.room.added.Add(bytesOf(values))
	}
}

func bytesOf(values []any) int64 {
	n := rowBytes
	for _, v := range values {
		switch v := v.(type) {
		case string:
			n += len(v)
		case []byte:
			n += len(v)
		}
	}
	return int64(n)
}

// awaitRoom returns nil if runs may be added.
func (s *Store) awaitRoom(ctx context.Context) error {
	if s.o.Max == 0 {
		return nil
	}
	s.room.mu.Lock()
	measured, full := s.room.measured, s.room.full
	s.room.mu.Unlock()
	if measured.IsZero() || s.room.added.Load() > s.o.Max/measuredPart || (full != nil && time.Since(measured) > remeasure) {
		return s.makeRoom(ctx)
	}
	return full
}

type sizedDay struct {
	Day   time.Time
	Bytes int64
	Runs  int // an estimate
	Past  bool
}

// makeRoom drops the oldest days until the rest is within Max. Today stays, because all runs would go with it.
func (s *Store) makeRoom(ctx context.Context) error {
	s.room.mu.Lock()
	defer s.room.mu.Unlock()
	var all []sizedDay
	added := s.room.added.Load()
	err := s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := s.checkFormat(ctx, tx); err != nil {
			return err
		}
		// The function of the size gives back each lock at once.
		rows, err := tx.Query(ctx, s.sql(`SELECT day, coalesce(pg_total_relation_size(oid), 0), pg_stat_get_live_tuples(oid),
			day < (now() AT TIME ZONE 'UTC')::date FROM pg_inherits JOIN pg_class ON oid = inhrelid,
			to_date(substring(relname FROM '^runs_([0-9]{8})$'), 'YYYYMMDD') AS day
			WHERE inhparent = '{schema}.stored_runs'::regclass AND day IS NOT NULL ORDER BY day`))
		if err == nil {
			all, err = pgx.CollectRows(rows, pgx.RowToStructByPos[sizedDay])
		}
		return err
	})
	if err != nil {
		return err
	}
	var size int64
	for _, d := range all {
		size += d.Bytes
	}
	s.room.full = nil
	for ; size > s.o.Max; all = all[1:] {
		if s.room.full = s.dropEarly(ctx, all[0]); s.room.full != nil {
			s.o.Gauge.Refused(1)
			break
		}
		s.o.Gauge.Dropped(max(1, all[0].Runs))
		size -= all[0].Bytes
	}
	s.room.measured = time.Now()
	s.room.size.Store(size)
	s.room.added.Add(-added)
	return s.room.full
}

func (s *Store) dropEarly(ctx context.Context, d sizedDay) error {
	if !d.Past {
		return fmt.Errorf("%w with the runs of today alone; raise it, or keep less of payloads and logs under [ledger]", ErrFull)
	}
	err := s.drop(ctx, d.Day, func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, s.sql(`INSERT INTO {schema}.ledgers AS old (id, handed) VALUES ($1, $2)
			ON CONFLICT (id) DO UPDATE SET handed = greatest(old.handed, $2), seen = now()`), dropMark, d.Day.Add(oneDay).UnixNano())
		return err
	})
	if err != nil {
		return fmt.Errorf("%w, and cannot drop its oldest day: %w", ErrFull, err)
	}
	return nil
}
