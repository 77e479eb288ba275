package database_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// bankJobs use bank.sql. # stands for the number of a message.
var bankJobs = [][]string{
	{"SELECT pg_advisory_lock(7)", "BEGIN", "SELECT deposit(1, #)", "COMMIT", "SELECT pg_advisory_unlock(7)", "SELECT pg_sleep(0.005)"},
	{"SELECT * FROM lock_account(2)", "SELECT deposit(2, #)", "DO 'BEGIN PERFORM unlock_account(2); END'", "SELECT pg_sleep(0.005)"},
	{"INSERT INTO visits VALUES (#)", "SELECT deposit(3, #)", "DELETE FROM visits WHERE n = #", "SELECT pg_sleep(0.005)"},
	{"SELECT enter_branch('b#')", "SELECT act_as('ann'), book(#, 10)", "SELECT book(#, 20)", "BEGIN", "SELECT book(#, 30)", "ROLLBACK",
		"INSERT INTO seen SELECT #, count(*) || current_setting('bank.branch') FROM audit WHERE n = #"},
	{"SELECT book(#, 40)", "try VACUUM seen"}, // cannot work in the run's transaction
}

const (
	bankRounds = 16
	bankAtOnce = 8
	bankTables = "SELECT a::text FROM accounts a UNION ALL SELECT e::text FROM entries e UNION ALL SELECT a::text FROM audit a " +
		"UNION ALL SELECT s::text FROM seen s ORDER BY 1"
)

// The messages that succeed leave the same tables as their statements do without a host.
func TestDatabaseEqualsDirectUse(t *testing.T) {
	t.Parallel()
	db := pgtest.Start(t, "TimeZone=Europe/Berlin", "DateStyle=ISO,DMY")
	schema := "DROP SCHEMA public CASCADE; CREATE SCHEMA public;\n" + string(sitetest.DatabaseScript(t, "bank.sql"))
	s := sitetest.New(t, sitetest.Embedded+sitetest.DatabaseQueue+fmt.Sprintf("concurrency = %d\n[databases.main]\nurl = %q\n", bankAtOnce, db.URL+"&timezone=Europe/Berlin")+
		"[handlers.pooler]\nsql = 'main'\n[handlers.once]\nsql = { database = 'main', transaction = true }\n")
	s.DatabaseHandler("clerk.js", "pooler", "once")
	s.Must("migrate")
	s.Start().WaitForCount("plugin loaded", 2)
	for _, job := range []string{"pooler", "once"} {
		db.Exec(schema)
		var ms []drivers.Message
		for n := range bankRounds * len(bankJobs) {
			script := strings.ReplaceAll(strings.Join(bankJobs[n/bankRounds], "\n"), "#", fmt.Sprint(n))
			ms = append(ms, drivers.Message{Job: job, ID: fmt.Sprint(job, n), Payload: []byte(script)})
		}
		s.SendAll("q", ms)
		hosttest.Eventually(t, sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
		succeeded := make(chan string, len(ms))
		for _, m := range ms {
			refused := job == "once" && strings.Contains(string(m.Payload), "VACUUM")
			switch run := s.One(m.ID); {
			case run.Outcome == "success" && !refused:
				succeeded <- string(m.Payload)
			case !refused || !strings.Contains(run.Error, "only the host commits"):
				t.Errorf("%s: %s: %s", m.ID, run.Outcome, run.Error)
			}
		}
		close(succeeded)
		got := db.Query(bankTables)
		db.Exec(schema)
		var workers sync.WaitGroup
		for range bankAtOnce {
			workers.Go(func() { runDirectly(t, db.URL, succeeded) })
		}
		workers.Wait()
		if want := db.Query(bankTables); got != want {
			t.Errorf("%s has left\n%s\nwant\n%s", job, got, want)
		}
	}
}

// runDirectly runs scripts for clerk.js on a connection of its own.
func runDirectly(t *testing.T, url string, scripts <-chan string) {
	c, err := pgconn.Connect(t.Context(), url)
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close(t.Context())
	for script := range scripts {
		for line := range strings.Lines(script) {
			if err := c.Exec(t.Context(), strings.TrimPrefix(line, "try ")).Close(); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}
