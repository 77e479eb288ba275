package ledger_test

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func openedWith(t *testing.T, o ledger.Options) *ledger.Ledger {
	t.Helper()
	l, err := ledger.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func recorded(t *testing.T, l *ledger.Ledger, rows []ledger.Row) {
	t.Helper()
	for _, r := range rows {
		l.Record(r)
	}
	flush(t, l)
}

// taker is another store, with its position in each segment.
type taker struct {
	at      map[string]ledger.Position
	ids     []string
	skipped bool
}

func (k *taker) take(t *testing.T, l *ledger.Ledger) {
	t.Helper()
	_, segments, err := l.Segments(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range segments {
		at, known := k.at[s.ID]
		if !known {
			at = s.Low
		}
		for at.Run < s.High.Run || at.Block < s.High.Block {
			e, err := l.Export(t.Context(), at, s.High)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range e.Rows {
				k.ids = append(k.ids, r.ID)
			}
			at, k.skipped = e.Next, k.skipped || e.Skipped
		}
		k.at[s.ID] = at
	}
}

func named(prefix string, n int) (rows []ledger.Row, ids []string) {
	rows = sample(n)
	for i := range rows {
		rows[i].ID = fmt.Sprint(prefix, i)
		ids = append(ids, rows[i].ID)
	}
	return rows, ids
}

func TestExportHasEachRunOnce(t *testing.T) {
	t.Parallel()
	o := ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db")}
	k := &taker{at: map[string]ledger.Position{}}
	var want []string
	process := func(prefix string) {
		l := openedWith(t, o)
		for i, n := range []int{10, 3000} { // plain rows, and blocks
			rows, ids := named(fmt.Sprint(prefix, i, "-"), n)
			recorded(t, l, rows)
			want = append(want, ids...)
			k.take(t, l)
		}
		closed(t, l)
	}
	process("first")
	backup, err := os.ReadFile(o.Path)
	if err != nil {
		t.Fatal(err)
	}
	process("second")
	if err := os.WriteFile(o.Path, backup, 0o600); err != nil {
		t.Fatal(err)
	}
	process("restored")

	// An older host numbers its rows by itself, and knows no segments.
	later := start.Add(24 * time.Hour)
	db, err := sql.Open("sqlite", o.Path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.ExecContext(t.Context(), `INSERT INTO runs (id, queue, job, attempt, outcome, cause, code, delay, error, finished, settlement, digest, worker)
		VALUES ('older', 'q', 'j', 1, 'success', '', 0, 0, '', ?, 'acked', '', '')`, later.UnixNano())
	if err != nil || db.Close() != nil {
		t.Fatal(err)
	}
	want = append(want, "older")
	process("upgraded")
	l := openedWith(t, o)
	about, err := l.Describe(t.Context())
	if err != nil || len(about.Gaps) != 1 || about.Gaps[0].Kind != ledger.Unmarked || !about.Gaps[0].Until.Equal(later) {
		t.Errorf("the gaps are %+v, want one for the older host's run: %v", about.Gaps, err)
	}
	closed(t, l)

	slices.Sort(want)
	if slices.Sort(k.ids); !slices.Equal(k.ids, want) || k.skipped {
		t.Errorf("exported %d runs and skipped some: %v; want %d", len(k.ids), k.skipped, len(want))
	}
}

func TestExportNoticesDeletedRuns(t *testing.T) {
	t.Parallel()
	for _, n := range []int{10, 3000} {
		o := ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db")}
		l := openedWith(t, o)
		old, _ := named("old", n)
		recorded(t, l, old)
		closed(t, l)
		o.Keep = time.Minute
		l = openedWith(t, o)
		await(t, "the old runs to expire", func() bool { return len(runs(t, l, ledger.Filter{})) == 0 })
		recorded(t, l, []ledger.Row{{ID: "new", Finished: time.Now()}})
		k := &taker{at: map[string]ledger.Position{}}
		k.take(t, l)
		about, err := l.Describe(t.Context())
		if !k.skipped || !slices.Equal(k.ids, []string{"new"}) || err != nil || !about.Deleted.Equal(old[n-1].Finished) || about.Full {
			t.Errorf("after %d runs have expired: %+v and %+v, %v", n, k, about, err)
		}
		closed(t, l)
	}
}

func TestTreesAndAliases(t *testing.T) {
	t.Parallel()
	for _, n := range []int{20, 3000} {
		l := openedWith(t, ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db")})
		rows := sample(n)
		links := &ledger.Links{Parent: &ledger.Link{ID: "p"}}
		rows[0].Tree, rows[0].Alias, rows[0].Links, rows[0].Message = "oak", "zz-task", links, &ledger.Message{Payload: []byte("x"), Size: 1, Whole: true}
		rows[5].Tree, rows[5].Log, rows[6].Tree = "oak", "a line", "elm"
		recorded(t, l, rows)
		first, second := rows[0], rows[5]
		first.Message, second.Log = nil, ""
		if got := runs(t, l, ledger.Filter{Tree: "oak", Limit: 10}); !reflect.DeepEqual(got, []ledger.Row{second, first}) {
			t.Errorf("the tree among %d runs has %+v", n, got)
		}
		for _, f := range []ledger.Filter{{ID: "zz-task", OrAlias: true}, {ID: first.ID, OrAlias: true},
			{Text: "ZZ-task"}, {Text: "zz-task", Deep: true}} {
			if got := runs(t, l, f); len(got) != 1 || got[0].ID != first.ID {
				t.Errorf("%+v finds %d of %d runs, want the task", f, len(got), n)
			}
		}
		checktest.Equal(t, "the runs of OrAlias without an id", runs(t, l, ledger.Filter{OrAlias: true}), runs(t, l, ledger.Filter{}))
		if got := runs(t, l, ledger.Filter{ID: "zz-task"}); len(got) > 0 {
			t.Errorf("a plain id finds the alias among %d runs", n)
		}
		closed(t, l)
	}
}

func TestGapsAreBounded(t *testing.T) {
	t.Parallel()
	var a ledger.About
	for hour := range 30 {
		for _, after := range []time.Duration{0, time.Second} {
			at := start.Add(time.Duration(hour)*time.Hour + after)
			a.Note(ledger.Gap{Kind: ledger.Dropped, From: at, Until: at})
		}
	}
	if last := a.Gaps[len(a.Gaps)-1]; len(a.Gaps) != 8 || !a.Gaps[0].From.Equal(start) || !a.Gaps[0].Until.Equal(start.Add(22*time.Hour+time.Second)) ||
		last.Until.Sub(last.From) != time.Second {
		t.Errorf("the gaps are %v", a.Gaps)
	}
}
