package history

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func goneFor(from, until, hosts string) []string {
	return []string{fmt.Sprintf("runs from 2000-01-01T%sZ to 2000-01-01T%sZ may be missing, because their host is gone: %s", from, until,
		hosts)}
}

func TestAnswerNamesTheHostsThatAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, shared, "ledger.payloads = '4KiB'")
		stops, killed, asking := s.host("stops").start(), s.host("killed").start(), s.host("asking").start()
		pass(11 * time.Second)
		stops.record(success("first"))
		asking.record(success("own"))
		pass(10 * time.Second)
		stops.record(success("last"))
		pass(2 * time.Second)
		search := ledger.Filter{Text: "x", Deep: true}
		checktest.Equal(t, "if all hosts answer, what is missing", asking.lacks(search, "stops", "killed"), nil)
		stops.stop()
		checktest.Equal(t, "after a stop, what is missing", asking.lacks(search, "killed"), goneFor("00:00:11", "00:00:22", "stops"))
		checktest.Equal(t, "what a later time lacks", asking.lacks(ledger.Filter{Since: time.Now()}, "killed"), nil)
		checktest.Equal(t, "what a finished message lacks", asking.lacks(ledger.Filter{ID: "own"}), nil)

		killed.kill()
		checktest.Equal(t, "after a kill, what is missing", asking.lacks(search), goneFor("00:00:00", "00:00:24", "killed, stops"))
		pass(time.Hour)
		want := goneFor("00:00:00", "00:00:33", "killed, stops")
		checktest.Equal(t, "an hour later, what is missing", checktest.Must(asking.Runs(t.Context(), ledger.Filter{}))(t).Missing, want)
		checktest.Equal(t, "what the charts lack",
			checktest.Must(asking.Periods(t.Context(), ledger.HistoryFilter{Step: ledger.Minute}))(t).Missing, want)
		later := ledger.HistoryFilter{Step: ledger.Minute, Since: second(60)}
		checktest.Equal(t, "what later charts lack", checktest.Must(asking.Periods(t.Context(), later))(t).Missing, nil)
	})
}

func TestChartsLackNothingBeforeTheirOldestPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, shared, "")
		a := s.host("a").start()
		a.record(success("m"))
		a.stop()
		check(t, a.ledger.Close(t.Context()))
		pass(ledger.KeptFor(ledger.Minute) + time.Second)
		b := s.host("b")
		for step, want := range map[time.Duration][]string{ledger.Minute: nil, ledger.Hour: goneFor("00:00:00", "00:00:01", "a")} {
			checktest.Equal(t, fmt.Sprint("what the charts by ", step, " lack"),
				checktest.Must(b.Periods(t.Context(), ledger.HistoryFilter{Step: step}))(t).Missing, want)
		}
	})
}

func TestAnswerSaysWhatTheConfigurationLeavesOut(t *testing.T) {
	const unasked = "other hosts cannot be asked without a broker under [store], so their runs are missing"
	const noPayloads = `runs keep no payloads; for that, set payloads = "4KiB" under [ledger]`
	for _, c := range []struct {
		driver string
		f      ledger.Filter
		want   []string
	}{
		{bare, ledger.Filter{}, nil},
		{bare, ledger.Filter{Job: "other"}, []string{unasked}},
		{alone, ledger.Filter{Job: "other"}, nil},
		{alone, ledger.Filter{Text: "x"}, nil},
		{alone, ledger.Filter{Deep: true}, nil},
		{alone, ledger.Filter{Text: "x", Deep: true}, []string{noPayloads}},
	} {
		a := newSite(t, c.driver, "").host("a")
		a.record(success("m"))
		checktest.Equal(t, fmt.Sprintf("what %+v lacks at a broker of the kind %s", c.f, c.driver), a.lacks(c.f), c.want)
	}
}

func TestCommandNamesTheHostOfItsLedger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, shared, "")
		a := s.host("a")
		check(t, a.ledger.NoteGap(t.Context(), ledger.Gap{Kind: ledger.Unmarked, From: second(-2), Until: second(-1)}))
		const older = "an older guesthand has run messages from 1999-12-31T23:59:58Z to 2000-01-01T00:00:00Z, " +
			"and has not kept their trees: "
		command := s.command(a.ledger)
		checktest.Equal(t, "the note of the host", a.Unmarked(t.Context(), second(-2)), []string{older + "a"})
		checktest.Equal(t, "the note without a roster", command.Unmarked(t.Context(), second(-2)), []string{older + "this host"})
		a.start().stop()
		for at, want := range map[time.Time][]string{second(-2).Add(-1): nil, second(-1): {older + "a"}, second(-1).Add(1): nil} {
			checktest.Equal(t, fmt.Sprint("the note for a run at ", at), command.Unmarked(t.Context(), at), want)
		}
	})
}

func TestWhenAnAnswerMayLackRuns(t *testing.T) {
	run := func(attempt int, settlement string, links *ledger.Links) ledger.Row {
		return ledger.Row{Attempt: attempt, Settlement: settlement, Links: links, Finished: second(time.Duration(attempt))}
	}
	first, retried, last := run(1, ledger.Acked, nil), run(1, ledger.Retried, nil), run(2, ledger.Acked, nil)
	id, tree, sinceFirst := ledger.Filter{ID: "m"}, ledger.Filter{Tree: "oak", Limit: 10}, question{since: second(1)}
	for name, c := range map[string]struct {
		f          ledger.Filter
		rows       []ledger.Row
		want       question
		incomplete bool
	}{
		"no runs": {ledger.Filter{Since: second(1), Before: second(2)}, nil,
			question{since: second(1), before: second(2), empty: true, dated: true}, true},
		"a list":      {ledger.Filter{}, []ledger.Row{last, first}, question{}, true},
		"a full list": {ledger.Filter{Limit: 2}, []ledger.Row{last, first}, sinceFirst, true},

		"all runs of a message":  {id, []ledger.Row{last, retried}, sinceFirst, false},
		"an unfinished message":  {id, []ledger.Row{retried}, sinceFirst, true},
		"without the first run":  {id, []ledger.Row{last}, question{}, true},
		"a tree with its root":   {tree, []ledger.Row{first}, question{since: second(1), tree: true}, true},
		"a root with links":      {tree, []ledger.Row{run(1, "", &ledger.Links{})}, question{since: second(1), tree: true}, true},
		"a tree of follow-ups":   {tree, []ledger.Row{run(1, "", &ledger.Links{Parent: &ledger.Link{}})}, question{tree: true}, true},
		"the member of a cohort": {tree, []ledger.Row{run(1, "", &ledger.Links{Cohort: "c"})}, question{tree: true}, true},
	} {
		got, incomplete := questionOf(c.f, c.rows)
		checktest.Equal(t, "the question for "+name, []any{got, incomplete}, []any{c.want, c.incomplete})
	}
}

func TestWhichGapsConcernAQuestion(t *testing.T) {
	for name, c := range map[string]struct {
		q    question
		kind ledger.GapKind
		want bool
	}{
		"a kind of a newer host":     {question{}, "newer", false},
		"until the period begins":    {question{since: second(20)}, gone, true},
		"before the period":          {question{since: second(21)}, gone, false},
		"from the period's end":      {question{before: second(10)}, gone, false},
		"just in the period":         {question{before: second(11)}, gone, true},
		"dropped runs, for counts":   {question{counts: true}, ledger.Dropped, true},
		"a killed host, for counts":  {question{counts: true}, ledger.Killed, false},
		"old runs, for a named time": {question{dated: true}, expired, true},
	} {
		s := survey{question: c.q, oldest: second(20)}
		checktest.Equal(t, "the gap concerns the question: "+name,
			s.concerns(ledger.Gap{Kind: c.kind, From: second(10), Until: second(20)}), c.want)
	}
	s := survey{oldest: second(21)}
	checktest.Equal(t, "a gap that is too old to keep concerns a question", s.concerns(ledger.Gap{Kind: gone, Until: second(20)}), false)
}

func TestSentencesCoverAllGapsOfAKind(t *testing.T) {
	s := survey{found: map[ledger.GapKind]*finding{}}
	for i, host := range []string{"e", "a", "a", "d", "c", "b"} {
		at := time.Duration(10 + (i+3)%6) // neither the first nor the last gap is at an end
		s.note(host, ledger.Gap{Kind: gone, From: second(at), Until: second(at + 10)})
	}
	checktest.Equal(t, "the sentence for five hosts", s.sentences(), goneFor("00:00:10", "00:00:26", "a, b, c, d, e"))
	s.note("f", ledger.Gap{Kind: gone, From: second(12), Until: second(12)})
	checktest.Equal(t, "the sentence for six hosts", s.sentences(), goneFor("00:00:10", "00:00:26", "a, b, c, d, e and 1 more"))

	s = survey{question: question{empty: true}, oldest: second(20), found: map[ledger.GapKind]*finding{},
		inStore: map[string]pghistory.Ledger{"l": {Handed: second(22)}}}
	s.add(&entry{About: ledger.About{ID: "new", First: second(20), Last: second(30)}}, true)
	s.add(&entry{Stopped: true}, true)
	checktest.Equal(t, "the sentences for ledgers without old runs", s.sentences(), nil)
	s.add(&entry{About: ledger.About{ID: "l", First: second(19), Deleted: second(25)}, Host: "a"}, true)
	checktest.Equal(t, "the sentences for old and deleted runs", s.sentences(), []string{
		"runs that ended before 2000-01-01T00:00:21Z may have been deleted for their age",
		"runs from 2000-01-01T00:00:22Z to 2000-01-01T00:00:26Z are missing, " +
			"because a ledger has deleted them before the history had them: a"})
}

func TestStoredRunIsAddedUnlessAHostHasIt(t *testing.T) {
	own := ledger.Row{Worker: "a", ID: "m\x00", Queue: "q", Attempt: 1, Finished: second(1)}
	stored := []ledger.Row{own, own, own, own, own, own}
	stored[0].ID, stored[1].ID, stored[2].Worker, stored[3].Queue = pghistory.Text(own.ID), "other", "b", "other"
	stored[4].Attempt, stored[5].Finished = 2, second(1).Add(1)
	want := append([]ledger.Row(nil), stored[1:]...)
	checktest.Equal(t, "the runs", onlyStored([]ledger.Row{own}, stored), want)
}

func TestListsLeaveOutLargeResults(t *testing.T) {
	a, large := newSite(t, alone, "").host("a"), success("m")
	large.Result, large.Alias = make([]byte, 64<<10), "task"
	a.record(large)
	for id, want := range map[string]int{"": 0, "m": len(large.Result), "task": len(large.Result)} {
		rows := checktest.Must(a.Runs(t.Context(), ledger.Filter{ID: id}))(t).Items
		if len(rows) != 1 || len(rows[0].Result) != want {
			t.Errorf("the filter for the id %q has %d runs, want one with a result of %d bytes", id, len(rows), want)
		}
	}
	failure := errors.New("no ledger")
	_, err := a.Join(t.Context(), ledger.Filter{},
		func() (none ask.Gathered[ledger.Row], _ []string, _ error) { return none, nil, failure })
	checktest.Equal(t, "the error of the hosts", err, failure)
}
