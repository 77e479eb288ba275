package ledger

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
)

// This file lets another store take each run exactly once. Plain rows and blocks get consecutive numbers, which are never used
// again. A segment is the numbers that one process has written without another in between, and has a random id. The other store
// keeps its position in each segment. That also holds if a file is restored or copied: the same numbers then come again, but
// in a new segment.

// Position is the numbers of a plain row and of a block.
type Position struct{ Run, Block int64 }

// Segment has the rows after Low, up to High.
type Segment struct {
	N         int64 // later segments have higher ones
	ID        string
	Low, High Position
}

// lastSegment returns the last numbers that were used, and the id of the segment that has them, or "". It first makes a segment
// of the rows that an older host has added.
func lastSegment(ctx context.Context, tx *sql.Tx) (at Position, id string, err error) {
	err = tx.QueryRowContext(ctx, "SELECT id, high_run, high_block FROM segments ORDER BY n DESC LIMIT 1").Scan(&id, &at.Run, &at.Block)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return at, "", err
	}
	var used Position
	err = tx.QueryRowContext(ctx, "SELECT max(?, coalesce((SELECT max(n) FROM runs), 0)), max(?, coalesce((SELECT max(n) FROM blocks), 0))",
		at.Run, at.Block).Scan(&used.Run, &used.Block)
	if err != nil || used == at {
		return at, id, err
	}
	return used, "", extendSegment(ctx, tx, rand.Text(), at, used)
}

// extendSegment ignores low if the segment exists.
func extendSegment(ctx context.Context, tx *sql.Tx, id string, low, high Position) error {
	_, err := tx.ExecContext(ctx, `INSERT INTO segments (id, low_run, low_block, high_run, high_block) VALUES (?, ?, ?, ?, ?)
		ON CONFLICT (id) DO UPDATE SET high_run = excluded.high_run, high_block = excluded.high_block`,
		id, low.Run, low.Block, high.Run, high.Block)
	return err
}

// spareSegments is how many segments are kept although their rows are gone, so that Export can still report that.
const spareSegments = 100

func tidySegments(ctx context.Context, tx *sql.Tx) error {
	if _, _, err := lastSegment(ctx, tx); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, `DELETE FROM segments WHERE n <= (SELECT max(n) FROM segments) - ?
		AND NOT EXISTS (SELECT 1 FROM runs WHERE runs.n > low_run AND runs.n <= high_run)
		AND NOT EXISTS (SELECT 1 FROM blocks WHERE blocks.n > low_block AND blocks.n <= high_block)`, spareSegments)
	return err
}

// Segments returns the segments from the one with the number from on, oldest first. They have all runs that About includes.
func (l *Ledger) Segments(ctx context.Context, from int64) (a About, all []Segment, err error) {
	err = l.reading(ctx, func(r *reader) error {
		if a, err = readAbout(ctx, r.tx); err != nil {
			return err
		}
		rows, err := r.tx.QueryContext(ctx, "SELECT n, id, low_run, low_block, high_run, high_block FROM segments WHERE n >= ? ORDER BY n", from)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var s Segment
			if err := rows.Scan(&s.N, &s.ID, &s.Low.Run, &s.Low.Block, &s.High.Run, &s.High.Block); err != nil {
				return err
			}
			all = append(all, s)
		}
		return rows.Err()
	})
	return a, all, err
}

// reading calls read with a reader of whole rows that sees one state of the file.
func (l *Ledger) reading(ctx context.Context, read func(*reader) error) error {
	s := l.store.Load()
	tx, err := s.read.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err == nil {
		defer tx.Rollback() //nolint:errcheck // nothing to undo after reading
		err = read(&reader{tx: tx, store: s, log: l.log, whole: true})
	}
	if err != nil {
		l.damaged(s, err)
		return fmt.Errorf("read ledger: %w", err)
	}
	return nil
}

// Exported is a part of a segment.
type Exported struct {
	Rows []Row
	// Next is the position after the rows.
	Next Position
	// Skipped is true if rows before Next were deleted or are damaged.
	Skipped bool
}

// exportBytes is about the most memory that the plain rows of one Exported take, and also the most for those of blocks.
const exportBytes = 8 << 20

// Export returns the next rows after a position, up to high.
func (l *Ledger) Export(ctx context.Context, after, high Position) (e Exported, err error) {
	e.Next = after
	err = l.reading(ctx, func(r *reader) error {
		if err := r.exportPlain(ctx, &e, high.Run); err != nil {
			return err
		}
		return r.exportBlocks(ctx, &e, high.Block)
	})
	return e, err
}

func (r *reader) exportPlain(ctx context.Context, e *Exported, high int64) error {
	after := e.Next.Run
	if after >= high {
		return nil
	}
	sizes, err := readVictims(ctx, r.tx, exportBytes, plainSizes+" WHERE n > ? AND n <= ? ORDER BY n", after, high)
	if err != nil {
		return err
	}
	e.Next.Run = high
	if len(sizes) > 0 {
		e.Next.Run = sizes[len(sizes)-1].n
	}
	if e.Skipped, err = r.lost(ctx, false, after, e.Next.Run, int64(len(sizes))); err != nil {
		return err
	}
	return r.eachPlain(ctx, " WHERE n > ? AND n <= ? ORDER BY n", []any{after, e.Next.Run}, func(row Row) { e.Rows = append(e.Rows, row) })
}

func (r *reader) exportBlocks(ctx context.Context, e *Exported, high int64) error {
	for size := 0; size < exportBytes && e.Next.Block < high; {
		var n sql.NullInt64
		if err := r.tx.QueryRowContext(ctx, "SELECT min(n) FROM blocks WHERE n > ? AND n <= ?", e.Next.Block, high).Scan(&n); err != nil {
			return err
		}
		lost, err := r.lost(ctx, true, e.Next.Block, cmp.Or(n.Int64, high+1)-1, 0)
		if err != nil {
			return err
		}
		e.Skipped = e.Skipped || lost
		if !n.Valid {
			e.Next.Block = high
			break
		}
		e.Next.Block = n.Int64
		b, err := r.readBlock(ctx, n.Int64, true, true)
		if err != nil {
			return err
		}
		rows, damage := b.unpack(func(*Row) bool { return true })
		r.noteDamage(n.Int64, damage)
		var written int
		if err := r.tx.QueryRowContext(ctx, "SELECT rows FROM blocks WHERE n = ?", n.Int64).Scan(&written); err != nil {
			return err
		}
		e.Skipped = e.Skipped || damage != nil || len(rows) < written
		for i := range rows {
			size += rows[i].size()
		}
		e.Rows = append(e.Rows, rows...)
	}
	return nil
}
