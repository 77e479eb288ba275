package resultstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// Rows are numbered in the order of their writes, so the oldest come first. owed names the store that is to get a row.
const schema = `CREATE TABLE IF NOT EXISTS entries (key BLOB NOT NULL UNIQUE, expires INTEGER NOT NULL, owed TEXT, value BLOB NOT NULL);
CREATE INDEX IF NOT EXISTS entries_owed ON entries (owed) WHERE owed IS NOT NULL;
CREATE INDEX IF NOT EXISTS entries_expires ON entries (expires);
PRAGMA user_version = 1`

const usedBytes = "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count(), pragma_freelist_count(), pragma_page_size()"

// maxOwed is the most bytes that are copied to the store in one step.
const maxOwed = 16 << 20

// File has entries in an SQLite database, which a host shares with the commands on its machine.
type File struct {
	// Gauge counts the entries that the file drops early. It may be set before the first write.
	Gauge *fill.Gauge

	path   string
	max    int64
	create bool

	writing sync.Mutex // held during a write that may replace the file

	mu     sync.Mutex
	db     *sql.DB // nil until the first use
	closed bool
}

// NewFile returns a file of at most about max bytes. Only a host may create it, with its first entry, because a command may
// run as another user. A command's entries are dropped if the file is missing: no older entry can then mislead a reader.
func NewFile(path string, max int64, create bool) *File {
	return &File{path: path, max: max, create: create}
}

// open returns nil if the file does not exist and is not to be created.
func (f *File) open(ctx context.Context, create bool) (*sql.DB, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, drivers.ErrClosed
	}
	if f.db != nil {
		return f.db, nil
	}
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE
	}
	file, err := os.OpenFile(f.path, flags, 0o600) // SQLite would let all users read it
	if errors.Is(err, fs.ErrNotExist) && !create {
		return nil, nil
	}
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		return nil, err
	}
	address := url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(f.path), "/"),
		RawQuery: "_busy_timeout=5000&_txlock=immediate&_pragma=journal_mode(wal)&_pragma=synchronous(normal)" +
			"&_pragma=cache_size(-8000)&_pragma=journal_size_limit(16777216)" + scratch.ForSQLite()}
	db, err := sql.Open("sqlite", address.String())
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(2)
	if err := prepare(ctx, db); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", f.path, err), db.Close())
	}
	f.db = db
	return db, nil
}

func prepare(ctx context.Context, db *sql.DB) error {
	var version int
	if err := db.QueryRowContext(ctx, "PRAGMA user_version").Scan(&version); err != nil || version == Format {
		return err
	}
	if version > Format {
		return &stored.NewerError{What: "the file of results", Format: version, Known: Format}
	}
	_, err := db.ExecContext(ctx, schema)
	return err
}

// damaged reports whether an error says that the file is damaged, or is not a database.
func damaged(err error) bool {
	e, ok := errors.AsType[*sqlite.Error](err)
	if !ok {
		return false
	}
	code := e.Code() & 0xff // without the extended part
	return code == sqlite3.SQLITE_CORRUPT || code == sqlite3.SQLITE_NOTADB
}

// discard removes the file, so that the next write creates a new one.
func (f *File) discard() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.db != nil {
		_ = f.db.Close() // its content is given up
		f.db = nil
	}
	for _, suffix := range []string{"-wal", "-shm", ""} {
		if err := os.Remove(f.path + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Close closes the file permanently.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	if f.db == nil {
		return nil
	}
	return f.db.Close()
}

func (f *File) get(ctx context.Context, k key) (value []byte, err error) {
	db, err := f.open(ctx, false)
	if db == nil {
		return nil, err
	}
	err = db.QueryRowContext(ctx, "SELECT value FROM entries WHERE key = ? AND expires > ?", k[:], time.Now().UnixMilli()).Scan(&value)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	return value, err
}

// put stores entries. owed names the store in which they belong, or is "". A host replaces a damaged file, or it could
// never keep a result again.
func (f *File) put(entries []entry, owed string, log *slog.Logger) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	damage := f.insert(entries, owed)
	if !f.create || !damaged(damage) {
		return damage
	}
	if err := f.discard(); err != nil {
		return errors.Join(damage, err)
	}
	log.Warn("the file of results was damaged; its results are lost, and a new file takes its place", logkey.Error, damage)
	return f.insert(entries, owed)
}

// insert stores entries, and drops the expired and the oldest ones.
func (f *File) insert(entries []entry, owed string) error {
	ctx := context.Background() // the busy timeout bounds the wait, and a deadline would cost each statement a goroutine
	db, err := f.open(ctx, f.create)
	if db == nil {
		return err
	}
	return change(ctx, db, func(tx *sql.Tx) error {
		insert, err := tx.PrepareContext(ctx, "INSERT OR REPLACE INTO entries VALUES (?, ?, nullif(?, ''), ?)")
		if err != nil {
			return err
		}
		defer insert.Close()
		now := time.Now()
		for _, e := range entries {
			if _, err := insert.ExecContext(ctx, e.key[:], now.Add(e.ttl).UnixMilli(), owed, e.value); err != nil {
				return err
			}
		}
		shared := slices.ContainsFunc(entries, func(e entry) bool { return e.holder != 0 })
		if shared {
			if err := noteHolders(ctx, tx, entries); err != nil {
				return err
			}
		}
		return f.trim(ctx, tx, len(entries), shared)
	})
}

// trim drops expired entries, more than were just written, and then the oldest ones while the file is too large. If the file is
// shared, those are the oldest of its largest holders.
func (f *File) trim(ctx context.Context, tx *sql.Tx, written int, shared bool) error {
	_, err := tx.ExecContext(ctx, "DELETE FROM entries WHERE rowid IN (SELECT rowid FROM entries WHERE expires <= ? LIMIT ?)",
		time.Now().UnixMilli(), 1000+written)
	for step := 1; err == nil; step = min(2*step, 1000) {
		var used int64
		if err = tx.QueryRowContext(ctx, usedBytes).Scan(&used); err != nil || used <= f.max {
			break
		}
		if shared {
			err = f.giveWay(ctx, tx, used)
		} else {
			err = f.dropOldest(ctx, tx, step)
		}
	}
	return err
}

func (f *File) dropOldest(ctx context.Context, tx *sql.Tx, n int) error {
	result, err := tx.ExecContext(ctx, "DELETE FROM entries WHERE rowid IN (SELECT rowid FROM entries ORDER BY rowid LIMIT ?)", n)
	if err != nil {
		return err
	}
	dropped, err := result.RowsAffected()
	f.Gauge.Dropped(int(dropped))
	return err
}

// Size returns how full the file is. It does not count the entries, which would read all of them.
func (f *File) Size(ctx context.Context) (drivers.BucketSize, error) {
	size := drivers.BucketSize{MaxBytes: f.max}
	db, err := f.open(ctx, false)
	if db != nil {
		err = db.QueryRowContext(ctx, usedBytes).Scan(&size.Bytes)
	}
	return size, err
}

func change(ctx context.Context, db *sql.DB, do func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	if err := do(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// owed returns the oldest entries that belong in a store.
func (f *File) owed(ctx context.Context, store string, maximum int) (entries []entry, err error) {
	db, err := f.open(ctx, false)
	if db == nil {
		return nil, err
	}
	holder := "0"
	if has, err := hasHolders(ctx, db); err != nil {
		return nil, err
	} else if has {
		holder = "coalesce((SELECT holder FROM held WHERE held.key = entries.key), 0)"
	}
	now := time.Now().UnixMilli()
	rows, err := db.QueryContext(ctx, "SELECT key, expires, value, "+holder+
		" FROM entries WHERE owed = ? AND +expires > ? ORDER BY rowid LIMIT ?", store, now, maximum)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for size := 0; size < maxOwed && rows.Next(); {
		var e entry
		var name []byte
		var expires int64
		if err := rows.Scan(&name, &expires, &e.value, &e.holder); err != nil {
			return nil, err
		}
		copy(e.key[:], name)
		e.ttl = time.Duration(expires-now) * time.Millisecond
		entries = append(entries, e)
		size += len(e.value)
	}
	return entries, rows.Err()
}

func (f *File) countOwed(ctx context.Context, store string) (n int, err error) {
	db, err := f.open(ctx, false)
	if db != nil {
		err = db.QueryRowContext(ctx, "SELECT count(*) FROM entries WHERE owed = ?", store).Scan(&n)
	}
	return n, err
}

// remove deletes entries, unless they were written again with another value.
func (f *File) remove(ctx context.Context, entries []entry) error {
	db, err := f.open(ctx, false)
	if db == nil {
		return err
	}
	return change(ctx, db, func(tx *sql.Tx) error {
		for _, e := range entries {
			if _, err := tx.ExecContext(ctx, "DELETE FROM entries WHERE key = ? AND value = ?", e.key[:], e.value); err != nil {
				return err
			}
		}
		return nil
	})
}
