package sql

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

func (r *run) hasEnded(cause abi.Cause, parts ...string) {
	r.t.Helper()
	if r.end == nil || r.end.Cause != cause {
		r.t.Fatalf("the run has ended with %+v, want %s", r.end, cause)
	}
	for _, part := range parts {
		if text := cmp.Or(r.end.Outcome.Text, r.end.Text); !strings.Contains(text, part) {
			r.t.Errorf("%q lacks %q", text, part)
		}
	}
	if r.seat != nil {
		r.seat.Leave()
	}
}

// isWhole checks that no statement runs at the server, and that all places of the pool can be used.
func (b *bench) isWhole() {
	b.Helper()
	// After a slow cancellation the pool takes the server for lost, until the host's next probe.
	hosttest.Eventually(b.T, patience, "the server", func() bool { _, err := b.db.pool.Probe(b.Context()); return err == nil })
	hosttest.Eventually(b.T, patience, "an idle server", func() bool {
		return b.outside("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'guesthand' AND state <> 'idle'") == "0"
	})
	var runs []*run
	for range b.db.State().Size {
		runs = append(runs, b.start(true))
	}
	for _, r := range runs {
		r.connect().do("SELECT 1")
		r.succeed()
	}
	if s := b.db.State(); s.InUse != 0 || s.Idle != s.Size || !b.db.pool.Reachable() {
		b.Errorf("%+v", s)
	}
}

func TestBadInputEndsTheRun(t *testing.T) {
	message := func(kind byte, body string) []byte { return frame(nil, kind, []byte(body)) }
	query := func(text string) []byte { return message('Q', text+"\x00") }
	inBothModes(t, 2, func(b *bench, transaction bool) {
		for _, tt := range []struct {
			data  []byte
			times int
			cause abi.Cause
			text  string
		}{
			{[]byte("GET / HTTP/1.1\r\n"), 1, abi.Trap, `begins with "GET /"`},
			{[]byte("Q\x00\x00\x00\x01"), 1, abi.Trap, "cannot have 1 bytes"},
			{[]byte("Q\xff\xff\xff\xff"), 1, abi.Limit, "the limit is 1 MiB (sql.answer)"},
			{message('B', "\x00\x00\x00\x00\x00\x01\xff\xff\xff\xfe"), 1, abi.Trap, "a malformed Bind message"},
			{message('D', "X\x00"), 1, abi.Trap, "about S or P"},
			{[]byte("\x00\x00\x00\x08\x00\x02\x00\x00"), 1, abi.Trap, "version 3"},
			{query("SELECT repeat('x', 1000), pg_sleep((n / 5000) * 3600) FROM generate_series(1, 5000) n"), 1, abi.Limit, "read fewer rows"},
			{query("SELECT repeat('x', 2000000)"), 1, abi.Limit, "at: SELECT repeat($1, $2)"},
			{query(strings.Repeat("SELECT;", 5000)), 1, abi.Limit, "over 4096 statements"},
			{message('P', "\x00SELECT\x00\x00\x00"), 20000, abi.Limit, "a batch"},
			{append(query("COPY t FROM STDIN"), query("SELECT")...), 1, abi.Trap, "during COPY"},
			{query("SELECT pg_terminate_backend(pg_backend_pid())"), 1, abi.Interrupted, "lost the connection"},
		} {
			r := b.start(transaction)
			r.parts = false
			r.connect().do("BEGIN", "INSERT INTO t VALUES (1)")
			b.Logf("%.40q", tt.data)
			for range tt.times {
				if _, err := r.send(r.conns, tt.data); err != nil {
					break
				}
			}
			r.hasEnded(tt.cause, tt.text)
			b.isWhole()
		}
		b.hasRows("")
	})
}

func TestEndlessStatementIsCancelled(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		b.db = reopened(b, "&client_connection_check_interval=0") // so only the request to cancel ends it
		r := b.start(transaction)
		ctx, end := context.WithCancel(b.Context())
		r.ctx = ctx
		g, over := r.connect(), make(chan struct{})
		go func() { g.try("SELECT pg_sleep(3600) /* secret */"); close(over) }()
		hosttest.Eventually(b.T, patience, "the statement", func() bool {
			return b.outside("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'") == "1"
		})
		end()
		<-over
		cause := abi.Timeout
		if !b.db.pool.Reachable() { // a busy machine has taken too long to cancel
			cause = abi.Interrupted
		}
		r.hasEnded(cause, "while the database worked on: SELECT pg_sleep($1)")
		b.isWhole()
	})
}

func TestNothingReachesTheNextMessage(t *testing.T) {
	const look = `SELECT concat_ws(' ', pg_backend_pid(), current_user, current_setting('search_path'), current_setting('TimeZone'),
		nullif(current_setting('app.tenant', true), ''), to_regclass('pg_temp.mine'), (SELECT count(*) FROM pg_cursors WHERE name <> ''),
		(SELECT count(*) FROM pg_prepared_statements), (SELECT count(*) FROM pg_listening_channels()),
		(SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()))`
	inBothModes(t, 1, func(b *bench, transaction bool) {
		b.server.Exec("CREATE SEQUENCE s")
		r := b.start(transaction)
		want := r.connect().value(look)
		r.succeed()
		for _, succeeds := range []bool{true, false} {
			r := b.start(transaction)
			r.connect().do("SET search_path = pg_catalog, public", "SET TIME ZONE 'Asia/Tokyo'", "SET app.tenant = 'a'", "CREATE TEMP TABLE mine ()",
				"DECLARE c CURSOR WITH HOLD FOR SELECT 1", "PREPARE p AS SELECT 1", "DO 'BEGIN LISTEN news; END'", "SELECT pg_advisory_lock(1), nextval('s')",
				"SET SESSION AUTHORIZATION pg_monitor")
			if succeeds {
				r.succeed()
			}
			r.seat.Leave()
			r = b.start(transaction)
			g := r.connect()
			if got, last := g.value(look), g.try("SELECT lastval()"); got != want || last != "55000" {
				b.Errorf("the next message finds %q and %q, want %q", got, last, want)
			}
			r.succeed()
		}
	})
}

// In a durable run the host reads a portal to its end. So the guest must learn of an error in rows that it never asks for.
func TestErrorInAPortal(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		var data []byte
		for _, m := range []pgproto3.FrontendMessage{&pgproto3.Parse{Query: "SELECT 1 / (3 - n) FROM generate_series(1, 5) n"}, &pgproto3.Bind{},
			&pgproto3.Execute{MaxRows: 1}, &pgproto3.Sync{}} {
			data, _ = m.Encode(data)
		}
		r := b.start(transaction)
		r.durable = true
		if answer, err := r.send(1, data); !strings.Contains(string(answer), "division by zero") {
			b.Errorf("%q, %v", answer, err)
		}
	})
}

func TestNoCommitAroundTheHost(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec("CREATE PROCEDURE p() LANGUAGE plpgsql AS 'BEGIN COMMIT; END'")
	for _, text := range []string{"COMMIT", ";COMMIT", "/* /* */ */ END", "--\rcommit", "\f\vCOMMIT TRANSACTION", "BEGIN; COMMIT AND CHAIN", "CALL p()",
		"DO 'BEGIN COMMIT; END'", "PREPARE TRANSACTION 'x'", "SELECT (1; COMMIT", "SELECT 1) ; COMMIT", "CREATE x BEGIN ATOMIC; COMMIT",
		`SELECT '\''; COMMIT; --'`, "SELECT E'a'\n'\\''; COMMIT; --'"} {
		for _, extended := range []bool{false, true} {
			r := b.start(true)
			g := r.connect()
			g.do("INSERT INTO t VALUES (1)", "SET standard_conforming_strings = off")
			if extended {
				g.PgConn().ExecParams(background, text, nil, nil, nil, nil).Read()
			} else {
				g.try(text)
			}
			if r.seat.Leave(); r.end != nil && r.end.Outcome.Kind != abi.Permanent {
				t.Errorf("running %s ended the run with %+v, want no end or a permanent failure", text, r.end)
			}
		}
		b.hasRows("")
	}
}

func TestHandshake(t *testing.T) {
	r := newRun(t, grantFor(false))
	r.starting = true
	for query, want := range map[string]string{"": "", "TimeZone=UTC&application_name=x": "", "client_encoding=latin1": codeUnsupported,
		"options=-e": codeUnsupported, "max_protocol_version=3.2": ""} {
		if _, err := r.dial("postgres://main?" + query); codeOf(err) != want {
			t.Errorf("connecting with %s returned the error %v, want the code %q", query, err, want)
		}
	}
	g := r.connect()
	if _, err := g.Prepare(background, "p", "SELECT 1"); codeOf(err) != codeNoConnection || g.try("SELECT 1") != codeNoConnection || g.Ping(background) != nil {
		t.Errorf("while the module starts: %v", err)
	}
	x := r.Do(Kind, sendOp, capability.Call{Target: "localhost/1"})
	if x.Err == nil || !strings.Contains(x.Err.Error(), "postgres://main") {
		t.Errorf("another host: %v", x.Err)
	}
	if x := r.Do(Kind, executeOp, capability.Call{Target: "COMMIT"}); x.Err == nil {
		t.Error("a guest has made the inner call")
	}
}

func TestSettingsOfTheHandshake(t *testing.T) {
	const look = "SELECT concat_ws(' ', current_setting('search_path'), current_setting('statement_timeout'), current_setting('TimeZone'))"
	inBothModes(t, 1, func(b *bench, transaction bool) {
		r := b.start(transaction)
		r.starting = true
		c, err := r.dial(`postgres://main?statement_timeout=60000&options=-c%20search_path%3Da,%5C%20b%20--timezone%3DAsia/Tokyo`)
		if err != nil {
			b.Fatal(err)
		}
		r.starting = false
		own, plain := guest{c, b.T}, r.connect()
		for range 2 {
			if got := own.value(look) + "; " + plain.value(look); got != `a, b 1min Asia/Tokyo; "$user", public 0 UTC` {
				b.Error(got)
			}
			own.do("BEGIN", "SELECT 1", "ROLLBACK")
			r.session.Waits()
		}
	})
}

func TestLostDatabase(t *testing.T) {
	t.Parallel()
	b := benchOn(t, pgtest.Start(t), 1)
	r := b.start(true)
	g := r.connect()
	g.do("INSERT INTO t VALUES (1)")
	b.server.Kill()
	if end := r.seat.Commit(nil); end == nil || end.Cause != abi.Interrupted {
		t.Errorf("the commit has ended with %+v", end)
	}
	r.seat.Leave()
	var watching sync.WaitGroup
	watching.Go(func() { b.db.Run(t.Context()) })
	t.Cleanup(watching.Wait)
	hosttest.Eventually(t, patience, "a problem", func() bool { return len(b.db.State().Problems) > 0 })
	if b.db.TrySeat() != nil {
		t.Error("a message has got a seat")
	}
	b.server.Restart()
	r = b.start(true) // waits until the host has noticed
	r.connect().do("INSERT INTO t VALUES (2)")
	r.succeed()
	b.hasRows("2")
}

// A message that ends its own connection each time must not run for ever.
func TestInterruptionsAreBounded(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	v := capability.Visit{Grant: grantFor(false)}
	v.Tally.Interruptions = maxExcused
	r := b.enter(v)
	r.connect().try("SELECT pg_terminate_backend(pg_backend_pid())")
	r.hasEnded(abi.Returned, "lost the connection")
}

func TestPoolerSharesConnections(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	free := func() bool {
		s := b.db.TrySeat()
		if s != nil {
			s.Leave()
		}
		return s != nil
	}
	for text, want := range map[string]bool{"SELECT 1": true, "BEGIN; SELECT 1; COMMIT": true, "BEGIN": false, "SET app.a = 1": false,
		"SELECT pg_advisory_lock(1)": false, "CREATE TEMP TABLE x ()": false, "SELECT pg_backend_pid()": false,
		"BEGIN; SELECT set_config('app.a', 'b', true); COMMIT": true} {
		r := b.start(false)
		g := r.connect()
		g.do(text)
		if r.session.Waits(); free() != want {
			t.Errorf("after %s the pool is free during a wait: %v", text, !want)
		}
		g.do("SELECT 1")
		r.succeed()
	}

	r := b.enter(capability.Visit{Grant: grantFor(false), Timeout: time.Hour})
	one, two := r.connect(), r.connect()
	one.do("SELECT 1")
	two.do("BEGIN")
	one.try("SELECT 1") // it would wait for its own run
	r.hasEnded(abi.Interrupted, "databases.main.pool")
	b.isWhole()
}

// FuzzWire gives a replay any bytes. It has no server, and makes up its answers.
func FuzzWire(f *testing.F) {
	for _, ms := range [][]pgproto3.FrontendMessage{
		{&pgproto3.StartupMessage{ProtocolVersion: version3, Parameters: map[string]string{"user": "u"}}, &pgproto3.Query{String: "BEGIN; SET a = 1; SAVEPOINT s; ROLLBACK TO s"}},
		{&pgproto3.Parse{Name: "a", Query: "INSERT INTO t (a) VALUES ($1, set_config($2, $2, $3))", ParameterOIDs: []uint32{1007, 1700, 16}},
			&pgproto3.Describe{ObjectType: 'S', Name: "a"},
			&pgproto3.Bind{PreparedStatement: "a", ParameterFormatCodes: []int16{1}, Parameters: [][]byte{
				[]byte("\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x17\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x04\x00\x00\x00\x07"),
				[]byte("\x00\x01\x00\x00\x00\x00\x00\x00\x00\x07"), {1}}},
			&pgproto3.Describe{ObjectType: 'P'}, &pgproto3.Execute{MaxRows: 1}, &pgproto3.Flush{}, &pgproto3.Close{ObjectType: 'P'}, &pgproto3.Sync{}},
		{&pgproto3.Query{String: "COPY t FROM STDIN; DEALLOCATE ALL"}, &pgproto3.CopyData{Data: []byte("1")}, &pgproto3.CopyDone{}, &pgproto3.Terminate{}},
	} {
		var data []byte
		for _, m := range ms {
			data, _ = m.Encode(data)
		}
		f.Add(data, len(data)/2)
	}
	f.Fuzz(func(t *testing.T, data []byte, at int) {
		r := newRun(t, grantFor(true))
		r.taped, r.replay = true, []capability.Call{}
		at = max(0, min(at, len(data)))
		for _, part := range [][]byte{data[:at], data[at:]} {
			answer, err := r.send(1, part)
			if err != nil && (r.end == nil || !strings.HasPrefix(r.end.Text, "sql: ")) || len(answer) > 3<<20 {
				t.Errorf("%v, %+v, and %d bytes", err, r.end, len(answer))
			}
		}
	})
}
