package pgdriver_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// sessionState describes what a client can leave behind in a server connection.
const sessionState = `SELECT concat_ws(' ',
	(SELECT string_agg(name, ' ') FROM pg_settings
		WHERE source = 'session' AND name NOT IN ('application_name', 'client_encoding', 'standard_conforming_strings')),
	(SELECT string_agg(name, ' ') FROM pg_prepared_statements),
	(SELECT string_agg(channel, ' ') FROM pg_listening_channels() AS channel))`

// serverConnections opens n transactions at once, so that each has its own server connection, and ends them. It
// returns the state that they found there.
func serverConnections(t *testing.T, url string, n int) (state string) {
	t.Helper()
	var conns []*pgx.Conn
	for range n {
		c := client(t, url+"&default_query_exec_mode=simple_protocol")
		sql(t, c, "BEGIN")
		state += value[string](t, c, sessionState)
		conns = append(conns, c)
	}
	for _, c := range conns {
		sql(t, c, "COMMIT")
	}
	return state
}

// openSoon is open for a test in which opening could hang.
func openSoon(t *testing.T, o pgdriver.Options) (*pgdriver.Driver, error) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	return pgdriver.Open(ctx, o)
}

func hasFinding(q drivers.Queue, text string) bool {
	return strings.Contains(fmt.Sprint(q.Info().Findings), text)
}

// In whatever order a pooler hands out its server connections, the driver notices the mode and leaves nothing in them.
func TestPoolerKeepsNoState(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	for size := 1; size <= 3; size++ {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			url := pgtest.PooledWith(t, s, "pool_mode = transaction", "server_round_robin = 1",
				fmt.Sprint("default_pool_size = ", size))
			serverConnections(t, url, size)
			d, err := openSoon(t, pgdriver.Options{URL: url})
			if err != nil {
				t.Fatal(err)
			}
			defer closeAll(t, d)
			q := openQueue(t, d, drivers.QueueOptions{})
			if !hasFinding(q, "a pooler in transaction mode") {
				t.Errorf("findings %+v", q.Info().Findings)
			}
			if state := serverConnections(t, url, size); state != "" {
				t.Fatalf("another application finds %s", state)
			}
			send(t, q, drivers.Message{ID: "m"})
			settle(t, q, drivers.Ack, receive(t, q, 1)...)
		})
	}
}

// Behind a pooler the driver's settings hold for its own statements, and a refused statement costs no connection.
func TestPoolerGetsSettings(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	url := pgtest.PooledWith(t, s, "pool_mode = transaction", "default_pool_size = 2")
	q := worker(t, s, pgdriver.Options{URL: url + "&pool_max_conns=1"}, drivers.QueueOptions{SendOnly: true})
	s.Exec(`ALTER TABLE guesthand.messages ADD CHECK (id <> 'refused'), ADD pid integer DEFAULT pg_backend_pid(),
ADD seen text DEFAULT current_setting('statement_timeout') || ' ' || current_setting('enable_seqscan')`)
	send(t, q, drivers.Message{ID: "before"})
	err := q.Send(t.Context(), []drivers.Message{{Job: "job", ID: "refused"}})[0].Err
	if !strings.Contains(fmt.Sprint(err), "check constraint") {
		t.Errorf("a refused message: %v", err)
	}
	send(t, q, drivers.Message{ID: "after"})
	got := value[string](t, client(t, s.URL),
		"SELECT string_agg(seen, ', ') || ' on ' || count(DISTINCT pid) FROM guesthand.messages")
	if want := "9s off, 9s off on 1"; got != want {
		t.Errorf("the statements ran with %q, want %q", got, want)
	}
}

// A pool in session mode with one server connection serves one driver. Others get an error instead of waiting.
func TestSessionPoolOfOne(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	url := pgtest.PooledWith(t, s, "pool_mode = session", "default_pool_size = 1")
	d, err := openSoon(t, pgdriver.Options{URL: url})
	if err != nil {
		t.Fatal(err)
	}
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{})
	if !hasFinding(q, "no second server connection") {
		t.Errorf("findings %+v", q.Info().Findings)
	}
	send(t, q, drivers.Message{ID: "m"})
	settle(t, q, drivers.Ack, receive(t, q, 1)...)

	hasty := pgdriver.Options{URL: url, AnswerTimeout: 100 * time.Millisecond}
	if _, err := openSoon(t, hasty); !strings.Contains(fmt.Sprint(err), "raise its pool_size") {
		t.Errorf("a second driver: %v", err)
	}
	if _, err := pgdriver.Migrate(t.Context(), hasty); !strings.Contains(fmt.Sprint(err), "raise its pool_size") {
		t.Errorf("a migration: %v", err)
	}
}
