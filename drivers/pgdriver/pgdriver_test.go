package pgdriver_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) {
	loopbacktest.Confine(m) // pgtest runs the tests, so a refusal ends the process at once
	servertest.Parallel(10)
	pgtest.Main(m)
}

// The steps of most tests.
var (
	openQueue  = queuetest.Open
	closeAll   = queuetest.Close
	send       = queuetest.Send
	receive    = queuetest.Take
	empty      = queuetest.Nothing
	settle     = queuetest.SettleAll
	hasCounts  = queuetest.HasCounts
	eventually = queuetest.Eventually
)

// patience bounds every wait for something that must happen.
const patience = queuetest.Patience

func open(t testing.TB, s *pgtest.Server, o pgdriver.Options) *pgdriver.Driver {
	t.Helper()
	if o.URL == "" {
		o.URL = s.URL
	}
	d, err := pgdriver.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// client returns a plain connection.
func client(t testing.TB, url string) *pgx.Conn {
	t.Helper()
	c, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.WithoutCancel(t.Context())) })
	return c
}

// executor is a connection or a transaction.
type executor interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}

// sql runs a statement as a producer or an administrator would.
func sql(t testing.TB, c executor, statement string, args ...any) {
	t.Helper()
	if _, err := c.Exec(t.Context(), statement, args...); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

// value runs a statement that returns one value.
func value[T any](t testing.TB, c *pgx.Conn, statement string, args ...any) T {
	t.Helper()
	var v T
	if err := c.QueryRow(t.Context(), statement, args...).Scan(&v); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
	return v
}

// worker opens a queue with its own driver, and closes both when the test ends.
func worker(t testing.TB, s *pgtest.Server, o pgdriver.Options, qo drivers.QueueOptions) drivers.Queue {
	t.Helper()
	d := open(t, s, o)
	t.Cleanup(func() { closeAll(t, d) })
	return openQueue(t, d, qo)
}
