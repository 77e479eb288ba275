package resultstore

import (
	"context"
	"database/sql"

	"github.com/guesthand/guesthand/host/internal/base/largest"
)

// heldSchema is added to a file with the first entry that has a holder. Older hosts insert into entries without naming its
// columns, so that table cannot get a new one. n is the order of the writes.
const heldSchema = `CREATE TABLE IF NOT EXISTS held (key BLOB PRIMARY KEY, holder INTEGER NOT NULL, n INTEGER NOT NULL,
	size INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS held_by ON held (holder, n, size);
CREATE TRIGGER IF NOT EXISTS entries_deleted AFTER DELETE ON entries BEGIN DELETE FROM held WHERE key = old.key; END`

const (
	// rowSize is about how many bytes an entry takes in the file beside its value.
	rowSize = 160
	// fileSlack is the part of the limit that is freed in addition, because adding up the holders reads an index of all entries.
	fileSlack = 32
)

func hasHolders(ctx context.Context, db interface {
	QueryRowContext(context.Context, string, ...any) *sql.Row
}) (has bool, err error) {
	err = db.QueryRowContext(ctx, "SELECT count(*) FROM sqlite_master WHERE name = 'held'").Scan(&has)
	return has, err
}

// noteHolders stores the holders of entries that were just inserted.
func noteHolders(ctx context.Context, tx *sql.Tx, entries []entry) error {
	has, err := hasHolders(ctx, tx)
	if err == nil && !has {
		_, err = tx.ExecContext(ctx, heldSchema)
	}
	if err != nil {
		return err
	}
	insert, err := tx.PrepareContext(ctx, "INSERT OR REPLACE INTO held SELECT key, ?, rowid, ? FROM entries WHERE key = ?")
	if err != nil {
		return err
	}
	defer insert.Close()
	for _, e := range entries {
		if _, err := insert.ExecContext(ctx, e.holder, len(e.value)+rowSize, e.key[:]); err != nil {
			return err
		}
	}
	return nil
}

// adopt counts the entries from before the first plan as no customer's.
func adopt(ctx context.Context, tx *sql.Tx) error {
	var some bool
	err := tx.QueryRowContext(ctx, "SELECT (SELECT count(*) FROM entries) > (SELECT count(*) FROM held)").Scan(&some)
	if err == nil && some {
		_, err = tx.ExecContext(ctx, "INSERT OR IGNORE INTO held SELECT key, ?, rowid, length(value) + ? FROM entries",
			holderNamed(""), rowSize)
	}
	return err
}

// giveWay drops the oldest entries of the largest holders, in a file that uses too many bytes.
func (f *File) giveWay(ctx context.Context, tx *sql.Tx, used int64) error {
	if err := adopt(ctx, tx); err != nil {
		return err
	}
	held := map[holder]int64{}
	err := eachPair(ctx, tx, "SELECT holder, sum(size) FROM held GROUP BY holder", nil, func(h, size int64) bool {
		held[holder(h)] = size
		return true
	})
	if err != nil {
		return err
	}
	total, _, _ := largest.Sum(held)
	cut := largest.NewCut(held, largest.Scale(used-f.max+f.max/fileSlack, total, used))
	for _, h := range cut.Holders() {
		last, taken := int64(0), 0
		err := eachPair(ctx, tx, "SELECT n, size FROM held WHERE holder = ? ORDER BY n", []any{h}, func(n, size int64) bool {
			goes := cut.Take(h, size)
			if goes {
				last = n
				taken++
			}
			return goes
		})
		if err == nil && taken > 0 {
			_, err = tx.ExecContext(ctx, "DELETE FROM entries WHERE key IN (SELECT key FROM held WHERE holder = ? AND n <= ?)", h, last)
		}
		if err != nil {
			return err
		}
		f.Gauge.Dropped(taken)
	}
	return nil
}

// eachPair calls use for each row of a query with two numbers, as long as use returns true.
func eachPair(ctx context.Context, tx *sql.Tx, query string, args []any, use func(a, b int64) bool) error {
	rows, err := tx.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for more := true; more && rows.Next(); {
		var a, b int64
		if err := rows.Scan(&a, &b); err != nil {
			return err
		}
		more = use(a, b)
	}
	return rows.Err()
}
