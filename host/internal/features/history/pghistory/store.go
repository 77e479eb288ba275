// Package pghistory keeps the runs of many ledgers in PostgreSQL. schema.sql has its tables.
//
// It keeps nothing in a session, so it also works through a pooler in transaction mode.
package pghistory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// Options names a database.
type Options struct {
	URL, Password string
	Schema        string
	Keep          time.Duration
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
	// connectTime is how long a reader waits for a connection. After a failure, readers fail at once for restTime.
	connectTime = 3 * time.Second
	restTime    = 2 * time.Second
)

// Store is a database. Its methods may be called concurrently. It connects when it is first used.
type Store struct {
	o                Options
	reading, writing connections
	away             atomic.Pointer[outage]
}

type outage struct {
	at  time.Time
	err error
}

// New returns a Store. It does no I/O yet.
func New(o Options) *Store {
	return &Store{o: o, reading: connections{most: readers}, writing: connections{most: writers}}
}

// Close does nothing for a nil Store.
func (s *Store) Close() {
	if s != nil {
		s.reading.close()
		s.writing.close()
	}
}

// connections is a pool that is made when it is first needed, because its URL may name files that are not there yet.
type connections struct {
	most int32
	mu   sync.Mutex
	pool *pgxpool.Pool
}

func (c *connections) acquire(ctx context.Context, o Options) (*pgxpool.Conn, error) {
	p, err := c.open(o)
	if err != nil {
		return nil, err
	}
	conn, err := p.Acquire(ctx)
	if err != nil {
		return nil, unreachable{err}
	}
	return conn, nil
}

func (c *connections) open(o Options) (*pgxpool.Pool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pool != nil {
		return c.pool, nil
	}
	if _, err := o.login(); err != nil {
		return nil, err
	}
	config, err := pgxpool.ParseConfig(o.URL)
	if err != nil {
		return nil, errors.New("the url has a wrong parameter of pgx")
	}
	config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		login, err := o.login()
		if err == nil {
			c.Config = *login
		}
		return err
	}
	config.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeDescribeExec // so each plan is made for its values and partitions
	config.MaxConns = c.most
	config.MaxConnIdleTime = time.Minute
	c.pool, err = pgxpool.NewWithConfig(context.Background(), config)
	return c.pool, err
}

func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pool != nil {
		c.pool.Close()
	}
}

// ErrUnreachable means that the host cannot connect to the database.
var ErrUnreachable = errors.New("the database does not answer")

type unreachable struct{ err error }

func (u unreachable) Error() string {
	// If the server has answered one of pgx's tries, its reason is the cause. An earlier try may have failed only for lack of TLS.
	if refused, ok := errors.AsType[*pgconn.PgError](u.err); ok {
		text := "the database refuses the connection: " + refused.Message
		if strings.HasPrefix(refused.Code, "28") { // invalid authorization
			text += "; check the user and the password under [history]"
		}
		return text
	}
	text, _, _ := strings.Cut(strings.ReplaceAll(u.err.Error(), ":\n\t", ": "), "\n") // pgx has a line for each try
	return ErrUnreachable.Error() + ": " + text
}

func (u unreachable) Is(target error) bool { return target == ErrUnreachable }

// inTransaction calls work in a transaction. The server ends its statements too, and the transaction of a host that hangs.
func (s *Store) inTransaction(ctx context.Context, conn *pgxpool.Conn, access string, limit time.Duration, work work) error {
	defer conn.Release()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	begin := fmt.Sprintf("BEGIN ISOLATION LEVEL READ COMMITTED %s; SET LOCAL jit = off; SET LOCAL statement_timeout = %d; "+
		"SET LOCAL idle_in_transaction_session_timeout = %[2]d", access, (limit + time.Second).Milliseconds())
	return s.withAdvice(pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: begin}, func(tx pgx.Tx) error { return work(ctx, tx) }))
}

type work func(context.Context, pgx.Tx) error

// writeTime is how long a transaction of a writer may take.
const writeTime = 30 * time.Second

func (s *Store) write(ctx context.Context, work work) error {
	connecting, cancel := context.WithTimeout(ctx, writeTime)
	defer cancel()
	conn, err := s.writing.acquire(connecting, s.o)
	if err != nil {
		return err
	}
	return s.inTransaction(ctx, conn, "READ WRITE", writeTime, work)
}

func (s *Store) read(ctx context.Context, limit time.Duration, work work) error {
	if last := s.away.Load(); last != nil && time.Since(last.at) < restTime {
		return last.err
	}
	connecting, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	conn, err := s.reading.acquire(connecting, s.o)
	if err != nil {
		if ctx.Err() == nil && connecting.Err() != nil { // a refusal costs no time
			s.away.Store(&outage{time.Now(), err})
		}
		return err
	}
	return s.inTransaction(ctx, conn, "READ ONLY", limit, work)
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
)

func codeOf(err error) string {
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok {
		return refused.Code
	}
	return ""
}

func (s *Store) withAdvice(err error) error {
	switch codeOf(err) {
	case noTable, noSchema:
		return fmt.Errorf("the schema %s lacks its tables; run guesthand migrate: %w", s.o.Schema, err)
	case noRight:
		return fmt.Errorf("the role must own the schema %s and its tables: %w", s.o.Schema, err)
	case diskFull:
		return fmt.Errorf("the database is full; give it more room, or lower keep under [history]: %w", err)
	}
	return err
}

// Passing reports whether an error of DeleteOld is expected now and then, or is one that writers have too.
func Passing(err error) bool {
	code := codeOf(err)
	return code == "" || code == lockTimeout || code == deadlock || code == noTable || code == noSchema || strings.HasPrefix(code, "57")
}
