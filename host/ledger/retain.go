package ledger

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"time"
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
	if o.MaxBytes > 0 {
		more, r.err = r.bound(ctx, s, o.MaxBytes)
	}
	if !more && r.err == nil {
		more, r.err = s.copyTexts(ctx)
	}
	return more
}

func (r *retainer) bound(ctx context.Context, s *store, limit int64) (more bool, err error) {
	used, free, err := s.size(ctx)
	if err != nil {
		return false, err
	}
	if used > limit {
		r.shrink = true
	}
	if over := used - (limit - limit/sizeSlack); r.shrink && over > 0 {
		n, err := s.dropOldest(ctx, over)
		return n > 0 && err == nil, err
	}
	r.shrink = false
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

// size returns how many bytes of the database are in use, and how many are free pages.
func (s *store) size(ctx context.Context) (used, free int64, err error) {
	var pages, unused, page int64
	err = s.write.QueryRowContext(ctx,
		"SELECT page_count, freelist_count, page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size").
		Scan(&pages, &unused, &page)
	return (pages - unused) * page, unused * page, err
}

// expire deletes some rows that finished before a time, and returns how many.
func (s *store) expire(ctx context.Context, before time.Time) (n int, err error) {
	t := before.UnixNano()
	return s.drop(ctx,
		victims{"runs", "SELECT n FROM runs WHERE finished < ? ORDER BY finished LIMIT ?", []any{t, stepRows}},
		victims{"blocks", "SELECT n FROM blocks WHERE last < ? ORDER BY last LIMIT ?", []any{t, stepBlocks}})
}

// dropOldest deletes some of the oldest rows until about that many bytes are free. It starts with
// packed successes.
func (s *store) dropOldest(ctx context.Context, bytes int64) (n int, err error) {
	const upTo = `SELECT n FROM (SELECT n, sum(size) OVER (ORDER BY t, n) - size AS before FROM (%s)) WHERE before < ?`
	const blocks = `SELECT n, last AS t,
		length(ids) + length(block_rows.rows) + coalesce(length(logs), 0) + coalesce(length(details), 0) AS size
		FROM blocks JOIN block_rows USING (n) WHERE %s ORDER BY last, n LIMIT ?`
	for _, v := range []victims{
		{"blocks", fmt.Sprintf(upTo, fmt.Sprintf(blocks, "successes = 1")), []any{stepBlocks, bytes}},
		{"blocks", fmt.Sprintf(upTo, fmt.Sprintf(blocks, "last <= (SELECT coalesce(min(finished), last) FROM runs)")),
			[]any{stepBlocks, bytes}},
		{"runs", fmt.Sprintf(upTo, `SELECT n, finished AS t, 300 + length(error) + coalesce(length(result), 0) +
			octet_length(log) + coalesce(length(payload), 0) + octet_length(details) AS size
			FROM runs ORDER BY finished, n LIMIT ?`), []any{stepRows, bytes}},
	} {
		if n, err = s.drop(ctx, v); n > 0 || err != nil {
			return n, err
		}
	}
	return 0, nil
}

// victims selects rows of runs or blocks to delete, by a query for their n.
type victims struct {
	table, query string
	args         []any
}

func (s *store) drop(ctx context.Context, all ...victims) (n int, err error) {
	tx, err := s.write.BeginTx(ctx, nil)
	if err != nil {
		return 0, err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	for _, v := range all {
		list, err := numbers(ctx, tx, v)
		if err != nil {
			return 0, err
		}
		tables := []string{v.table}
		if v.table == "blocks" {
			tables = append(tables, "block_rows")
		}
		for _, table := range tables {
			if err := deleteRows(ctx, tx, table, list); err != nil {
				return 0, err
			}
		}
		n += len(list)
	}
	if n == 0 {
		return 0, nil
	}
	if _, err := tx.ExecContext(ctx, dropStaleCopies); err != nil {
		return 0, err
	}
	return n, tx.Commit()
}

func numbers(ctx context.Context, tx *sql.Tx, v victims) (list []int64, err error) {
	rows, err := tx.QueryContext(ctx, v.query, v.args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var n int64
		if err := rows.Scan(&n); err != nil {
			return nil, err
		}
		list = append(list, n)
	}
	return list, rows.Err()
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
