package ledger

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

// Retention works in small steps between batches, so that rows do not wait long for it.
const (
	stepRows   = 2000
	stepBlocks = 64
	stepPages  = 1000
	// sizeSlack is the part of the limit that is freed in addition, so that a full ledger does not
	// delete rows after every batch.
	sizeSlack = 16
)

// retainer keeps a file within its limits of age and size. When that is done, it copies texts for searches.
type retainer struct {
	next   time.Time // when to check the age again
	shrink bool      // the file was over its size and is not yet down to limit minus slack
	err    error     // why the last step failed
	probe  *probe.Probe

	holders *holders
	sweep   *sweep // nil unless one has begun
}

// step does a small part of the work and reports whether there is more.
func (r *retainer) step(ctx context.Context, s *store, o Options, now time.Time) (more bool) {
	r.err = nil
	if o.Keep > 0 && !now.Before(r.next) {
		n, err := s.expire(ctx, now.Add(-o.Keep))
		if err != nil || n > 0 {
			r.err = err
			return err == nil
		}
		r.next = now.Add(retainEvery)
	}
	more, r.err = r.bound(ctx, s, o, now)
	if !more && r.err == nil {
		more, r.err = s.copyTexts(ctx)
	}
	return more
}

func (r *retainer) bound(ctx context.Context, s *store, o Options, now time.Time) (more bool, err error) {
	used, free, err := s.size(ctx)
	if err != nil {
		return false, err
	}
	limit := max(0, o.MaxBytes)
	r.probe.Set(used, limit)
	if limit == 0 {
		return false, nil
	}
	if used > limit {
		r.shrink = true
	}
	if over := used - (limit - limit/sizeSlack); r.shrink && over > 0 {
		if r.holders.shared() {
			return r.giveWay(ctx, s, o, now, used, over)
		}
		dropped, err := s.dropOldest(ctx, over)
		r.count(dropped, o, now)
		return len(dropped) > 0, err
	}
	r.shrink, r.sweep = false, nil
	if used+free <= limit {
		return false, nil
	}
	// The rows are within the limit but the file is not, so return its free pages to the system.
	_, err = s.write.ExecContext(ctx, fmt.Sprintf("PRAGMA incremental_vacuum(%d)", stepPages))
	if err != nil {
		return false, err
	}
	_, left, err := s.size(ctx)
	return left < free, err
}

// count counts the runs that were deleted before their age.
func (r *retainer) count(dropped []victim, o Options, now time.Time) {
	for _, v := range dropped {
		if o.Keep > 0 && v.finished >= now.Add(-o.Keep).UnixNano() { // without Keep, the size is meant to decide
			r.probe.Dropped(v.runs)
		}
	}
}

// size returns how many bytes of the database are in use, and how many are free pages.
func (s *store) size(ctx context.Context) (used, free int64, err error) {
	var pages, unused, page int64
	err = s.write.QueryRowContext(ctx,
		"SELECT page_count, freelist_count, page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size").
		Scan(&pages, &unused, &page)
	return (pages - unused) * page, unused * page, err
}

// victim is a plain row or a block that may be deleted.
type victim struct {
	n        int64
	finished int64 // of its last run
	size     int64 // roughly, in bytes
	runs     int
	isBlock  bool
}

// oldestRows and oldestBlocks select the first victims that finished before a time.
const (
	plainVictim = `n, finished, 300 + octet_length(error) + coalesce(length(result), 0) + octet_length(log) +
		coalesce(length(payload), 0) + octet_length(details), 1, false`
	blockVictim = `n, last, length(ids) + length(block_rows.rows) + coalesce(length(logs), 0) + coalesce(length(details), 0),
		blocks.rows, true`
	plainSizes   = "SELECT " + plainVictim + " FROM runs"
	oldestRows   = plainSizes + " WHERE finished < ? ORDER BY finished, n LIMIT ?"
	oldestBlocks = "SELECT " + blockVictim + " FROM blocks JOIN block_rows USING (n) WHERE last < ? ORDER BY last, n LIMIT ?"
)

// expire deletes some rows and blocks that finished before a time, and returns how many.
func (s *store) expire(ctx context.Context, before time.Time) (n int, err error) {
	dropped, err := s.drop(ctx, before.UnixNano(), math.MaxInt64)
	return len(dropped), err
}

// dropOldest deletes some of the oldest rows and blocks, until about that many bytes are free.
func (s *store) dropOldest(ctx context.Context, bytes int64) ([]victim, error) {
	return s.drop(ctx, math.MaxInt64, bytes)
}

// drop deletes one step of what finished before a time, the oldest first, and stops after about that many bytes.
func (s *store) drop(ctx context.Context, before, bytes int64) ([]victim, error) {
	tx, err := s.write.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	victims, err := oldest(ctx, tx, before, bytes)
	if err != nil || len(victims) == 0 {
		return nil, err
	}
	if err := deleteVictims(ctx, tx, victims); err != nil {
		return nil, err
	}
	if _, err := tx.ExecContext(ctx, dropStaleCopies); err != nil {
		return nil, err
	}
	err = changeAbout(ctx, tx, func(a *About) {
		a.Deleted = clock.Later(a.Deleted, fromUnixNano(victims[len(victims)-1].finished))
		a.Full = before == math.MaxInt64
	})
	if err == nil {
		err = tx.Commit()
	}
	if err != nil {
		return nil, err
	}
	return victims, nil
}

// oldest merges the first plain rows and the first blocks by their age.
func oldest(ctx context.Context, tx *sql.Tx, before, bytes int64) (all []victim, err error) {
	known := int64(math.MaxInt64) // after this time, a table may have victims that were not read
	for query, limit := range map[string]int{oldestRows: stepRows, oldestBlocks: stepBlocks} {
		some, err := readVictims(ctx, tx, bytes, query, before, limit)
		if err != nil {
			return nil, err
		}
		if len(some) == limit {
			known = min(known, some[limit-1].finished)
		}
		all = append(all, some...)
	}
	slices.SortStableFunc(all, func(a, b victim) int { return cmp.Compare(a.finished, b.finished) })
	n := 0
	for ; n < len(all) && bytes > 0 && all[n].finished <= known; n++ {
		bytes -= all[n].size
	}
	return all[:n], nil
}

// readVictims reads the victims of a query until they have that many bytes.
func readVictims(ctx context.Context, tx *sql.Tx, bytes int64, query string, args ...any) (list []victim, err error) {
	rows, err := tx.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for bytes > 0 && rows.Next() {
		var v victim
		if err := rows.Scan(&v.n, &v.finished, &v.size, &v.runs, &v.isBlock); err != nil {
			return nil, err
		}
		list = append(list, v)
		bytes -= v.size
	}
	return list, rows.Err()
}

func deleteVictims(ctx context.Context, tx *sql.Tx, victims []victim) error {
	var rows, blocks []int64
	for _, v := range victims {
		if v.isBlock {
			blocks = append(blocks, v.n)
		} else {
			rows = append(rows, v.n)
		}
	}
	for table, list := range map[string][]int64{"runs": rows, "blocks": blocks, "block_rows": blocks} {
		if err := deleteRows(ctx, tx, table, list); err != nil {
			return err
		}
	}
	return nil
}

func deleteRows(ctx context.Context, tx *sql.Tx, table string, list []int64) error {
	if len(list) == 0 {
		return nil
	}
	numbers, err := json.Marshal(list)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "DELETE FROM "+table+" WHERE n IN (SELECT value FROM json_each(?))", string(numbers))
	return err
}
