package history

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestAnswersSayThatRunsHaveLostTheirTexts(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t).migrated()
	s.config.Plans = map[string]config.Plan{"small": {Customer: config.CustomerLimits{History: new(int64(10))}}}
	s.owners = func(job string) ownership.Owner {
		return map[string]ownership.Owner{"eves": {ID: "1", Plan: "small", Customer: "eve"}, "bobs": {ID: "2", Plan: "gone", Customer: "bob"}}[job]
	}
	at := time.Now().UTC().Truncate(time.Hour).Add(-time.Hour)
	a := s.host("a")
	for i, r := range []ledger.Row{{ID: "kept", Job: "eves", Customer: "eve", Log: "0123456789"}, {ID: "cut", Job: "eves", Customer: "eve", Log: "x"},
		{ID: "ours", Job: "ours", Customer: "eve", Log: "of the operator's job"}, {ID: "bobs", Job: "bobs", Customer: "bob", Log: "within the default"},
		{ID: "quiet", Job: "bobs", Customer: "bob"}} {
		r.Queue, r.Attempt, r.Outcome, r.Settlement, r.Tree = "q", 1, "success", ledger.Acked, "oak"
		r.Finished = at.Add(time.Duration(i) * time.Minute)
		a.record(r)
	}
	check(t, a.sender.send(t.Context(), a.ledger))
	checktest.Equal(t, "the runs with a log", s.server.Query("SELECT string_agg(id, ' ' ORDER BY id) FROM h.runs WHERE log IS NOT NULL"), "bobs kept ours")

	said := fmt.Sprintf("some runs from %s to %s have no payloads, logs and results", at.Add(time.Minute).Format(time.RFC3339),
		at.Add(time.Minute+time.Second).Format(time.RFC3339))
	command := s.command(nil)
	for f, want := range map[ledger.Filter]bool{
		{ID: "cut"}: true, {}: true, {Logged: true}: true, {Text: "x", Deep: true}: true, {Text: "x", Deep: true, Customer: "eve"}: true,
		{ID: "kept"}: false, {ID: "quiet"}: false, {Limit: 2}: false, {Text: "x", Deep: true, Customer: "bob"}: false, {Tree: "oak", Limit: 9}: false,
		{ID: "cut", Logged: true}: true, {ID: "kept", Logged: true}: false,
		{Logged: true, Since: at.Add(2 * time.Minute)}: false, {Logged: true, Before: at.Add(time.Second)}: false,
	} {
		checktest.Equal(t, fmt.Sprintf("%+v speaks of lost texts", f), strings.Contains(fmt.Sprint(command.lacks(f)), said), want)
	}
	for job, want := range map[string]int{"eves": 1, "bobs": 0, "ours": 0} {
		checktest.Equal(t, "the notes on the logs of "+job, len(a.lacks(ledger.Filter{Job: job, Logged: true})), want)
	}
	checktest.Equal(t, "what the host lacks that has the run", a.lacks(ledger.Filter{ID: "cut"}), nil)
}

func TestFullHistoryShowsAsOtherStoresDo(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t).migrated()
	s.config = checktest.Must(parse(t, bare, fmt.Sprintf("history = { url = %q, schema = 'h', max = '1MiB' }", s.server.URL)))(t)
	s.stores = feature.NewBoard(stores)
	a := s.host("a")
	a.record(success("m"))
	check(t, a.sender.send(t.Context(), a.ledger))
	checktest.Equal(t, "the problems of a history with room", s.stores.Problems(), nil)
	s.server.Exec("SELECT h.add_day((now() AT TIME ZONE 'UTC')::date - n) FROM generate_series(1, 20) AS n")
	check(t, a.store.Tidy(t.Context()))
	const full = "the store of history is full, and drops entries before their time; raise max or lower keep under [history]"
	if found := s.stores.Problems(); len(found) != 1 || found[0].Text != full {
		t.Errorf("the problems are %+v", found)
	}
	oldest := pghistory.DroppedUntil(checktest.Must(a.store.Ledgers(t.Context()))(t))
	checktest.Equal(t, "what an answer about all days lacks", a.lacks(ledger.Filter{Job: "other"}),
		[]string{"runs that ended before " + oldest.Format(time.RFC3339) + " may be missing, because the history has reached its max"})
	checktest.Equal(t, "what an answer about the kept days lacks", a.lacks(ledger.Filter{Job: "other", Since: oldest}), nil)
}

func TestNotesOnCountedRunsAreFew(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t).migrated()
	s.config.Plans = map[string]config.Plan{"free": {}}
	s.server.Exec("INSERT INTO h.counted SELECT 'c' || n, now(), 'q', job, 'a', n, now(), now() FROM generate_series(1, 7) AS n, unnest('{a,b}'::text[]) AS job")
	a := s.host("a")
	notes := func(f ledger.Filter) (all []string) {
		for _, note := range a.lacks(f) {
			what, _, _ := strings.Cut(strings.TrimPrefix(note, "the history has only counted "), " from ")
			all = append(all, what)
		}
		return all
	}
	checktest.Equal(t, "the notes", notes(ledger.Filter{}), []string{`14 runs of the customer "c7"`, `12 runs of the customer "c6"`,
		`10 runs of the customer "c5"`, `8 runs of the customer "c4"`, `6 runs of the customer "c3"`, "6 runs of 2 more customers"})
	second := success("m")
	second.Attempt, second.Customer, second.Tree = 2, "c1", "oak"
	second.Finished = second.Finished.Add(-time.Minute)
	a.record(second)
	for _, f := range []ledger.Filter{{ID: "m"}, {Tree: "oak"}} {
		checktest.Equal(t, fmt.Sprintf("the notes for %+v", f), notes(f), []string{`2 runs of the customer "c1"`})
	}
}
