package ledger

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// erased_numbers has the numbers of erased rows and blocks, so that Export does not report them as lost. erased_until has one row.
const eraseTables = `
CREATE TABLE IF NOT EXISTS erased_numbers (block INTEGER NOT NULL, n INTEGER NOT NULL, at INTEGER NOT NULL, PRIMARY KEY (block, n))
	STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS erased_until (n INTEGER PRIMARY KEY, mark INTEGER NOT NULL) STRICT;
`

// Erasure selects runs of some customers.
type Erasure struct {
	Customers []string
	// Meant may read a row's Queue, Job, Customer, Finished and Worker. It may be called twice for a row.
	Meant func(*Row) bool
	// DryRun only counts the runs.
	DryRun bool
}

// Erase deletes runs with their logs, payloads and copies, and returns their number. It overwrites their bytes in the file. It
// works in small steps, so the writer goes on meanwhile.
func (l *Ledger) Erase(ctx context.Context, e Erasure) (n int, err error) {
	if l == nil {
		return 0, nil
	}
	if err := l.Flush(ctx); err != nil {
		return 0, err
	}
	s := l.store.Load()
	plain, err := erasePlain(ctx, l, s, e)
	if err != nil {
		return 0, fmt.Errorf("erase runs in the ledger: %w", err)
	}
	packed, err := s.erasePacked(ctx, e)
	if err == nil && !e.DryRun && plain+packed > 0 {
		err = s.scrub(ctx)
	}
	if err != nil {
		return 0, fmt.Errorf("erase packed runs in the ledger: %w", err)
	}
	return plain + packed, nil
}

// maxRebuilt is the size up to which scrub writes the whole file again, in bytes. The writer waits for that.
const maxRebuilt = 64 << 20

// scrub removes earlier states of rows. They are in the write-ahead log, and in the gaps of pages from which SQLite has moved rows.
func (s *store) scrub(ctx context.Context) error {
	used, _, err := s.size(ctx)
	if err == nil && used <= maxRebuilt {
		_, err = s.write.ExecContext(ctx, "VACUUM")
	}
	if err == nil {
		_, err = s.write.ExecContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)") // a busy reader only postpones it
	}
	return err
}

func erasePlain(ctx context.Context, l *Ledger, s *store, e Erasure) (n int, err error) {
	numbers, err := s.plainOf(ctx, e)
	if err != nil || e.DryRun || len(numbers) == 0 {
		return len(numbers), err
	}
	dropCopies := func(tx *sql.Tx) error { // the writer makes the copies again, from the last one that is left
		_, err := tx.ExecContext(ctx, "DELETE FROM run_texts WHERE high >= ?", numbers[0])
		return err
	}
	for step := range slices.Chunk(numbers, stepRows) {
		err := s.overwriting(ctx, func(tx *sql.Tx) error {
			return errors.Join(deleteRows(ctx, tx, "runs", step), noteErased(ctx, tx, false, step...), dropCopies(tx))
		})
		if err != nil {
			return 0, err
		}
	}
	if err := l.Flush(ctx); err != nil { // the writer may have read rows for a copy before their deletion
		return 0, err
	}
	return len(numbers), s.overwriting(ctx, dropCopies)
}

// plainOf returns the numbers of the plain rows that an erasure means, in their order.
func (s *store) plainOf(ctx context.Context, e Erasure) (numbers []int64, err error) {
	customers, err := json.Marshal(e.Customers)
	if err != nil {
		return nil, err
	}
	rows, err := s.read.QueryContext(ctx, `SELECT n, queue, job, customer, finished, worker FROM runs
		WHERE customer IN (SELECT value FROM json_each(?)) ORDER BY n`, string(customers))
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var row Row
		var n, finished int64
		if err := rows.Scan(&n, &row.Queue, &row.Job, &row.Customer, &finished, &row.Worker); err != nil {
			return nil, err
		}
		if row.Finished = fromUnixNano(finished); e.Meant(&row) {
			numbers = append(numbers, n)
		}
	}
	return numbers, rows.Err()
}

func (s *store) erasePacked(ctx context.Context, e Erasure) (erased int, err error) {
	for n := int64(0); ; {
		var packed []byte
		err := s.read.QueryRowContext(ctx, "SELECT n, rows FROM block_rows WHERE n > ? ORDER BY n LIMIT 1", n).Scan(&n, &packed)
		if errors.Is(err, sql.ErrNoRows) {
			return erased, nil
		}
		if err != nil {
			return erased, err
		}
		if !slices.ContainsFunc(e.Customers, func(name string) bool { return bytes.Contains(packed, []byte(name)) }) {
			continue
		}
		rows, damage := unpack(packed)
		meant := len(rows) - len(e.others(rows))
		erased += meant
		if e.DryRun || (meant == 0 && damage == nil) {
			continue
		}
		if err := s.overwriting(ctx, func(tx *sql.Tx) error { return s.repack(ctx, tx, n, e) }); err != nil {
			return erased, err
		}
	}
}

// others removes the rows that the erasure means.
func (e Erasure) others(rows []Row) []Row {
	return slices.DeleteFunc(rows, func(r Row) bool { return slices.Contains(e.Customers, r.Customer) && e.Meant(&r) })
}

// repack writes a block again without the erased rows. It deletes a damaged block, whose rows no one can read.
func (s *store) repack(ctx context.Context, tx *sql.Tx, n int64, e Erasure) error {
	var b block
	var successes bool
	err := tx.QueryRowContext(ctx, "SELECT block_rows.rows, logs, details, successes FROM blocks JOIN block_rows USING (n) WHERE n = ?", n).
		Scan(&b.rows, &b.logs, &b.details, &successes)
	if errors.Is(err, sql.ErrNoRows) { // it has expired meanwhile
		return nil
	}
	if err != nil {
		return err
	}
	if err := errors.Join(deleteRows(ctx, tx, "blocks", []int64{n}), deleteRows(ctx, tx, "block_rows", []int64{n})); err != nil {
		return err
	}
	rows, damage := b.unpack(func(*Row) bool { return true })
	if rows = e.others(rows); damage != nil || len(rows) == 0 {
		return noteErased(ctx, tx, true, n)
	}
	own := &store{block: s.block, rows: s.rows} // the packer of s belongs to the writer
	return own.addBlock(ctx, tx, n, rows, successes)
}

// overwriting makes a change in which SQLite fills the deleted bytes with zeros.
func (s *store) overwriting(ctx context.Context, change func(*sql.Tx) error) (err error) {
	conn, err := s.write.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() {
		_, resetErr := conn.ExecContext(context.WithoutCancel(ctx), "PRAGMA secure_delete = 0")
		err = errors.Join(err, resetErr, conn.Close())
	}()
	if _, err := conn.ExecContext(ctx, "PRAGMA secure_delete = 1"); err != nil {
		return err
	}
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	if err := change(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func noteErased(ctx context.Context, tx *sql.Tx, block bool, numbers ...int64) error {
	list, err := json.Marshal(numbers)
	if err == nil {
		_, err = tx.ExecContext(ctx, "INSERT OR IGNORE INTO erased_numbers SELECT ?, value, unixepoch() FROM json_each(?)", block, string(list))
	}
	return err
}

// lost reports whether the numbers after low, up to high, lack more rows or blocks than were erased. found is how many there are.
func (r *reader) lost(ctx context.Context, block bool, low, high, found int64) (bool, error) {
	if found >= high-low {
		return false, nil
	}
	var erased int64
	err := r.tx.QueryRowContext(ctx, "SELECT count(*) FROM erased_numbers WHERE block = ? AND n > ? AND n <= ?", block, low, high).Scan(&erased)
	return found+erased < high-low, err
}

// ErasedUntil returns what NoteErasedUntil has stored, or 0. The mark is in the file, so a restored file is erased again.
func (l *Ledger) ErasedUntil(ctx context.Context) (mark int64, err error) {
	if l != nil {
		err = l.store.Load().read.QueryRowContext(ctx, "SELECT coalesce((SELECT mark FROM erased_until), 0)").Scan(&mark)
	}
	return mark, err
}

// NoteErasedUntil stores which erasure the ledger has had last. It also forgets the numbers that were erased a month ago.
func (l *Ledger) NoteErasedUntil(ctx context.Context, mark int64) error {
	if l == nil {
		return nil
	}
	_, err := l.store.Load().write.ExecContext(ctx,
		"DELETE FROM erased_numbers WHERE at < unixepoch('now', '-31 days'); INSERT OR REPLACE INTO erased_until VALUES (1, ?)", mark)
	return err
}
