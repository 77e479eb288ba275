package sql

import (
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/managedtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// onManaged runs a test with a direct URL and with one of a pooler. The bench has not connected yet.
func onManaged(t *testing.T, test func(*bench, *managedtest.Server)) {
	t.Parallel()
	for _, way := range []string{"direct", "pooler"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			s := managedtest.Start(t)
			s.Exec("CREATE TABLE t (n int PRIMARY KEY); GRANT ALL ON t TO " + managedtest.Role)
			url := s.Direct
			if way == "pooler" {
				url = s.Pooled()
			}
			b := &bench{T: t, server: s.Server}
			if _, err := b.at(url).db.Migrate(t.Context()); err != nil {
				t.Fatal(err)
			}
			test(b.at(url), s)
		})
	}
}

// worn is a message that has been interrupted as often as it may.
var worn = capability.Visit{Grant: grantFor(false), Tally: drivers.Tally{Interruptions: maxExcused}}

// The host has never seen this server take a write.
func TestStartWhileReadOnly(t *testing.T) {
	onManaged(t, func(b *bench, s *managedtest.Server) {
		const setting = "default_transaction_read_only"
		s.SetReadOnly(true)
		r := b.enter(worn)
		g := r.connect()
		g.do("TABLE t")
		g.try("INSERT INTO t VALUES (1)")
		r.hasEnded(abi.Interrupted, setting)
		if p := b.db.State().Problems; len(p) != 1 || !strings.Contains(p[0].Cause, setting) {
			b.Errorf("the problems are %+v", p)
		}
		seat := b.db.AwaitSeat(b.Context())
		_, err := seat.Enter(b.Context(), capability.Visit{Grant: grantFor(true), Key: []byte("key"), Timeout: patience})
		if seat.Leave(); err == nil || !strings.Contains(err.Error(), setting) {
			b.Errorf("the inbox answers %v", err)
		}
		found, err := b.db.Check(b.Context(), false)
		if err != nil || !slices.ContainsFunc(found, func(f drivers.Finding) bool { return f.Warning && strings.Contains(f.Text, setting) }) {
			b.Errorf("check finds %+v, %v", found, err)
		}

		s.SetReadOnly(false)
		for n, transaction := range map[string]bool{"1": false, "2": true} {
			r := b.start(transaction)
			r.connect().do("INSERT INTO t VALUES (" + n + ")")
			r.succeed()
		}
		b.hasRows("1 2")
		s.Exec("UPDATE guesthand.inbox SET at = at - interval '1 day'")
		b.db.watch(b.Context())
		if p, left := b.db.State().Problems, b.outside("SELECT count(*) FROM guesthand.inbox"); len(p) > 0 || left != "0" {
			b.Errorf("the problems are %+v, and the inbox has %s old rows", p, left)
		}
	})
}

// A role that may only read stays so. Its handler must get the error, or its message would wait for ever.
func TestReadOnlyRoleIsNoOutage(t *testing.T) {
	t.Parallel()
	s := managedtest.Start(t)
	s.Exec("ALTER ROLE " + managedtest.Role + " SET default_transaction_read_only = on")
	r := (&bench{T: t, server: s.Server}).at(s.Direct).start(false)
	if got := r.connect().try("CREATE TABLE u ()"); got != pool.CodeReadOnly {
		t.Errorf("a write gets %q, want the server's error", got)
	}
	r.succeed()
}

func TestFullServerCostsNoAttempt(t *testing.T) {
	t.Parallel()
	s := managedtest.Start(t)
	b := (&bench{T: t, server: s.Server}).at(s.Direct)
	hosttest.Eventually(t, patience, "the end of the connections that have set the server up", func() bool {
		return b.outside("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'") == "1"
	})
	release := s.Occupy(managedtest.Connections)
	r := b.enter(worn)
	r.connect().try("SELECT")
	r.hasEnded(abi.Interrupted, "max_connections")
	release()
	hosttest.Eventually(t, patience, "a connection", func() bool { _, err := b.db.pool.Probe(t.Context()); return err == nil })
	r = b.enter(worn)
	r.connect().do("SELECT")
	r.succeed()
}
