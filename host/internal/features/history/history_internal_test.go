package history

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Run(loopbacktest.Confine(m))) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is a ledger's file and a database.
type rig struct {
	*testing.T
	server *pgtest.Server
	store  *pghistory.Store
	path   string
}

func newRig(t *testing.T) rig {
	server := pgtest.Shared(t)
	r := rig{t, server, pghistory.New(pghistory.Options{URL: server.URL, Schema: "h", Keep: day}), filepath.Join(t.TempDir(), "ledger.db")}
	t.Cleanup(r.store.Close)
	_, err := r.store.Migrate(t.Context())
	check(t, err)
	return r
}

// start is the start of a host.
func (r rig) start(keep time.Duration) (*ledger.Ledger, *sender) {
	l, err := ledger.Open(r.Context(), ledger.Options{Path: r.path, Keep: keep})
	check(r.T, err)
	r.Cleanup(func() { check(r.T, l.Close(context.Background())) })
	return l, newSender(r.store, slog.New(slog.DiscardHandler))
}

func (r rig) record(l *ledger.Ledger, id string, finished time.Time) {
	l.Record(ledger.Row{ID: id, Queue: "q", Job: "j", Outcome: "success", Finished: finished})
	check(r.T, l.Flush(r.Context()))
}

func (r rig) has(want string) {
	r.Helper()
	if got := r.server.Query("SELECT string_agg(id, ' ' ORDER BY id) FROM h.runs"); got != want {
		r.Errorf("the history has %q, want %q", got, want)
	}
}

func TestSendsAgainAfterARestore(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	l, s := r.start(0)
	r.record(l, "a", time.Now())
	check(t, s.send(t.Context(), l))
	r.server.Exec("CREATE TABLE segments AS TABLE h.segments; CREATE TABLE ledgers AS TABLE h.ledgers")
	r.record(l, "b", time.Now())
	check(t, l.Close(t.Context()))
	l, s = r.start(0)
	r.record(l, "c", time.Now())
	check(t, s.send(t.Context(), l))
	r.has("a b c")
	r.server.Exec(`DELETE FROM h.stored_runs WHERE id <> 'a'; TRUNCATE h.segments, h.ledgers;
		INSERT INTO h.segments TABLE segments; INSERT INTO h.ledgers TABLE ledgers`)
	r.record(l, "d", time.Now())
	check(t, s.send(t.Context(), l))
	r.has("a b c d")
}

func TestNotesWhatTheLedgerHasDeletedTooEarly(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	l, s := r.start(time.Minute)
	lost := time.Now().Add(-time.Hour)
	r.record(l, "lost", lost)
	check(t, l.Close(t.Context()))
	l, _ = r.start(time.Minute)
	hosttest.Eventually(t, time.Minute, "the run to expire", func() bool {
		about, err := l.Describe(t.Context())
		return err == nil && !about.Deleted.IsZero()
	})
	r.record(l, "kept", time.Now())
	check(t, s.send(t.Context(), l))
	r.has("kept")
	about, err := l.Describe(t.Context())
	if err != nil || len(about.Gaps) != 1 || about.Gaps[0].Kind != ledger.Unexported || !about.Gaps[0].Until.Equal(lost) {
		t.Errorf("the gaps are %v, %v", about.Gaps, err)
	}
}

func TestWhatIsMissing(t *testing.T) {
	t.Parallel()
	now := time.Now()
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	stopped := entry{About: ledger.About{ID: "l", First: ago(5), Last: ago(3)}, Host: "a", Stopped: true}
	with := func(change func(*entry)) entry {
		e := stopped
		change(&e)
		return e
	}
	cut := with(func(e *entry) { e.Gaps = []ledger.Gap{{Kind: ledger.Cut, From: ago(4), Until: ago(4)}} })
	older := with(func(e *entry) { e.Gaps = []ledger.Gap{{Kind: ledger.Unmarked, From: ago(5), Until: ago(4)}} })
	aged := with(func(e *entry) { e.Deleted = ago(4) })
	filled := with(func(e *entry) { e.Deleted, e.Full = ago(4), true })
	handed := func(at time.Time) map[string]pghistory.Ledger { return map[string]pghistory.Ledger{"l": {Handed: at}} }
	for name, c := range map[string]struct {
		e     entry
		lives bool
		s     survey
		want  string
	}{
		"gone":                 {e: stopped, want: "their host is gone: a"},
		"gone before":          {e: stopped, s: survey{question: question{since: ago(2)}}},
		"came later":           {e: stopped, s: survey{question: question{before: ago(6)}}},
		"gone without a run":   {e: entry{Stopped: true, Noted: ago(1)}},
		"killed":               {e: entry{Host: "a", Noted: ago(1)}, want: "their host is gone"},
		"handed over":          {e: stopped, s: survey{inStore: handed(ago(3))}},
		"handed over in part":  {e: stopped, s: survey{inStore: handed(ago(4))}, want: "runs from " + ago(4).UTC().Format(time.RFC3339)},
		"lives":                {e: stopped, lives: true},
		"full":                 {e: filled, lives: true, want: "a full ledger"},
		"full, for counts":     {e: filled, lives: true, s: survey{question: question{counts: true}}},
		"full, with a history": {e: filled, lives: true, s: survey{inStore: handed(ago(3))}},
		"full and behind":      {e: filled, lives: true, s: survey{inStore: handed(ago(5))}, want: "before the history had them"},
		"aged":                 {e: aged, lives: true},
		"aged, and no result":  {e: aged, lives: true, s: survey{question: question{empty: true}}, want: "for their age"},
		"older":                {e: older, lives: true},
		"older, for one run":   {e: older, s: survey{question: question{onlyUnmarked: true}}, want: "an older guesthand"},
		"older, in a tree":     {e: older, lives: true, s: survey{question: question{tree: true}}, want: "an older guesthand"},
		"cut":                  {e: cut, lives: true},
		"cut, in a search":     {e: cut, lives: true, s: survey{question: question{searches: true}}, want: "were cut"},
	} {
		c.s.oldest, c.s.found = ago(24), map[ledger.GapKind]*finding{}
		c.s.add(&c.e, c.lives)
		if got := strings.Join(c.s.sentences(), "|"); (got == "") != (c.want == "") || !strings.Contains(got, c.want) || strings.ContainsAny(got, "%|") {
			t.Errorf("%s: the notes are %q, want %q", name, got, c.want)
		}
	}
}

func TestFullRosterStillCoversItsOldestHost(t *testing.T) {
	t.Parallel()
	began := time.Now().Add(-day).UTC()
	var all []entry
	for i := range 2000 {
		at := began.Add(time.Duration(i) * time.Second)
		all = append(all, entry{About: ledger.About{ID: fmt.Sprint(i), First: at, Last: at}, Noted: at, Stopped: true, HandedOver: i == 0})
	}
	text, err := withEntry(all, entry{About: ledger.About{ID: "new"}}, began)
	check(t, err)
	var v rosterValue
	check(t, json.Unmarshal(text, &v))
	sum, next := v.Ledgers[0], v.Ledgers[1]
	if len(text) > maxRoster || !sum.First.Equal(began.Add(time.Second)) || next.First.Sub(sum.Last) != time.Second ||
		!slices.ContainsFunc(v.Ledgers, func(e entry) bool { return e.ID == "new" }) {
		t.Errorf("the roster has %d bytes, and begins with %+v and %+v", len(text), sum, next)
	}
}
