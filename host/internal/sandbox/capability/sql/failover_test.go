package sql

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// at returns a bench whose host has another URL.
func (b *bench) at(url string) *bench {
	r, err := openDatabase("main", drivers.Settings{"url": url, "pool": 1, "inbox": "guesthand", "keep": time.Hour}, slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(r.Close)
	b.keys += 1000
	return &bench{T: b.T, server: b.server, db: r.(*database), keys: b.keys}
}

func (b *bench) configure(setting, value string) {
	b.server.Exec("ALTER SYSTEM SET " + setting + " = '" + value + "'")
	b.server.Exec("SELECT pg_reload_conf()")
	hosttest.Eventually(b.T, patience, "the setting", func() bool { return b.outside("SHOW "+setting) == value })
}

func TestSwitchover(t *testing.T) {
	t.Parallel()
	primary, standby, url := pgtest.StartPair(t)
	b := benchOn(t, primary, 1)
	r := b.at(url + "&target_session_attrs=any").start(false)
	if got := r.connect().try("CREATE TABLE u ()"); got != pool.CodeReadOnly {
		t.Errorf("any has not taken the first server, a standby: a write gets %q", got)
	}
	r.succeed()

	pooler, once, lone := b.at(url), b.at(url), b.at(primary.URL)
	once.start(true).succeed()
	lone.start(true).succeed()
	r = pooler.start(false)
	g := r.connect()
	g.do("INSERT INTO t VALUES (1)")
	b.configure("default_transaction_read_only", "on")
	standby.Promote()
	b.server = standby
	hosttest.Eventually(t, patience, "the promotion", func() bool { return b.outside("SHOW transaction_read_only") == "off" })

	g.try("INSERT INTO t VALUES (2)")
	r.hasEnded(abi.Interrupted, "read-only")
	for n, r := range map[string]*run{"2": pooler.start(false), "3": once.start(true)} {
		r.connect().do("INSERT INTO t VALUES (" + n + ")")
		r.succeed()
	}
	b.hasRows("1 2 3")

	// While a URL leads to no primary, reads work and writes wait, for however long.
	for _, interruptions := range []int{0, maxExcused} {
		r = lone.enter(capability.Visit{Grant: grantFor(false), Tally: drivers.Tally{Interruptions: interruptions}})
		g = r.connect()
		g.do("TABLE t")
		g.try("INSERT INTO t VALUES (4)")
		r.hasEnded(abi.Interrupted, "read-only")
	}
	if p := lone.db.State().Problems; len(p) != 1 || p[0].What != "refuses writes" {
		t.Errorf("the problems are %+v, want that it refuses writes", p)
	}
}

func TestOwnReadOnlyIsNoSwitchover(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	for _, text := range []string{"BEGIN READ ONLY", "SET default_transaction_read_only = on", "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY",
		"SELECT set_config('default_transaction_read_only', 'on', false)"} {
		r := b.start(false)
		g := r.connect()
		g.do(text)
		if got := g.try("INSERT INTO t VALUES (1)"); got != pool.CodeReadOnly {
			t.Errorf("after %s a write gets %q, want the server's error", text, got)
		}
		r.succeed()
	}
}

func TestNothingStandsThatTheStandbyLacks(t *testing.T) {
	t.Parallel()
	primary, standby, _ := pgtest.StartPair(t)
	b := benchOn(t, primary, 1)
	done := capability.Visit{Grant: grantFor(true), Key: []byte("done"), Timeout: patience}
	stepped := capability.Visit{Grant: grantFor(true), Key: []byte("stepped"), Timeout: patience, Durable: true}
	again := capability.Visit{Grant: grantFor(false), Tally: drivers.Tally{Failures: 1}}
	standby.Kill()

	// waits checks that f waits for the standby, and fails when that wait is cancelled.
	waits := func(what string, f func() string) {
		t.Helper()
		failure := make(chan string, 1)
		go func() { failure <- f() }()
		hosttest.Eventually(t, patience, what, func() bool {
			b.outside("SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
			return len(failure) > 0
		})
		if got := <-failure; !strings.Contains(got, pool.ErrUnconfirmed.Error()) {
			t.Fatalf("%s has ended with %q, want that the standby has not confirmed it", what, got)
		}
		hosttest.Eventually(t, patience, "the server", func() bool { _, err := b.db.pool.Probe(t.Context()); return err == nil })
	}
	commit := func(r *run) func() string {
		return func() string {
			defer r.seat.Leave()
			if end := r.seat.Commit(nil); end != nil && end.Cause == abi.Interrupted {
				return end.Text
			}
			return ""
		}
	}
	r := b.enter(done)
	r.connect().do("INSERT INTO t VALUES (1)")
	waits("the commit", commit(r))
	r = b.enter(stepped)
	waits("a step", func() string {
		defer r.seat.Leave()
		return codeOf(r.session.seat().transaction.commitStep(context.Background(), "first"))
	})
	b.hasRows("1")
	for _, v := range []capability.Visit{done, stepped} {
		waits("the next delivery of "+string(v.Key), func() string {
			s := b.db.AwaitSeat(t.Context())
			defer s.Leave()
			_, err := s.Enter(t.Context(), v)
			return codeOf(err)
		})
	}
	waits("a look into the inbox", func() string { _, err := b.db.Outcome(t.Context(), done); return codeOf(err) })
	r = b.enter(again)
	r.connect().do("INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING")
	waits("a run that finds its write", commit(r))

	standby.Restart()
	if r = b.enter(done); r.entry.Found != capability.Done {
		t.Errorf("with the standby, the message is %+v, want done", r.entry)
	}
	r.seat.Leave()
	if r = b.enter(stepped); r.entry.Step != "first" {
		t.Errorf("with the standby, the durable message is %+v, want its first step", r.entry)
	}
	r.succeed()
	r = b.enter(again)
	r.connect().do("TABLE t")
	r.succeed()
}
