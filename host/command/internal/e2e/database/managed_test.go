package database_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/managedtest"
)

// The broker's pool is set, because its default depends on the machine's processors.
const managedConfig = `
[brokers.b]
driver = "postgres"
url = "%[1]s&pool_max_conns=4"
[databases.main]
url = %[1]q
[history]
url = %[3]q
[store]
handlers = true
key = "env:key"
[plans.basic]
timeout = "1m"
[ledger]
payloads = "4KiB"
[handlers.once]
sql = { database = "main", transaction = true }
%[2]s[handlers.plain]
sql = "main"
%[2]s[queues.q]
broker = "b"
fair = "header:Customer"
retry = { max_attempts = 1 }
[admin]
listen = "none"
`

// One host has its broker, a database with an inbox, and its history on a small managed server.
func TestManagedServer(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"direct", "pooler"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			db := managedtest.Start(t)
			db.Exec("CREATE TABLE written (what text); GRANT ALL ON written TO " + managedtest.Role)
			url, history := db.Direct, db.AddRole("history")
			if way == "pooler" {
				url, history = db.Pooled(), db.PooledAs("history")
			}
			var asked atomic.Int32
			gate := make(chan struct{})
			web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				asked.Add(1)
				select {
				case <-gate:
				case <-r.Context().Done():
				}
			}))
			t.Cleanup(web.Close)
			s := sitetest.New(t, fmt.Sprintf(managedConfig, url, sitetest.Allowing(web), history))
			s.Write(".env", "key=the-key-of-this-test")
			s.DatabaseHandler("clerk.js", "once", "plain")
			s.Effects("echo")
			s.Must("migrate")
			checkManaged(s, way == "direct")

			await := func(query, want string) {
				t.Helper()
				hosttest.Eventually(t, sitetest.Patience, query+" to give "+want, func() bool { return db.Query(query) == want })
			}
			status := func(want int, text string) {
				t.Helper()
				hosttest.Eventually(t, sitetest.Patience, "a status with "+text, func() bool {
					out, _, got := s.Do("status")
					return got == want && strings.Contains(out, text)
				})
			}
			const (
				written  = "SELECT string_agg(what, ' ' ORDER BY what) FROM written"
				evesRuns = "SELECT count(*) FROM guesthand_history.stored_runs WHERE job = 'eve-sync'"
				setting  = "default_transaction_read_only"
			)
			p := s.Start()
			s.Must("deploy", "plugins/echo.wasm", "--job", "eve-sync", "--plan", "basic", "--customer", "eve")
			s.SendAll("q", []drivers.Message{{Job: "eve-sync", Payload: []byte(hosttest.Op('r', "of eve", 0, ""))}})
			s.SendTo("q", "once", "INSERT INTO written VALUES ('before')")
			await(written, "before")
			await(evesRuns, "1")

			// These two are in the middle of their runs when the server turns read-only.
			s.SendTo("q", "once", "INSERT INTO written VALUES ('once')\nget "+web.URL)
			s.SendTo("q", "plain", "get "+web.URL+"\nINSERT INTO written VALUES ('plain')")
			hosttest.Eventually(t, sitetest.Patience, "both runs", func() bool { return asked.Load() >= 2 })
			await("SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction' AND state_change < now() - interval '2.2 s'", "1")
			db.SetReadOnly(true)
			close(gate)
			status(sitetest.ExitNotFine, "database main refuses writes")
			s.Says("status", sitetest.ExitNotFine, setting)
			s.Says("send q plain --payload SELECT", sitetest.ExitUnreachable, setting)
			s.Says("check", sitetest.ExitNotFine, setting)
			db.SetReadOnly(false)
			await(written, "before once plain")
			s.Idle()
			status(0, "no problems")
			s.Must("customers", "erase", "eve", "--yes")
			await(evesRuns, "0")
			if dead := s.Dead("q"); len(dead) > 0 {
				t.Errorf("dead letters: %+v", dead)
			}
			p.Stop()
			// The publication refuses to update or delete the rows of such a table.
			if keyless := db.Query(`SELECT oid::regclass FROM pg_class WHERE relnamespace = 'guesthand'::regnamespace AND relkind = 'r'
				AND relpersistence = 'p' AND relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL`); keyless != "" {
				t.Errorf("these tables of the broker or the inbox have no replica identity:\n%s", keyless)
			}
		})
	}
}

// checkManaged checks what `check` says of the server's limits.
func checkManaged(s *sitetest.Site, direct bool) {
	s.T.Helper()
	if out := s.Must("check"); strings.Contains(out, "max_connections") || !strings.Contains(out, "idle_session_timeout is 3s") {
		s.T.Errorf("check must find enough connections, and a timeout that is too short:\n%s", out)
	}
	reconfigure(s, "pool_max_conns=4", "pool_max_conns=8")
	const warning = "this host may open 25 connections (broker b: 9, by pool_max_conns in its url; database main: 10, by its pool; " +
		"history guesthand_history: 6), but max_connections allows only 22"
	if out := s.Must("check"); strings.Contains(out, warning) != direct {
		s.T.Errorf("check must warn of too many connections only without a pooler:\n%s", out)
	}
	reconfigure(s, "pool_max_conns=8", "pool_max_conns=4")
}
