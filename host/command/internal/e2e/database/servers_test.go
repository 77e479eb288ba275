package database_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const serversSchema = `
CREATE ROLE app LOGIN PASSWORD '` + sitetest.DatabasePassword + `';
CREATE ROLE guest ROLE app;
GRANT CREATE ON DATABASE guesthand TO app;
CREATE TABLE notes (id serial, job text);
GRANT ALL ON notes, notes_id_seq TO app;
CREATE FUNCTION quietly() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM set_config('work_mem', '77kB', false), set_config('TimeZone', 'America/Lima', false), pg_advisory_lock(2);
	CREATE TEMP TABLE hidden ();
END $$`

// sessionProbe reads what a session can keep. A fresh session answers freshSession.
const (
	sessionProbe = `SELECT concat_ws(' ', '2030-01-02 03:04:05+00'::timestamptz::text, current_setting('work_mem'), ` +
		`current_setting('search_path'), current_user = session_user, nullif(current_setting('app.tenant', true), ''), ` +
		`to_regclass('pg_temp.scratch'), to_regclass('pg_temp.hidden'), (SELECT name FROM pg_cursors WHERE name = 'kept'), ` +
		`(SELECT name FROM pg_prepared_statements WHERE from_sql), ` +
		`(SELECT string_agg(locktype, ',') FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid() AND classid = 0))` +
		"\ntry SELECT lastval()\n"
	freshSession = "2030-01-02 03:04:05+00 4MB \"$user\", public t\nerror 55000\n"
)

// sessionChanges are the ends of messages that change their session.
var sessionChanges = []string{
	"SET TimeZone = 'Europe/Oslo'",
	"SET search_path = pg_catalog",
	"SET ROLE guest",
	"SELECT set_config('app.tenant', 'acme', false)",
	"CREATE TEMP TABLE scratch ()",
	"SELECT pg_advisory_lock(1)",
	"PREPARE kept AS SELECT 1",
	"DECLARE kept CURSOR WITH HOLD FOR SELECT 1",
	"SELECT quietly()",
	"SELECT quietly()\nfail",
	"BEGIN\nSELECT quietly()",
	"INSERT INTO notes (job) VALUES ($1)",
	"SELECT 'only a probe'",
}

// Handlers work in both modes on each version of PostgreSQL: with TLS and a password, and behind PgBouncer. All messages
// of a handler get the same connection, and each finds it as new. The server's own time zone does not show.
func TestDatabaseServers(t *testing.T) {
	t.Parallel()
	for _, version := range []int{15, 18} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			t.Parallel()
			db := pgtest.StartVersion(t, version, "TimeZone=Asia/Tokyo")
			if got := db.Query("SELECT current_setting('server_version_num')::int / 10000"); got != fmt.Sprint(version) {
				t.Fatalf("the server has version %s", got)
			}
			cert := db.UseTLS()
			db.Exec(serversSchema)
			t.Run("tls", func(t *testing.T) {
				url := strings.Replace(db.As("app", ""), "disable", "verify-full&sslrootcert="+cert, 1)
				trySessions(t, db, fmt.Sprintf("url = %q\npassword = 'env:%s'\n", url, sitetest.DatabasePasswordVariable))
			})
			for _, mode := range []string{"session", "transaction"} {
				t.Run("pgbouncer "+mode, func(t *testing.T) {
					trySessions(t, db, fmt.Sprintf("url = %q\n", pgtest.PooledWith(t, db, "pool_mode = "+mode, "default_pool_size = 2")))
				})
			}
		})
	}
}

// trySessions sends sessionChanges to a handler in each mode. database has the keys that lead to db.
func trySessions(t *testing.T, db *pgtest.Server, database string) {
	db.Exec("TRUNCATE notes")
	s := sitetest.New(t, "[brokers.b]\ndriver = 'memory'\n"+sitetest.DatabaseQueue+"concurrency = 1\n[databases.main]\npool = 1\n"+database+
		"[handlers.pooler]\nsql = 'main'\n[handlers.once]\nsql = { database = 'main', transaction = true }\n")
	s.DatabaseHandler("clerk.js", "pooler", "once")
	s.Must("migrate")
	p := s.Start()
	p.WaitForCount("plugin loaded", 2) // otherwise messages are put back, and lose their order
	var ms []drivers.Message
	for _, job := range []string{"pooler", "once"} {
		for i, change := range sessionChanges {
			ms = append(ms, drivers.Message{Job: job, ID: fmt.Sprint(t.Name(), job, i), Payload: []byte(sessionProbe + change),
				Headers: drivers.Header{"value": {job}}})
		}
	}
	s.SendAll("q", ms)
	hosttest.Eventually(t, sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
	before := "the start"
	for _, m := range ms {
		change := strings.TrimPrefix(string(m.Payload), sessionProbe)
		switch run := s.One(m.ID); {
		case strings.HasSuffix(change, "fail") && strings.HasSuffix(run.Error, "as asked"):
		case run.Outcome != "success":
			t.Errorf("%s, %q: %s: %s", m.Job, change, run.Outcome, run.Error)
		case !strings.HasPrefix(string(run.Result), freshSession):
			t.Errorf("%s: after %q the session has\n%swant\n%s", m.Job, before, run.Result, freshSession)
		}
		before = change
	}
	p.Stop()
	if got := db.Query("SELECT job FROM notes ORDER BY job"); got != "once\npooler" {
		t.Errorf("the rows are %q", got)
	}
}
