package history

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const patience = 30 * time.Second

func TestRunsOutliveTheirHost(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t).migrated()
	a, b := s.host("a").start(), s.host("b").start()
	a.record(success("1"))
	b.record(success("2"))
	hosttest.Eventually(t, patience, "the runs of both hosts", func() bool { return s.stored() == "1 2" })
	a.ledger.Record(success("3"))
	a.stop()
	checktest.Equal(t, "the history after the stop", s.stored(), "1 2 3")
	checktest.Equal(t, "who has handed all over",
		s.server.Query("SELECT entry::json ->> 'host' FROM h.ledgers WHERE entry LIKE '%handed_over%'"), "a")
	ids, missing := b.answer(ledger.Filter{})
	checktest.Equal(t, "the runs and what is missing", [][]string{ids, missing}, [][]string{{"3", "2", "1"}, nil})
	ids, _ = s.command(nil).answer(ledger.Filter{Limit: 2})
	checktest.Equal(t, "the newest runs for a command", ids, []string{"3", "2"})
	checktest.Equal(t, "what an empty answer lacks", b.lacks(ledger.Filter{Job: "other"}), nil)
	periods := checktest.Must(b.Periods(t.Context(), ledger.HistoryFilter{Step: ledger.Hour, Since: time.Now().Add(-day)}))(t).Items
	if len(periods) != 1 || periods[0].Outcomes["success"] != 3 {
		t.Errorf("the charts have %+v, want three successes", periods)
	}
	checktest.Equal(t, "the problems", b.part.Problems(nil), nil)
}

func TestHostHandsNothingOverBeforeItsErasures(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t).migrated()
	a, erased := s.host("a"), make(chan struct{})
	a.HoldUntil(erased)
	a.record(success("m"))
	a.start()
	hosttest.Eventually(t, patience, "the host's entry", func() bool { return s.server.Query("SELECT count(*) FROM h.ledgers") == "1" })
	checktest.Equal(t, "the history before the erasures", s.stored(), "")
	close(erased)
	hosttest.Eventually(t, patience, "the run", func() bool { return s.stored() == "m" })
}

func TestWaitForErasuresEndsWithTheHost(t *testing.T) {
	h := &History{}
	checktest.Equal(t, "a host without erasures may hand over", h.awaitErasures(t.Context()), true)
	h.HoldUntil(make(chan struct{}))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	checktest.Equal(t, "a host that stops before its erasures may hand over", h.awaitErasures(ended), false)
}

func TestEraseWaitsForRunsOnTheirWay(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t)
	a, eves := s.host("a"), success("eve")
	e := pghistory.Erasure{Customer: "eve", Until: time.Now().Add(time.Hour), Covers: func(string, string) bool { return true }}
	checktest.Equal(t, "the erased runs without a database", checktest.Must(newSite(t, alone, "").host("a").Erase(t.Context(), e))(t), 0)
	if _, err := a.Erase(t.Context(), e); err == nil || !strings.HasPrefix(err.Error(), "the history: the schema h lacks its tables") {
		t.Errorf("Erase() without tables = %v, want an error that names the history", err)
	}
	s.migrated()
	eves.Customer = "eve"
	a.record(eves, success("other"))
	check(t, a.sender.send(t.Context(), a.ledger))

	a.sender.adding.Lock()
	erased := make(chan error, 1)
	go func() {
		_, err := a.Erase(t.Context(), e)
		erased <- err
	}()
	count := e
	count.DryRun = true
	for range 5 { // each count takes as long as an erasure that does not wait
		checktest.Equal(t, "the runs while others are on their way", checktest.Must(a.Erase(t.Context(), count))(t), 1)
	}
	a.sender.adding.Unlock()
	check(t, <-erased)
	checktest.Equal(t, "the history", s.stored(), "other")
	checktest.Equal(t, "the erased runs of a command", checktest.Must(s.command(nil).Erase(t.Context(), e))(t), 0)
}

func TestHostCatchesUpWhenTheDatabaseWorksAgain(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t)
	a, command := s.host("a"), s.command(nil)
	a.record(success("m"))
	const unread = "the history cannot be read now, so this has only what the hosts' own ledgers have"
	ids, missing := a.answer(ledger.Filter{})
	checktest.Equal(t, "the runs and what is missing", [][]string{ids, missing}, [][]string{{"m"}, {unread}})
	a.log.Expect(t, `level=DEBUG msg="cannot read the history"`)
	checktest.Equal(t, "what the charts lack", checktest.Must(a.Periods(t.Context(), ledger.HistoryFilter{Step: ledger.Hour}))(t).Missing,
		missing)
	checktest.Equal(t, "what a command lacks", command.Unmarked(t.Context(), time.Now()), missing)
	command.log.Expect(t, `level=WARN msg="cannot read the history"`)
	if got := a.storeFailed(pghistory.ErrSlow); !strings.HasPrefix(got, "the history was not searched to its end") {
		t.Errorf("the note about a slow search is %q", got)
	}

	brief, cancel := context.WithTimeout(t.Context(), sendEvery)
	defer cancel()
	checktest.Equal(t, "a hand-over succeeds", a.sender.handOver(brief, a.ledger), false)
	a.log.Expect(t, `the next host with this ledger will send them" error=`)
	a.start()
	hosttest.Eventually(t, patience, "the problem", func() bool {
		found := a.part.Problems(nil)
		return len(found) == 1 && strings.Contains(found[0].Text,
			"the history takes no runs, so they wait in the ledger: the schema h lacks")
	})
	s.migrated()
	hosttest.Eventually(t, patience, "the end of the problem", func() bool { return a.part.Problems(nil) == nil })
	checktest.Equal(t, "the history", s.stored(), "m")
}

func TestSenderSaysHowFarItIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newSite(t, alone, "history.url = 'postgres://127.0.0.1:1/never-asked'").host("a")
		s, registry := a.sender, prometheus.NewRegistry()
		check(t, registry.Register(a.part.Metrics))
		shows := func(lag float64, text string, since time.Time) {
			t.Helper()
			var want []problems.Problem
			if text != "" {
				want = append(want, problems.New("history", "", "", text, since))
			}
			checktest.Equal(t, "the problems", a.part.Problems(nil), want)
			checktest.Equal(t, "the lag", checktest.Must(registry.Gather())(t)[0].GetMetric()[0].GetGauge().GetValue(), lag)
		}
		began := time.Now()
		pass(time.Minute)
		shows(60, "", began)
		pass(time.Second)
		shows(61, "the history is more than a minute behind, so runs wait in the ledger", began)
		for _, logs := range []string{"the history takes no runs", ""} {
			s.note(time.Now(), errors.New("away"))
			a.log.Expect(t, logs)
		}
		shows(61, "the history takes no runs, so they wait in the ledger: away", began)
		for _, logs := range []string{"the history has caught up", ""} {
			s.note(time.Now().Add(-time.Second), nil)
			a.log.Expect(t, logs)
		}
		s.noteTidy(errors.New("too slow"))
		shows(1, "", began)
		since := time.Now()
		pass(maxUntidy + time.Second)
		s.noteTidy(errors.New("too slow"))
		shows(32, "the history cannot delete its old runs: too slow", since)
		s.note(time.Now(), errors.New("away"))
		shows(32, "the history takes no runs, so they wait in the ledger: away", since.Add(-time.Second))
		s.note(time.Now(), nil)
		shows(0, "", began)
		s.noteTidy(nil)
		s.noteTidy(&pgconn.PgError{Code: "42501"})
		shows(0, "the history cannot delete its old runs: "+s.untidy.Error(), time.Now())
	})
}

func TestIdleHostOnlyTellsThatItLives(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	l, s := r.start(0)
	r.record(l, "a", time.Now())
	check(t, s.send(t.Context(), l))
	began := time.Now()
	for _, c := range []struct {
		toldAgo time.Duration
		want    string
	}{{-time.Hour, "f|f"}, {idleEvery, "t|f"}} {
		r.server.Exec("UPDATE h.ledgers SET seen = '2000-01-01'; UPDATE h.segments SET seen = '2000-01-01'")
		s.told = time.Now().Add(-c.toldAgo)
		check(t, s.send(t.Context(), l))
		checktest.Equal(t, fmt.Sprint("the ledger and its segment are written ", c.toldAgo, " after the last time"),
			r.server.Query("SELECT ledgers.seen > '2001-01-01', segments.seen > '2001-01-01' FROM h.ledgers, h.segments"), c.want)
	}
	checktest.Equal(t, "the host remembers that it has told the database", s.told.After(began), true)

	r.server.Exec("UPDATE h.format SET version = 2")
	checktest.Equal(t, "a host without new runs stops without the database", s.handOver(t.Context(), l), true)
	s.told = time.Time{}
	if err := s.send(t.Context(), l); err == nil {
		t.Error("send() to a newer database = nil, want an error")
	}
}

func TestHostDeletesOldRuns(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t).migrated()
	a, old := s.host("a"), success("old")
	old.Finished = old.Finished.Add(-3 * day)
	a.record(old, success("new"))
	check(t, a.sender.send(t.Context(), a.ledger))
	checktest.Equal(t, "the history", s.stored(), "new old")
	short := newSite(t, bare, fmt.Sprintf("history = { url = %q, schema = 'h', keep = '1d' }", s.server.URL))
	b := short.host("b").start()
	checktest.Equal(t, "how long runs should be found", b.roster.keep(), day)
	hosttest.Eventually(t, patience, "the old run to be deleted", func() bool { return s.stored() == "new" })
	b.stop()

	s.server.Exec("DROP FUNCTION h.drop_days; SELECT h.add_day(current_date - 9)")
	c := short.host("c").start()
	hosttest.Eventually(t, patience, "the problem",
		func() bool { return strings.Contains(fmt.Sprint(c.part.Problems(nil)), "cannot delete") })
}

func TestSettings(t *testing.T) {
	const url = "history.url = 'postgres://past@127.0.0.1/app'\n"
	for text, want := range map[string]pghistory.Options{
		url: {URL: "postgres://past@127.0.0.1/app", Schema: "guesthand_history", Keep: 30 * day},
		url + "history.keep = '400d'\nhistory.schema = 'h'": {URL: "postgres://past@127.0.0.1/app", Schema: "h", Keep: maxKeep},
		url + "history.max = '2GiB'":                        {URL: "postgres://past@127.0.0.1/app", Schema: "guesthand_history", Keep: 30 * day, Max: 2 << 30},
	} {
		got, set := OptionsOf(checktest.Must(parse(t, alone, text))(t))
		checktest.Equal(t, "the options of "+text, []any{got, set}, []any{want, true})
	}
	for text, want := range map[string]string{
		"history.keep = '7d'":            "has no url",
		"history.url = 'mysql://db/app'": "is not a URL",
		url + "history.keep = '2h'":      "1d",
		url + "history.keep = '401d'":    "history.keep: is too long; write at most 400d",
		url + "history.max = 20":         "from 1MiB",
		url + "history.schema = 'a;b'":   "is not a schema name",
		url + "ledger.driver = 'none'":   "needs the ledger",
	} {
		if _, err := parse(t, alone, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the configuration %q has the error %v, want %q", text, err, want)
		}
	}
}

func TestHandlersMustNotReachTheHistory(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	past, app := "past"+strings.ToLower(rand.Text()), "app"+strings.ToLower(rand.Text()) // all databases of a server share its roles
	server.Exec(fmt.Sprintf("CREATE ROLE %s LOGIN; CREATE ROLE %s LOGIN; CREATE SCHEMA guesthand_history AUTHORIZATION %[1]s", past, app))
	own := server.As(past, "x")
	s := newSite(t, alone, fmt.Sprintf("history.url = %q", own)).migrated()
	store := s.command(nil).store
	const same, reads = "it has the role of [databases.main]", "the role of [databases.main] can read it"
	for _, c := range []struct {
		url          string
		store        *pghistory.Store
		err, warning string
	}{
		{own, nil, same, ""},
		{server.URL, nil, "", ""},
		{strings.Replace(own, "127.0.0.1", "localhost", 1), store, same, ""},
		{server.As(app, "x"), store, "", ""},
		{server.URL, store, "", reads},
		{server.As("nobody", "x"), store, "", "its role was not compared with that of [databases.main]"},
	} {
		s.config.Resources = []config.Resource{{Table: "databases", Name: "main", Settings: drivers.Settings{"url": c.url}}}
		errs, warnings := CheckRoles(t.Context(), s.config, c.store)
		for want, got := range map[*string][]string{&c.err: errs, &c.warning: warnings} {
			if len(got) != min(1, len(*want)) || (len(got) == 1 && !strings.HasPrefix(got[0], *want)) {
				t.Errorf("for handlers at %s, CheckRoles() says %q, want %q", c.url, got, *want)
			}
		}
	}
}
