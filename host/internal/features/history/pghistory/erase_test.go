package pghistory_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func failsWith(t *testing.T, what string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: the error is %v, want %q", what, err, want)
	}
}

func TestEraseDeletesOnlyTheChosenRuns(t *testing.T) {
	t.Parallel()
	server, until := pgtest.Shared(t), time.Now().Truncate(time.Second)
	run := func(id, customer, queue, job, worker string, finished time.Time) ledger.Row {
		return ledger.Row{ID: id, Customer: customer, Queue: queue, Job: job, Worker: worker, Outcome: "success", Finished: finished}
	}
	s := migrated(t, server.URL)
	check(t, send(t.Context(), s, ledgerWith(t, []ledger.Row{
		run("a", "eve", "q", "j", "a", until), run("a-old", "eve", "q", "j", "a", until.Add(-2*day)), run("b", "eve", "q", "j", "b", until),
		run("job", "eve", "q", "other", "a", until), run("late", "eve", "q", "j", "a", until.Add(time.Millisecond)),
		run("nobody", "", "q", "j", "a", until), run("other", "acme", "q", "j", "a", until), run("queue", "eve", "other", "j", "a",
			until)})))
	all, one := func(string, string) bool { return true }, func(queue, job string) bool { return queue == "q" && job == "j" }
	for i, c := range []struct {
		e    pghistory.Erasure
		n    int
		left string
	}{
		{pghistory.Erasure{Customer: "eve", Covers: all, DryRun: true}, 5, "a a-old b job late nobody other queue"},
		{pghistory.Erasure{Covers: all}, 0, "a a-old b job late nobody other queue"},
		{pghistory.Erasure{Customer: "eve", Covers: one, Workers: []string{"a"}}, 2, "b job late nobody other queue"},
		{pghistory.Erasure{Customer: "eve", Covers: all}, 3, "late nobody other"},
	} {
		c.e.Until = until
		n, err := s.Erase(t.Context(), c.e)
		check(t, err)
		checktest.Prints(t, fmt.Sprint("the runs of erasure ", i), n, c.n)
		checktest.Prints(t, "the runs after it", server.Query("SELECT string_agg(id, ' ' ORDER BY id) FROM h.runs"), c.left)
	}
	checktest.Prints(t, "the successes in the charts",
		server.Query("SELECT sum((outcomes ->> 'success')::int) FROM h.periods WHERE step = 3600 AND job = ''"), 8)

	server.Exec("INSERT INTO h.stored_runs SELECT r.* FROM h.stored_runs AS r, generate_series(1, 10000) WHERE id = 'other'")
	_, err := s.Erase(t.Context(), pghistory.Erasure{Customer: "acme", Until: until, Covers: all})
	check(t, err)
	checktest.Prints(t, "the runs after an erasure in two steps", server.Query("SELECT count(*) FROM h.runs"), 2)
}
