package database_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// measures waits until the metrics have these lines, without their prefix.
func measures(s *sitetest.Site, lines ...string) {
	s.T.Helper()
	var missing []string
	defer func() {
		if len(missing) > 0 {
			s.T.Logf("missing: %q", missing)
		}
	}()
	hosttest.Eventually(s.T, sitetest.Patience, "the metrics", func() bool {
		text, err := s.Get("/metrics")
		missing = slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return err == nil && strings.Contains(text, "\nguesthand_"+l+"\n") })
		return len(missing) == 0
	})
}

// hasProblem reports whether the only problem is one of a database, and has this text.
func hasProblem(s *sitetest.Site, text string) bool {
	all, err := s.Client().Problems(s.T.Context())
	return err == nil && len(all) == 1 && all[0].Kind == host.Database && strings.Contains(all[0].Text, text)
}

// Statements show in metrics, spans and the page. A lost database is a problem, and its messages wait without failing. The
// password shows nowhere.
func TestDatabaseIsWatched(t *testing.T) {
	t.Parallel()
	db, spans, address := pgtest.Start(t), sitetest.Collect(t), drivertest.FreeAddress(t)
	db.Exec(notesSchema)
	s := sitetest.New(t, sitetest.Embedded+fmt.Sprintf("[queues.q]\nbroker = 'b'\n[admin]\nlisten = %q\n[trace]\nendpoint = %q\n"+
		"[databases.main]\nurl = %q\npool = 1\n[handlers.clerk]\nsql = { database = 'main', transaction = true }\n"+
		"record = { share = 1 }\ntimeout = '5m'\n",
		address, spans.URL, db.As("postgres", sitetest.DatabasePassword)))
	s.DatabaseHandler("clerk.js", "clerk")
	s.Must("migrate")
	p := s.Start()
	const insert = "INSERT INTO notes (text) VALUES ('oolong')"
	first := s.SendTo("q", "clerk", insert+"\ntry "+insert+"\nSELECT text FROM notes")
	s.Ran(first)
	measures(s, `calls_total{capability="sql",handler="clerk",job="clerk",result="ok"} 2`,
		`calls_total{capability="sql",handler="clerk",job="clerk",result="failed"} 1`,
		`call_seconds_count{capability="sql",handler="clerk",job="clerk"} 3`, `database_pool_size{database="main"} 1`,
		`database_connections{database="main",state="idle"} 1`, `database_healthy{database="main"} 1`)

	// The same message arrives again, and the inbox skips it.
	const skipped = "skipped: an earlier delivery has done the work"
	for _, key := range []string{"original", "copy"} {
		s.SendAll("q", []drivers.Message{{ID: "twice", Key: key, Job: "clerk", Payload: []byte("SELECT 1")}})
	}
	hosttest.Eventually(t, sitetest.Patience, "both deliveries", func() bool { return len(s.Runs("--id", "twice")) == 2 })
	s.Says("runs --id twice", 0, skipped)

	// One message has the pool's connection, and the next waits for it.
	db.Exec("CREATE SEQUENCE gate")
	held := s.SendTo("q", "clerk", "DO $$ BEGIN WHILE NOT (SELECT is_called FROM gate) LOOP PERFORM pg_sleep(0.02); END LOOP; END $$")
	hosttest.Eventually(t, sitetest.Patience, "the run", func() bool {
		return db.Query("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") == "1"
	})
	next := s.SendTo("q", "clerk", "INSERT INTO notes (text) VALUES ('sencha')")
	hosttest.Eventually(t, sitetest.Patience, "a message to wait", func() bool {
		all := s.Waiting("--id", next)
		return len(all) == 1 && all[0].Why == "database"
	})
	measures(s, `database_connections{database="main",state="in_use"} 1`, `database_waiting{database="main"} 1`)

	db.Kill()
	hosttest.Eventually(t, sitetest.Patience, "the problem", func() bool { return hasProblem(s, "database main cannot be reached: ") })
	printed(s, sitetest.ExitNotFine, "status", "database main cannot be reached", "guesthand check")
	measures(s, `database_healthy{database="main"} 0`)
	shown := s.Shown(first, next)
	t.Run("page", func(t *testing.T) {
		b := sitetest.Browse(t, "http://"+address+"/")
		b.Sees("Database", "database main cannot be reached")
		b.Follow("List")
		b.Sees("in the state “database”", "clerk on q")
		b.Open("#/runs")
		b.Sees(skipped)
		b.Open("#/runs/twice")
		b.Sees("succeeded (" + skipped + ")")
		b.Inspect("#/runs/" + first)
		b.Sees("sql INSERT INTO notes(text) VALUES ($1)", "23505")
		b.Until(`[...document.querySelectorAll('.calls details')].every((e) => e.open = true)`)
		b.Sees("ERROR 23505: duplicate key", "SELECT 1\n{\"text\":\"oolong\"}")
	})

	db.Restart()
	db.Exec("SELECT nextval('gate')")
	hosttest.Eventually(t, sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
	hosttest.Eventually(t, sitetest.Patience, "a status without problems", func() bool { // a server that has just recovered may be slow
		_, _, status := s.Do("status")
		return status == 0
	})
	for _, r := range slices.Concat(s.Runs("--id", held), s.Runs("--id", next)) {
		if r.Outcome != "success" && r.Outcome != "interrupted" {
			t.Errorf("the lost database has cost an attempt: %+v", r)
		}
	}
	p.Stop()
	traced := spans.Text()
	for _, part := range []string{`"INSERT INTO notes(text) VALUES ($1)"`, `"db.query.text"`, `"23505"`} {
		if !strings.Contains(traced, part) || strings.Contains(traced, "oolong") {
			t.Errorf("the spans must have %s, and no value:\n%s", part, traced)
		}
	}
	if !strings.Contains(shown, `"grants":["sql main (transaction)"]`) {
		t.Error("the setup does not have the grant")
	}
	for where, text := range map[string]string{"output": shown, "log": p.All(), "spans": traced, "data directory": s.Stored()} {
		if strings.Contains(text, sitetest.DatabasePassword) {
			t.Errorf("the password is in the %s", where)
		}
	}
}

// Slow commits are a problem, until they are fast again.
func TestDatabaseIsSlow(t *testing.T) {
	t.Parallel()
	s, _ := sitetest.NewDatabaseSite(t, `CREATE TABLE delays (seconds int);
CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(NEW.seconds); RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER delay AFTER INSERT ON delays INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION delay()`,
		"[handlers.clerk]\nsql = { database = 'main', transaction = true }\n")
	s.DatabaseHandler("clerk.js", "clerk")
	s.Start()
	for _, seconds := range []int{1, 0} {
		m := drivers.Message{Job: "clerk", Payload: fmt.Appendf(nil, "INSERT INTO delays VALUES (%d)", seconds)}
		hosttest.Eventually(t, sitetest.Patience, fmt.Sprintf("the status after commits of %d s", seconds), func() bool {
			if s.Drained("q") {
				s.SendAll("q", []drivers.Message{m, m})
			}
			return hasProblem(s, "database main is slow: a ping or a commit took ") == (seconds > 0)
		})
	}
}
