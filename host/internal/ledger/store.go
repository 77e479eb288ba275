package ledger

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/guesthand/guesthand/host/internal/base/scratch"
)

// schemaVersion is the user_version of the files that this code writes.
const schemaVersion = 5

// Times are Unix nanoseconds, durations nanoseconds. The table runs is for any SQLite tool to read.
// pack.go describes the blocks. Their rows are in a table of their own, so that a search need not
// read them.
const schema = `
CREATE TABLE runs (
	n          INTEGER PRIMARY KEY,
	id         TEXT NOT NULL,
	queue      TEXT NOT NULL,
	job        TEXT NOT NULL,
	attempt    INTEGER NOT NULL,
	outcome    TEXT NOT NULL,
	cause      TEXT NOT NULL,
	code       INTEGER NOT NULL,
	delay      INTEGER NOT NULL,
	error      TEXT NOT NULL,
	result     BLOB,
	started    INTEGER,
	finished   INTEGER NOT NULL,
	settlement TEXT NOT NULL,
	digest     TEXT NOT NULL,
	worker     TEXT NOT NULL,
	failures   INTEGER NOT NULL DEFAULT 0,
	delays     INTEGER NOT NULL DEFAULT 0,
	log        TEXT NOT NULL DEFAULT '',
	key        TEXT NOT NULL DEFAULT ''
) STRICT;
CREATE TABLE blocks (
	n         INTEGER PRIMARY KEY,
	first     INTEGER NOT NULL,
	last      INTEGER NOT NULL,
	rows      INTEGER NOT NULL,
	successes INTEGER NOT NULL,
	names     TEXT NOT NULL,
	low_id    TEXT NOT NULL,
	high_id   TEXT NOT NULL
) STRICT;
CREATE INDEX blocks_last ON blocks (last);
CREATE INDEX blocks_successes ON blocks (successes, last);
CREATE TABLE block_rows (
	n    INTEGER PRIMARY KEY,
	ids  BLOB NOT NULL,
	rows BLOB NOT NULL
) STRICT;
`

// from1 upgrades a file from version 1 to 2.
const from1 = `
ALTER TABLE runs ADD COLUMN failures INTEGER NOT NULL DEFAULT 0;
ALTER TABLE runs ADD COLUMN delays INTEGER NOT NULL DEFAULT 0;
`

// from2 upgrades a file from version 2 to 3. The blocks that it has may contain any id.
const from2 = `
ALTER TABLE blocks ADD COLUMN low_id TEXT NOT NULL DEFAULT '';
ALTER TABLE blocks ADD COLUMN high_id TEXT NOT NULL DEFAULT '` + "\U0010ffff" + `';
`

// from3 upgrades a file from version 3 to 4.
const from3 = `
ALTER TABLE runs ADD COLUMN log TEXT NOT NULL DEFAULT '';
`

// from4 upgrades a file from version 4 to 5.
const from4 = `
ALTER TABLE runs ADD COLUMN key TEXT NOT NULL DEFAULT '';
`

// addedColumns are texts that came without a new version. Older hosts name the columns that they read and write, so they can
// start again on a file that has them.
var addedColumns = []string{"customer", "awaits", "name", "cpu", "tree", "alias"}

// detailColumns came in the same way, together with copiesTable. details.go describes them.
var detailColumns = []struct{ table, name, kind string }{
	{"runs", "payload", "BLOB"}, {"runs", "details", "TEXT NOT NULL DEFAULT ''"},
	{"block_rows", "logs", "BLOB"}, {"block_rows", "details", "BLOB"},
}

// indexes are the indexes of the table runs. Opening a file creates missing ones. Each serves one
// column of a filter, newest rows first; see conditions. runs_again covers only the few rows after
// which a message was to run again. runs_logged lets `logs` skip the runs that have no lines.
var indexes = `
CREATE INDEX IF NOT EXISTS runs_id ON runs (id);
CREATE INDEX IF NOT EXISTS runs_finished ON runs (finished);
CREATE INDEX IF NOT EXISTS runs_queue ON runs (queue, finished);
CREATE INDEX IF NOT EXISTS runs_of_job ON runs (job, finished);
CREATE INDEX IF NOT EXISTS runs_outcome ON runs (outcome, finished);
CREATE INDEX IF NOT EXISTS runs_logged ON runs (finished, n, job, queue) WHERE ` + logged + `;
CREATE INDEX IF NOT EXISTS runs_again ON runs (finished) WHERE ` + again + `;
CREATE INDEX IF NOT EXISTS runs_tree ON runs (tree) WHERE tree != '';
CREATE INDEX IF NOT EXISTS runs_alias ON runs (alias) WHERE alias != '';
`

// again selects rows after which a message may have been meant to run again.
const again = "settlement IN ('" + Retried + "', '" + Delayed + "', '" + None + "', '" + Failed + "')"

const columns = `id, queue, job, attempt, outcome, cause, code, delay, error, result, started, finished, settlement,
	digest, worker, failures, delays, log, key, customer, awaits, name, cpu, tree, alias, payload, details`

// These are the columns to read, with results up to a given size. A command may read a file of
// an earlier version before the first new host has upgraded it.
const (
	selected1 = selectedAlways + ", 0, 0, '', '' AS key"
	selected2 = selectedAlways + ", failures, delays, '', '' AS key"
	selected4 = selectedAlways + ", failures, delays, log, '' AS key"
	selected  = selectedAlways + ", failures, delays, log, key"

	selectedAlways = `id, queue, job, attempt, outcome, cause, code, delay, error, iif(length(result) <= ?, result, NULL),
	started, finished, settlement, digest, worker`
)

// store is an open file, with one connection for writing and a few for reading.
type store struct {
	path    string
	version int
	// selected is the list of columns to read.
	selected string
	write    *sql.DB // nil if opened for reading only
	read     *sql.DB
	insert   *sql.Stmt
	block    *sql.Stmt
	rows     *sql.Stmt
	// hasDetails is true if the file has detailColumns.
	hasDetails bool
	// hasAbout is true if the file has aboutTables.
	hasAbout bool

	// Only the writer uses these.
	packer        packer
	segment       string // the id of the segment that this process has written last
	copiesTried   int64  // the newest n when there were too few rows for a copy
	copiesChecked bool   // no copy is from an older host
}

// openStore opens the file, creates or checks its tables, and prepares the statements.
func openStore(ctx context.Context, path string, readOnly bool) (s *store, err error) {
	s = &store{path: path}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if readOnly {
		return s, s.openReader(ctx)
	}
	if err := createFile(path); err != nil {
		return s, err
	}
	s.write, err = sql.Open("sqlite", dsn(path,
		"_auto_vacuum=incremental", "_busy_timeout=5000", "_txlock=immediate",
		"_pragma=journal_mode(wal)", "_pragma=cache_size(-8000)", "_pragma=synchronous(normal)",
		"_pragma=journal_size_limit(16777216)"))
	if err != nil {
		return s, err
	}
	s.write.SetMaxOpenConns(1)
	if err := s.migrate(ctx); err != nil {
		return s, err
	}
	if err := s.prepare(ctx); err != nil {
		return s, err
	}
	return s, s.openReader(ctx)
}

// ErrEmpty is the error for reading a file that a host has created, but has not given its tables yet.
var ErrEmpty = errors.New("the ledger has no tables yet")

// openReader opens the connections for reading. It checks the version too, because a command may be
// older than the host that wrote the file.
func (s *store) openReader(ctx context.Context) (err error) {
	if _, err := os.Stat(s.path); err != nil {
		return err
	}
	if s.read, err = sql.Open("sqlite", dsn(s.path, "mode=ro", "_busy_timeout=5000")); err != nil {
		return err
	}
	s.read.SetMaxOpenConns(4)
	var tables int // in the same statement, because a host may be creating them
	err = s.read.QueryRowContext(ctx, "SELECT user_version, (SELECT count(*) FROM sqlite_master) FROM pragma_user_version").Scan(&s.version, &tables)
	if err != nil {
		return err
	}
	if s.version == 0 && tables == 0 {
		return ErrEmpty
	}
	switch s.version {
	case schemaVersion:
		s.selected = selected
	case 4:
		s.selected = selected4
	case 2, 3:
		s.selected = selected2
	case 1:
		s.selected = selected1
	default:
		return versionError(s.path, s.version)
	}
	for _, column := range addedColumns {
		has, err := hasColumn(ctx, s.read, "runs", column)
		if err != nil {
			return err
		}
		if !has {
			column = "'' AS " + column
		}
		s.selected += ", " + column
	}
	if s.hasAbout, err = hasColumn(ctx, s.read, "about", "value"); err != nil {
		return err
	}
	s.hasDetails, err = hasColumn(ctx, s.read, "runs", "payload")
	return err
}

func (s *store) close() error {
	var errs []error
	for _, db := range []*sql.DB{s.read, s.write} {
		if db != nil {
			errs = append(errs, db.Close())
		}
	}
	return errors.Join(errs...)
}

// createFile creates an empty file that only its owner can read, since results and errors can be
// confidential. SQLite gives its side files the same mode.
func createFile(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return os.Chmod(path, 0o600)
	}
	if err != nil {
		return err
	}
	return f.Close()
}

func dsn(path string, options ...string) string {
	p := filepath.ToSlash(path)
	if !strings.HasPrefix(p, "/") {
		p = "/" + p // C:/data becomes file:///C:/data
	}
	u := url.URL{Scheme: "file", Path: p, RawQuery: strings.Join(options, "&") + scratch.ForSQLite()}
	return u.String()
}

// migrate creates the tables in a new file, upgrades an older one, and returns an error for an
// unknown version.
func (s *store) migrate(ctx context.Context) error {
	tx, err := s.write.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	v, err := version(ctx, tx)
	if err != nil {
		return err
	}
	upgrade := ""
	switch v {
	case 1, 2, 3, 4, schemaVersion:
		upgrade = strings.Join([]string{from1, from2, from3, from4}[v-1:], "")
	case 0:
		var tables int
		if err := tx.QueryRowContext(ctx, "SELECT count(*) FROM sqlite_master").Scan(&tables); err != nil {
			return err
		}
		if tables > 0 { // another program's database
			return versionError(s.path, v)
		}
		upgrade = schema
	default:
		return versionError(s.path, v)
	}
	if _, err := tx.ExecContext(ctx, upgrade+fmt.Sprintf("PRAGMA user_version = %d;", schemaVersion)+historyTables+copiesTable+aboutTables+eraseTables); err != nil {
		return err
	}
	for _, column := range addedColumns {
		if err := addColumn(ctx, tx, "runs", column, "TEXT NOT NULL DEFAULT ''"); err != nil {
			return err
		}
	}
	for _, c := range detailColumns {
		if err := addColumn(ctx, tx, c.table, c.name, c.kind); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, indexes+dropStaleCopies); err != nil {
		return err
	}
	if err := resume(ctx, tx); err != nil {
		return err
	}
	return tx.Commit()
}

// addColumn does nothing if the table has the column.
func addColumn(ctx context.Context, tx *sql.Tx, table, column, kind string) error {
	has, err := hasColumn(ctx, tx, table, column)
	if err == nil && !has {
		_, err = tx.ExecContext(ctx, "ALTER TABLE "+table+" ADD COLUMN "+column+" "+kind)
	}
	return err
}

// querier is a database or a transaction.
type querier interface {
	QueryRowContext(context.Context, string, ...any) *sql.Row
}

func hasColumn(ctx context.Context, q querier, table, column string) (has bool, err error) {
	err = q.QueryRowContext(ctx, "SELECT count(*) FROM pragma_table_info(?) WHERE name = ?", table, column).Scan(&has)
	return has, err
}

func version(ctx context.Context, q querier) (v int, err error) {
	err = q.QueryRowContext(ctx, "PRAGMA user_version").Scan(&v)
	return v, err
}

func versionError(path string, v int) error {
	if v == 0 {
		return fmt.Errorf("%s is not a ledger", path)
	}
	return fmt.Errorf("%s has ledger version %d and this guesthand knows %d: use the newer guesthand or another path",
		path, v, schemaVersion)
}

func (s *store) prepare(ctx context.Context) (err error) {
	for _, p := range []struct {
		to  **sql.Stmt
		sql string
	}{
		{&s.insert, "INSERT INTO runs (" + columns + ", n) VALUES (?, ?" + strings.Repeat(", ?", strings.Count(columns, ",")) + ")"},
		{&s.block, "INSERT INTO blocks (n, first, last, rows, successes, names, low_id, high_id) VALUES (?, ?, ?, ?, ?, ?, ?, ?)"},
		{&s.rows, "INSERT INTO block_rows (n, ids, rows, logs, details) VALUES (?, ?, ?, ?, ?)"},
	} {
		if *p.to, err = s.write.PrepareContext(ctx, p.sql); err != nil {
			return err
		}
	}
	return nil
}

// If a batch has fewer than packFrom rows of a kind, they become plain rows. A block has at most
// blockRows rows, and ends after blockBytes of texts and results.
const (
	packFrom   = 64
	blockRows  = 1024
	blockBytes = 1 << 20
)

// add writes a batch in one transaction.
func (s *store) add(ctx context.Context, b batch) error {
	tx, err := s.write.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	began, segment, err := lastSegment(ctx, tx)
	if err != nil {
		return err
	}
	at := began
	for _, kind := range []struct {
		rows      []Row
		successes bool
	}{{b.others, false}, {b.successes, true}} {
		if len(kind.rows) < packFrom {
			err = s.addRows(ctx, tx, &at, kind.rows)
		} else {
			err = s.addBlocks(ctx, tx, &at, kind.rows, kind.successes)
		}
		if err != nil {
			return err
		}
	}
	if err := addUnsummed(ctx, tx, b); err != nil {
		return err
	}
	if segment == "" || segment != s.segment {
		s.segment = rand.Text()
	}
	if err := extendSegment(ctx, tx, s.segment, began, at); err != nil {
		return err
	}
	if err := changeAbout(ctx, tx, func(a *About) { a.add(b) }); err != nil {
		return err
	}
	return tx.Commit()
}

func (s *store) addRows(ctx context.Context, tx *sql.Tx, at *Position, rows []Row) error {
	insert := tx.StmtContext(ctx, s.insert)
	for i := range rows {
		list, err := values(&rows[i])
		if err == nil {
			at.Run++
			_, err = insert.ExecContext(ctx, append(list, at.Run)...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func values(r *Row) ([]any, error) {
	extra, err := r.Details()
	if err != nil {
		return nil, err
	}
	var started, payload any
	if r.Message != nil {
		payload = append([]byte{}, r.Message.Payload...) // nil would be NULL
	}
	if !r.Started.IsZero() {
		started = r.Started.UnixNano()
	}
	return []any{r.ID, r.Queue, r.Job, r.Attempt, r.Outcome, r.Cause, r.Code, int64(r.Delay), r.Error,
		r.Result, started, unixNano(r.Finished), r.Settlement, r.Digest, r.Worker, r.Failures, r.Delays,
		r.Log, r.Key, r.Customer, r.Awaits, r.Name, strconv.FormatInt(int64(r.CPU), 10), r.Tree, r.Alias, payload, string(extra)}, nil
}

func (s *store) addBlocks(ctx context.Context, tx *sql.Tx, at *Position, rows []Row, successes bool) error {
	for len(rows) > 0 {
		n, bytes := 0, 0
		for n < min(len(rows), blockRows) && bytes < blockBytes {
			bytes += rows[n].size()
			n++
		}
		at.Block++
		if err := s.addBlock(ctx, tx, at.Block, rows[:n], successes); err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

func (s *store) addBlock(ctx context.Context, tx *sql.Tx, n int64, rows []Row, successes bool) error {
	p := pack(rows)
	var logs []byte
	if successes {
		logs = s.packer.packLogs(rows)
	}
	details, err := s.packer.packDetails(rows)
	if err != nil {
		return err
	}
	names, err := json.Marshal(slices.AppendSeq([]name{}, maps.Keys(p.names)))
	if err != nil {
		return err
	}
	_, err = tx.StmtContext(ctx, s.block).ExecContext(ctx, n, p.first, p.last, p.rows, successes, string(names), p.lowID, p.highID)
	if err != nil {
		return err
	}
	_, err = tx.StmtContext(ctx, s.rows).ExecContext(ctx, n, p.ids, p.data, logs, details)
	return err
}

// corrupt reports whether the error says that the file is damaged or not a database.
func corrupt(err error) bool {
	var e *sqlite.Error
	if !errors.As(err, &e) {
		return false
	}
	code := e.Code() & 0xff // without the extended part
	return code == sqlite3.SQLITE_CORRUPT || code == sqlite3.SQLITE_NOTADB
}

// setAside renames a damaged file and its side files, and returns the new name.
func setAside(path string, now time.Time) (string, error) {
	aside := path + ".corrupt-" + now.UTC().Format("20060102T150405.000")
	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.Rename(path+suffix, aside+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	return aside, nil
}
