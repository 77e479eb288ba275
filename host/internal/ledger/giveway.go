package ledger

import (
	"context"
	"database/sql"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/largest"
)

const (
	// sweepTime is how long a sweep works between two batches.
	sweepTime = 100 * time.Millisecond
	// lateSlack is the part of the limit by which a file may exceed it before new rows wait for the whole sweep.
	lateSlack = 4
	// packedSaves is about how many bytes less a row takes in a block than in memory.
	packedSaves = 192
)

// sweep makes room in a file whose runs have several holders. It goes through the file twice, oldest first. The first time it adds
// up what each holder has, and the second time it deletes the runs of the largest. Neither changes the number of a row or a block.
type sweep struct {
	holderOf   func(job string) string
	used, over int64    // bytes, when the sweep began
	at, end    Position // the rows after at, up to end, are still to come
	held       map[string]int64
	cut        *largest.Cut[string] // nil the first time
	freed      bool
}

// giveWay does a step of a sweep, and reports whether there is more to do.
func (r *retainer) giveWay(ctx context.Context, s *store, o Options, now time.Time, used, over int64) (more bool, err error) {
	holderOf := r.holders.of.Load()
	if holderOf == nil {
		return false, nil
	}
	if r.sweep == nil {
		r.sweep = &sweep{holderOf: *holderOf, used: used, over: over, held: map[string]int64{}}
		err = s.write.QueryRowContext(ctx, "SELECT coalesce((SELECT max(n) FROM runs), 0), coalesce((SELECT max(n) FROM blocks), 0)").
			Scan(&r.sweep.end.Run, &r.sweep.end.Block)
	}
	w, late := r.sweep, used > o.MaxBytes+o.MaxBytes/lateSlack
	for began, done := time.Now(), false; err == nil && !done; {
		var dropped []victim
		dropped, done, err = w.step(ctx, s)
		r.count(dropped, o, now)
		if err == nil && !done && !late && time.Since(began) >= sweepTime {
			return true, nil
		}
	}
	r.sweep, r.shrink = nil, false // the sizes are estimates, and the rest of the slack is not worth another sweep
	return w.freed && err == nil, err
}

// step handles the next rows and blocks. It returns what it has deleted.
func (w *sweep) step(ctx context.Context, s *store) (dropped []victim, done bool, err error) {
	tx, err := s.write.BeginTx(ctx, nil)
	if err != nil {
		return nil, false, err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	next, err := w.next(ctx, tx)
	switch {
	case err != nil:
		return nil, false, err
	case w.cut == nil && len(next) == 0:
		total, _, _ := largest.Sum(w.held)
		w.cut, w.at = largest.NewCut(w.held, largest.Scale(w.over, total, w.used)), Position{}
		return nil, false, nil
	case w.cut == nil:
		return nil, false, w.addUp(ctx, s, tx, next)
	}
	if dropped, err = w.drop(ctx, s, tx, next); err == nil {
		err = tx.Commit()
	}
	if err != nil {
		return nil, false, err
	}
	w.freed = w.freed || len(dropped) > 0
	return dropped, len(next) == 0 || w.cut.Done(), nil
}

// heldPart is a plain row or a block, with the holders of its runs.
type heldPart struct {
	victim
	holders []string
}

const (
	heldRows   = "SELECT " + plainVictim + ", job FROM runs WHERE n > ? AND n <= ? ORDER BY n LIMIT ?"
	heldBlocks = "SELECT " + blockVictim + ", names FROM blocks JOIN block_rows USING (n) WHERE n > ? AND n <= ? ORDER BY n LIMIT ?"
)

// next merges the next plain rows and the next blocks by their age, and moves on behind them.
func (w *sweep) next(ctx context.Context, tx *sql.Tx) (all []heldPart, err error) {
	rows, err := w.read(ctx, tx, heldRows, w.at.Run, w.end.Run, stepRows)
	if err != nil {
		return nil, err
	}
	blocks, err := w.read(ctx, tx, heldBlocks, w.at.Block, w.end.Block, stepBlocks)
	moreRows, moreBlocks := len(rows) == stepRows, len(blocks) == stepBlocks
	for len(rows)+len(blocks) > 0 && (len(rows) > 0 || !moreRows) && (len(blocks) > 0 || !moreBlocks) {
		if len(blocks) == 0 || (len(rows) > 0 && rows[0].finished <= blocks[0].finished) {
			w.at.Run = rows[0].n
			all, rows = append(all, rows[0]), rows[1:]
		} else {
			w.at.Block = blocks[0].n
			all, blocks = append(all, blocks[0]), blocks[1:]
		}
	}
	return all, err
}

func (w *sweep) read(ctx context.Context, tx *sql.Tx, query string, args ...any) (list []heldPart, err error) {
	rows, err := tx.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var p heldPart
		var jobs string
		if err := rows.Scan(&p.n, &p.finished, &p.size, &p.runs, &p.isBlock, &jobs); err != nil {
			return nil, err
		}
		names := []name{{Job: jobs}}
		if p.isBlock && (json.Unmarshal([]byte(jobs), &names) != nil || len(names) == 0) {
			names = []name{{}} // a damaged block belongs to no customer
		}
		for _, n := range names {
			p.holders = append(p.holders, w.holderOf(n.Job))
		}
		slices.Sort(p.holders)
		p.holders = slices.Compact(p.holders)
		list = append(list, p)
	}
	return list, rows.Err()
}

// mixed returns the runs of a block that has several holders, and the bytes of the block that each run takes. It returns none if
// the part counts as a whole for its first holder, as a damaged block does.
func (p heldPart) mixed(ctx context.Context, s *store, tx *sql.Tx) (rows []Row, sizes []int64, err error) {
	if len(p.holders) == 1 {
		return nil, nil, nil
	}
	b, err := (&reader{tx: tx, store: s}).readBlock(ctx, p.n, true, true)
	if err != nil {
		return nil, nil, err
	}
	rows, _ = b.unpack(func(*Row) bool { return true }) // readers log the damage
	var total int64
	for i := range rows {
		sizes = append(sizes, int64(rows[i].size()-packedSaves))
		total += sizes[i]
	}
	for i := range sizes {
		sizes[i] = largest.Scale(sizes[i], p.size, total)
	}
	return rows, sizes, nil
}

func (w *sweep) addUp(ctx context.Context, s *store, tx *sql.Tx, parts []heldPart) error {
	for _, p := range parts {
		rows, sizes, err := p.mixed(ctx, s, tx)
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			w.held[p.holders[0]] += p.size
		}
		for i := range rows {
			w.held[w.holderOf(rows[i].Job)] += sizes[i]
		}
	}
	return nil
}

// drop deletes the runs that the cut takes.
func (w *sweep) drop(ctx context.Context, s *store, tx *sql.Tx, parts []heldPart) (dropped []victim, err error) {
	var whole []victim
	for _, p := range parts {
		if !slices.ContainsFunc(p.holders, w.cut.Owes) {
			continue
		}
		rows, sizes, err := p.mixed(ctx, s, tx)
		if err != nil {
			return nil, err
		}
		var left []Row
		gone := victim{finished: math.MinInt64}
		for i, row := range rows {
			if w.cut.Take(w.holderOf(row.Job), sizes[i]) {
				gone.runs++
				gone.finished = max(gone.finished, unixNano(row.Finished))
			} else {
				left = append(left, row)
			}
		}
		if gone.runs > 0 {
			dropped = append(dropped, gone)
			if err := s.thinBlock(ctx, tx, p.victim, left); err != nil {
				return nil, err
			}
		}
		if len(rows) == 0 && w.cut.Take(p.holders[0], p.size) {
			whole = append(whole, p.victim)
		}
	}
	if dropped = append(dropped, whole...); len(dropped) == 0 {
		return nil, nil
	}
	if err := deleteWithCopies(ctx, tx, whole); err != nil {
		return nil, err
	}
	return dropped, changeAbout(ctx, tx, func(a *About) {
		for _, v := range dropped {
			a.Deleted = clock.Later(a.Deleted, fromUnixNano(v.finished))
		}
		a.Full = true
	})
}

// thinBlock leaves only some runs in a block. The column rows keeps its number, from which Export learns that runs are missing.
func (s *store) thinBlock(ctx context.Context, tx *sql.Tx, block victim, left []Row) error {
	if err := deleteVictims(ctx, tx, []victim{block}); err != nil || len(left) == 0 {
		return err
	}
	if err := s.addBlock(ctx, tx, block.n, left, left[0].plainSuccess()); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "UPDATE blocks SET rows = ? WHERE n = ?", block.runs, block.n)
	return err
}

// deleteWithCopies also deletes the copies of the victims' texts, which dropStaleCopies misses while older runs stay.
func deleteWithCopies(ctx context.Context, tx *sql.Tx, victims []victim) error {
	low, high := int64(math.MaxInt64), int64(0)
	for _, v := range victims {
		if !v.isBlock {
			low, high = min(low, v.n), max(high, v.n)
		}
	}
	if _, err := tx.ExecContext(ctx, "DELETE FROM run_texts WHERE low <= ? AND high >= ?", high, low); err != nil {
		return err
	}
	return deleteVictims(ctx, tx, victims)
}
