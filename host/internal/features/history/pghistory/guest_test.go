package pghistory_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/managedtest"
)

// This file has the history on a server that others use too.

func everyJob(string, string) bool { return true }

// daily returns one run of the customer eve for each of the last n days, the oldest first. It has the id of its age.
func daily(n int) (rows []ledger.Row) {
	now := time.Now().UTC()
	for age := n - 1; age >= 0; age-- {
		rows = append(rows, ledger.Row{ID: strconv.Itoa(age), Queue: "q", Job: "j", Customer: "eve", Outcome: "retry", Error: "failed",
			Finished: now.Add(-time.Duration(age) * day)})
	}
	return rows
}

func daysAt(server *pgtest.Server) string {
	return server.Query("SELECT count(*) FROM pg_inherits WHERE inhparent = 'h.stored_runs'::regclass")
}

// holding opens a transaction that has read the view, and returns its process id and its end.
func holding(t *testing.T, url string) (pid uint32, end func()) {
	conn, err := pgx.Connect(t.Context(), url)
	check(t, err)
	end = func() { check(t, conn.Close(context.Background())) }
	t.Cleanup(end)
	_, err = conn.Exec(t.Context(), "SET application_name = 'report'; BEGIN; SELECT FROM h.runs")
	check(t, err)
	return conn.PgConn().PID(), end
}

// All days together have more locks than the server has room for.
func TestLongHistoryOnASmallServer(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("-short leaves out its 400 days")
	}
	server := managedtest.Start(t, "plan_cache_mode=force_generic_plan", "enable_partition_pruning=off")
	migrated(t, server.Direct).Close()
	s := storeAt(t, server.Direct, 400*day)
	check(t, send(t.Context(), s, ledgerWith(t, daily(400))))
	checktest.Prints(t, "the days", daysAt(server.Server), 400)
	ask := func(s *pghistory.Store, f ledger.Filter, want int) {
		if got, err := s.Runs(t.Context(), f); err != nil || len(got) != want {
			t.Errorf("%+v has %d runs, want %d: %v", f, len(got), want, err)
		}
	}
	ask(s, ledger.Filter{}, 400)
	ask(s, ledger.Filter{Text: "399", Deep: true}, 1)
	ask(s, ledger.Filter{Before: time.Now().Add(-99*day - time.Hour), Since: time.Now().Add(-109*day - time.Hour)}, 10)

	release := server.Occupy(managedtest.Connections) // the store has one reader, and gets no other
	var asking sync.WaitGroup
	for i := range 10 {
		asking.Go(func() { ask(s, ledger.Filter{ID: strconv.Itoa(40 * i), OrAlias: true}, 1) })
	}
	asking.Wait()
	release()

	pooled := storeAt(t, server.Pooled(), day)
	ask(pooled, ledger.Filter{ID: "399"}, 1)
	n, err := pooled.Erase(t.Context(), pghistory.Erasure{Customer: "eve", Until: time.Now(), Covers: everyJob})
	check(t, err)
	checktest.Prints(t, "the erased runs", n, 400)
	ask(s, ledger.Filter{}, 0)
	check(t, pooled.Tidy(t.Context()))
	checktest.Prints(t, "the days of a shorter keep", daysAt(server.Server), 2)
}

func TestStatementsReachFewDays(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	s := migrated(t, server.URL)
	check(t, send(t.Context(), s, ledgerWith(t, daily(12))))
	oldest, locker := time.Now().UTC().Add(-11*day).Format("20060102"), make(chan error, 1)
	conn, err := pgx.Connect(t.Context(), server.URL)
	check(t, err)
	defer func() { check(t, conn.Close(context.Background())) }()
	_, err = conn.Exec(t.Context(), "BEGIN; LOCK h.runs_"+oldest)
	check(t, err)
	go func() {
		_, err := s.Runs(t.Context(), ledger.Filter{ID: "11"})
		locker <- err
	}()
	// The lookup waits at the oldest day.
	const held = `SELECT count(*) FROM pg_locks AS l JOIN pg_locks AS waiting USING (pid) JOIN pg_class AS c ON c.oid = l.relation
		WHERE NOT waiting.granted AND waiting.database = l.database AND relkind = 'r' AND relname LIKE 'runs_2%'
		AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())`
	got := "0"
	hosttest.Eventually(t, 30*time.Second, "the waiting lookup", func() bool { got = server.Query(held); return got != "0" })
	if n, err := strconv.Atoi(got); err != nil || n > 4 {
		t.Errorf("the lookup locks %s days", got)
	}
	_, err = conn.Exec(t.Context(), "ROLLBACK")
	check(t, errors.Join(err, <-locker))
}

func TestDaysOfAnOlderHostUnderAPublication(t *testing.T) {
	t.Parallel()
	server := managedtest.Start(t)
	s := migrated(t, server.Direct)
	check(t, send(t.Context(), s, ledgerWith(t, daily(2))))
	const without = "SELECT count(*) FROM pg_class WHERE relnamespace = 'h'::regnamespace AND relkind IN ('r', 'p') AND relname LIKE '%runs%' AND relreplident <> 'f'"
	checktest.Prints(t, "the new tables without an identity", server.Query(without), 0)
	older := func() {
		for table := range strings.Lines(server.Query("SELECT relid FROM pg_partition_tree('h.stored_runs')")) {
			server.Exec("ALTER TABLE " + table + " REPLICA IDENTITY DEFAULT")
		}
		server.Exec("DROP TABLE IF EXISTS h.texts")
	}
	older()
	_, _, err := s.Textless(t.Context(), nil, time.Time{}, time.Time{})
	check(t, errors.Join(err, s.Tidy(t.Context())))
	checktest.Prints(t, "the tables without an identity after a host has tidied", server.Query(without), 0)

	older()
	e := pghistory.Erasure{Customer: "eve", Until: time.Now(), Covers: everyJob}
	pid, end := holding(t, server.URL)
	_, err = s.Erase(t.Context(), e)
	failsWith(t, "an erasure beside an open transaction", err, fmt.Sprint("process id ", pid))
	check(t, s.Tidy(t.Context()))
	end()
	hosttest.Eventually(t, 30*time.Second, "the erasure", func() bool { _, err = s.Erase(t.Context(), e); return !pghistory.Blocked(err) })
	check(t, err)
	checktest.Prints(t, "the runs", server.Query("SELECT count(*) FROM h.runs"), 0)

	check(t, errors.Join(s.Check(t.Context()), send(t.Context(), s, ledgerWith(t, daily(1)))))
	server.Exec("CREATE PUBLICATION some_columns FOR TABLE h.stored_runs (id, finished) WITH (publish_via_partition_root)")
	e.Until = time.Now()
	_, err = s.Erase(t.Context(), e)
	for _, err := range []error{err, s.Check(t.Context())} {
		failsWith(t, "a publication of some columns", err, "let it have all columns")
	}
}

func TestObeysAReadOnlyServer(t *testing.T) {
	t.Parallel()
	server := managedtest.Start(t)
	s, later := migrated(t, server.Direct), ledgerWith(t, []ledger.Row{{ID: "later", Finished: time.Now()}})
	check(t, send(t.Context(), s, ledgerWith(t, daily(5))))
	server.SetReadOnly(true)
	s = storeAt(t, server.Direct, day)
	_, erased := s.Erase(t.Context(), pghistory.Erasure{Customer: "eve", Until: time.Now(), Covers: everyJob})
	for call, err := range map[string]error{"Add": send(t.Context(), s, later), "Check": s.Check(t.Context()), "Erase": erased} {
		checktest.Prints(t, call+" meets a read-only server", errors.Is(err, pghistory.ErrReadOnly), true)
	}
	check(t, s.Tidy(t.Context()))
	checktest.Prints(t, "the runs after old days were dropped", server.Query("SELECT string_agg(id, ' ' ORDER BY id) FROM h.runs"), "0 1")
	server.SetReadOnly(false)

	// An open connection keeps what its role had when it was made.
	server.Exec("ALTER ROLE guest SET default_transaction_read_only = on")
	s = storeAt(t, server.Direct, day)
	checktest.Prints(t, "a read-only role's error", send(t.Context(), s, later), pghistory.ErrReadOnly)
	server.Exec("ALTER ROLE guest RESET default_transaction_read_only")
	check(t, send(t.Context(), s, later))
	checktest.Prints(t, "the runs", server.Query("SELECT string_agg(id, ' ' ORDER BY id) FROM h.runs"), "0 1 later")
}

func TestNamesTheConnectionThatHoldsADay(t *testing.T) {
	t.Parallel()
	server := managedtest.Start(t)
	check(t, send(t.Context(), migrated(t, server.Direct), ledgerWith(t, daily(5))))
	pid, end := holding(t, server.URL)
	// With this keep, the oldest day has been due for a minute.
	sinceMidnight := time.Since(time.Now().Truncate(day))
	check(t, storeAt(t, server.Direct, 3*day+sinceMidnight-time.Minute).Tidy(t.Context()))
	s := storeAt(t, server.Direct, day)
	failsWith(t, "a day that is long due", s.Tidy(t.Context()),
		fmt.Sprintf(`process id %d (role %q, application "report")`, pid, server.Query("SELECT current_user")))

	server.Exec(`ALTER FUNCTION h.drop_days RENAME TO away`)
	checktest.Prints(t, "a second try does not ask for the lock", pghistory.Blocked(s.Tidy(t.Context())), true)
	server.Exec(`ALTER FUNCTION h.away RENAME TO drop_days`)
	end()
	hosttest.Eventually(t, 30*time.Second, "the days to go", func() bool { return s.Tidy(t.Context()) == nil })
	checktest.Prints(t, "the days", daysAt(server.Server), 2)
}

func withResults(rows []ledger.Row, size int) []ledger.Row {
	for i := range rows {
		for len(rows[i].Result) < size {
			rows[i].Result = append(rows[i].Result, rand.Text()...)
		}
	}
	return rows
}

func TestMaxDropsTheOldestDays(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	migrated(t, server.URL)
	bounded := func() *pghistory.Store {
		s := pghistory.New(pghistory.Options{URL: server.URL, Schema: "h", Keep: 30 * day, Max: 2 << 20})
		t.Cleanup(s.Close)
		return s
	}
	s, rows := bounded(), withResults(daily(12), 480_000)
	for i := range rows {
		check(t, send(t.Context(), s, ledgerWith(t, rows[i:i+1])))
	}
	const ids = "SELECT string_agg(id, ' ' ORDER BY finished) FROM h.runs"
	checktest.Prints(t, "the runs, of which the last is beyond max", server.Query(ids), "3 2 1 0")
	check(t, s.Tidy(t.Context()))
	checktest.Prints(t, "the runs", server.Query(ids), "2 1 0")
	checktest.Prints(t, "the size", s.Size(), server.Query("SELECT sum(pg_total_relation_size(relid)) FROM pg_partition_tree('h.stored_runs')"))
	all, err := s.Ledgers(t.Context())
	check(t, err)
	checktest.Prints(t, "the end of the dropped days", pghistory.DroppedUntil(all), rows[9].Finished.Truncate(day))

	check(t, send(t.Context(), s, ledgerWith(t, withResults(daily(1), 2<<20))))
	waiting := ledgerWith(t, daily(1))
	pid, end := holding(t, server.URL)
	failsWith(t, "a full history whose days are held", send(t.Context(), s, waiting), fmt.Sprint("cannot drop its oldest day: the connection with the process id ", pid))
	end()
	failsWith(t, "a history that today fills", send(t.Context(), bounded(), waiting), "with the runs of today alone")
	checktest.Prints(t, "the runs of a full history", server.Query(ids), "0 0")
}

func TestHostsShareTheTextsOfACustomer(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	migrated(t, server.URL)
	server.Exec("DROP TABLE h.texts") // an older host has made the schema
	hour := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	host := func(rows ...ledger.Row) func() {
		s := pghistory.New(pghistory.Options{URL: server.URL, Schema: "h", Keep: day,
			Texts: func(r *ledger.Row) (int64, bool) { return 1000, r.Customer != "" }})
		t.Cleanup(s.Close)
		l := ledgerWith(t, rows)
		return func() {
			if err := send(t.Context(), s, l); err != nil {
				t.Error(err)
			}
		}
	}
	var sending sync.WaitGroup
	for _, customers := range [][]string{{"eve", "bob", ""}, {"", "bob", "eve"}, {"bob", "eve", ""}} {
		var rows []ledger.Row
		for i := range 24 {
			rows = append(rows, ledger.Row{ID: "m", Customer: customers[i%3], Finished: hour.Add(time.Duration(i) * 5 * time.Minute),
				Log: strings.Repeat("x", 100)})
		}
		sending.Go(host(rows...))
	}
	sending.Wait()
	checktest.Prints(t, "the runs, and those with a log", server.Query("SELECT customer, count(*), count(log) FROM h.runs GROUP BY 1 ORDER BY 1"),
		"bob|24|20\neve|24|20\n|24|24")

	links := &ledger.Links{Parent: &ledger.Link{ID: "p"}}
	host(ledger.Row{ID: "all", Customer: "eve", Finished: hour, Log: "l", Result: []byte("r"), Error: "e" + strings.Repeat("é", 200), Links: links,
		Message: &ledger.Message{Payload: []byte("p"), Size: 1, Whole: true, Headers: map[string][]string{"A": {"b"}},
			Withheld: []string{"Secret", strings.Repeat("n", 250), "Z"}}},
		ledger.Row{ID: "names", Customer: "ann", Finished: hour, Message: &ledger.Message{Whole: true, Withheld: []string{strings.Repeat("<", 200)}}},
		ledger.Row{ID: "bytes", Customer: "ann", Finished: hour, Result: []byte(strings.Repeat("a\xff", 200))})()
	got, err := storeAt(t, server.URL, day).Runs(t.Context(), ledger.Filter{ID: "all"})
	check(t, err)
	checktest.Prints(t, "a run without its texts", asJSON(t, got), asJSON(t, []ledger.Row{{ID: "all", Customer: "eve", Finished: hour,
		Error: "e" + strings.Repeat("é", 99) + "...", Links: links, Message: &ledger.Message{Size: 1, Withheld: []string{"A", "Secret", "2-more"}}}}))
	checktest.Prints(t, "the results that would be stored twice", server.Query("SELECT count(result) FROM h.runs WHERE id = 'bytes'"), 0)
	checktest.Prints(t, "a message whose headers are too large as JSON is whole", server.Query("SELECT payload_whole FROM h.runs WHERE id = 'names'"), "f")

	for _, e := range []pghistory.Erasure{{Customer: "eve", Covers: everyJob}, {Customer: "bob", Covers: func(string, string) bool { return false }},
		{Customer: "ann", Covers: everyJob, DryRun: true}} {
		e.Until = time.Now()
		_, err = storeAt(t, server.URL, day).Erase(t.Context(), e)
		check(t, err)
	}
	checktest.Prints(t, "the accounts after erasures", server.Query("SELECT DISTINCT customer FROM h.texts ORDER BY 1"), "ann\nbob")

	server.Exec("INSERT INTO h.texts SELECT now() - n * interval '1 day', n, 0, cut, cut FROM (VALUES (2.5, NULL), (2.6, now()), (3.5, now())) AS v (n, cut)")
	check(t, storeAt(t, server.URL, day).Tidy(t.Context()))
	checktest.Prints(t, "the old accounts that stay", server.Query("SELECT customer FROM h.texts WHERE customer LIKE '_._'"), "2.6")
}
