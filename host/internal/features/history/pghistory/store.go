// Package pghistory keeps the runs of many ledgers in PostgreSQL. schema.sql has its tables.
//
// It keeps nothing in a session, so it also works through a pooler in transaction mode.
//
// All users of a server share its locks, and each day is a partition. So a question reads four days at a time, and takes about 50 locks
// however many days there are. Dropping a day waits behind a transaction that has read the history. That holds up other queries for
// one second, once for each such transaction.
package pghistory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// Options names a database.
type Options struct {
	URL, Password string
	Schema        string
	Keep          time.Duration
	// Max is how many bytes the runs may take, or 0. Gauge counts what that costs, and may be nil.
	Max   int64
	Gauge *fill.Gauge
	// Texts, if it is not nil, says how many bytes of texts the customer of a run may add in an hour. With Max, a run that is
	// limited also counts for its customer's Share.
	Texts func(*ledger.Row) (maximum int64, limited bool)
	// Source, if it is not nil, has the url and the password for each new connection.
	Source drivers.Source
}

// login returns the configuration of a new connection. It reads the files of the password and of certificates.
func (o Options) login() (*pgconn.Config, error) {
	if o.Source != nil {
		now := o.Source.Current()
		o.URL, o.Password = now.Text("url"), now.Text("password")
	}
	c, err := pool.Config(o.URL, o.Password) // its errors lack the URL
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(c.RuntimeParams, func(name, _ string) bool { return strings.HasPrefix(name, "pool_") })
	return c, nil
}

const (
	// Searches must not delay the writes of a host, so each kind of work has its own connections.
	readers = 4
	writers = 2
	// Connections is how many a Store opens at most.
	Connections = readers + writers
	// connectTime is how long a reader waits for a connection. After a failure, readers fail at once for restTime.
	connectTime = 3 * time.Second
	restTime    = 2 * time.Second
)

// Store is a database. Its methods may be called concurrently. It connects when it is first used.
type Store struct {
	o                Options
	reading, writing connections
	// turns has a place for each reading connection, so that a reader knows whether it waits for other readers or for the server.
	turns    chan struct{}
	away     atomic.Pointer[outage]
	room     room
	inTheWay atomic.Pointer[[]holder] // see exclusively
}

type outage struct {
	at  time.Time
	err error
}

// New returns a Store. It does no I/O yet.
func New(o Options) *Store {
	return &Store{o: o, reading: connections{maximum: readers}, writing: connections{maximum: writers}, turns: make(chan struct{}, readers)}
}

// Close does nothing for a nil Store.
func (s *Store) Close() {
	if s != nil {
		s.reading.close()
		s.writing.close()
	}
}

// inTransaction calls work in a transaction. The server ends its statements too, and the transaction of a host that hangs. Only a
// plan that is made for its values leaves out the other days, and their locks.
func (s *Store) inTransaction(ctx context.Context, conn *pgxpool.Conn, access string, limit time.Duration, work work) error {
	defer conn.Release()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	begin := fmt.Sprintf("BEGIN ISOLATION LEVEL READ COMMITTED %s; SET LOCAL jit = off; SET LOCAL statement_timeout = %d; "+
		"SET LOCAL idle_in_transaction_session_timeout = %[2]d; SET LOCAL plan_cache_mode = force_custom_plan; "+
		"SET LOCAL enable_partition_pruning = on", access, (limit + time.Second).Milliseconds())
	err := pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: begin}, func(tx pgx.Tx) error { return work(ctx, tx) })
	if codeOf(err) == readOnly { // this connection may stay so when the next one is not
		err = errors.Join(err, conn.Conn().Close(ctx))
	}
	return s.withAdvice(err)
}

type work func(context.Context, pgx.Tx) error

// writeTime is how long a transaction of a writer may take.
const writeTime = 30 * time.Second

// write leaves it to the server whether the transaction may write.
func (s *Store) write(ctx context.Context, work work) error { return s.writeAs(ctx, "", work) }

func (s *Store) writeAs(ctx context.Context, access string, work work) error {
	conn, err := s.writing.acquire(ctx, s.o, writeTime)
	if err != nil {
		return err
	}
	return s.inTransaction(ctx, conn, access, writeTime, work)
}

func (s *Store) read(ctx context.Context, limit time.Duration, work work) error {
	if err := s.rests(); err != nil {
		return err
	}
	select {
	case s.turns <- struct{}{}:
		defer func() { <-s.turns }()
	case <-time.After(limit):
		return errors.New("this host's other questions to the history take too long")
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := s.rests(); err != nil {
		return err
	}
	conn, err := s.reading.acquire(ctx, s.o, connectTime)
	if err != nil {
		if u, _ := errors.AsType[unreachable](err); u.slow && ctx.Err() == nil {
			s.away.Store(&outage{time.Now(), err})
		}
		return err
	}
	return s.inTransaction(ctx, conn, "READ ONLY", limit, work)
}

// rests returns the error of an outage that a reader has just met.
func (s *Store) rests() error {
	if last := s.away.Load(); last != nil && time.Since(last.at) < restTime {
		return last.err
	}
	return nil
}

// sql puts the schema's name into a statement.
func (s *Store) sql(statement string) string {
	return strings.ReplaceAll(statement, "{schema}", pgx.Identifier{s.o.Schema}.Sanitize())
}

// PostgreSQL's codes of errors.
const (
	noTable     = "42P01"
	noSchema    = "3F000"
	noRight     = "42501"
	diskFull    = "53100"
	lockTimeout = "55P03"
	deadlock    = "40P01"
	readOnly    = "25006"
	tooMany     = "53300"
	wrongState  = "55000"
	wrongColumn = "42P10"
)

func codeOf(err error) string {
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok {
		return refused.Code
	}
	return ""
}

// ErrReadOnly means that the server takes no writes.
var ErrReadOnly = errors.New("the database is read-only: it is a standby, or has default_transaction_read_only on, as providers set it " +
	"for a nearly full disk; give it room, or lower keep or max under [history], and then turn that setting off")

// ErrSomeColumns means that PostgreSQL cannot delete runs, because of a publication.
var ErrSomeColumns = errors.New("a publication has only some columns of the runs, so no customer can be erased; " +
	"let it have all columns, or set publish = 'insert' for it")

func (s *Store) withAdvice(err error) error {
	switch codeOf(err) {
	case noTable, noSchema:
		return fmt.Errorf("the schema %s lacks its tables; run guesthand migrate: %w", s.o.Schema, err)
	case noRight:
		return fmt.Errorf("the role must own the schema %s and its tables: %w", s.o.Schema, err)
	case readOnly:
		return ErrReadOnly
	case wrongColumn:
		return fmt.Errorf("%w: %w", ErrSomeColumns, err)
	case diskFull:
		return fmt.Errorf("the database is full; give it more room, or lower keep or max under [history]: %w", err)
	}
	return err
}
