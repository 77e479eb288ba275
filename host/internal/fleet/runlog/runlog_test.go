package runlog_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logtext"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/runlog"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func success(id string, finished time.Time, log string) ledger.Row {
	return ledger.Row{ID: id, Queue: "q", Job: "j", Attempt: 1, Outcome: "success", Settlement: ledger.Acked,
		Started: finished.Add(-time.Millisecond), Finished: finished, Log: log}
}

func texts(page runlog.Page) string {
	var all []string
	for _, l := range page.Items {
		all = append(all, l.Text)
	}
	return strings.Join(all, ", ")
}

func TestOldWarningIsFound(t *testing.T) {
	for _, later := range []int{3, 5000} { // few runs are plain rows, and many are packed
		l, err := ledger.Open(t.Context(), ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db"), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close(t.Context())
		at := time.Now().Add(-time.Hour)
		l.Record(success("warned", at, "+0.000s INFO hello\n+0.000s WARN no discount"))
		l.Record(ledger.Row{ID: "dead", Outcome: "permanent", Settlement: ledger.DeadLettered, Error: "no price", Finished: at.Add(1)})
		for i := range later {
			l.Record(success(fmt.Sprint(i), at.Add(time.Duration(i+1)*time.Millisecond), fmt.Sprint("+0.000s INFO step ", i)))
		}
		for _, older := range []bool{false, true} {
			read := 0
			runs := runlog.Runs(func(ctx context.Context, f ledger.Filter) (all ask.Gathered[ledger.Row], err error) {
				if older { // it ignores the level
					f.Level = "DEBUG"
				}
				all.Items, err = l.Runs(ctx, f)
				read += len(all.Items)
				return all, err
			})
			page, err := runs.Read(t.Context(), runlog.Query{Level: "warn"})
			const want = "no discount, the message is a dead letter: no price"
			if got := texts(page); got != want || err != nil || page.More || (!older && read != 2) {
				t.Errorf("behind %d runs, Read() = %q, more: %t, %v, from %d runs; want %q from 2", later, got, page.More, err, read, want)
			}
			page, err = runs.Read(t.Context(), runlog.Query{Lines: 2})
			if got, want := texts(page), fmt.Sprintf("step %d, step %d", later-2, later-1); got != want || err != nil || !page.More {
				t.Errorf("the last two lines are %q, more: %t, %v; want %q and more", got, page.More, err, want)
			}
		}
	}
}

func TestUntilFindsTheLinesOfLongRuns(t *testing.T) {
	l, err := ledger.Open(t.Context(), ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db"), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(t.Context())
	until := time.Now().Add(-24 * time.Hour)
	for i, took := range []time.Duration{time.Second, 30 * time.Second, 30 * time.Minute, 2 * time.Hour} {
		row := success(fmt.Sprint(i), time.Time{}, fmt.Sprintf("+0.000s INFO in %s\n+20.000s INFO too late", took))
		row.Started = until.Add(time.Duration(i-10) * time.Second)
		row.Finished = row.Started.Add(took)
		l.Record(row)
	}
	for i := range 2500 {
		l.Record(success(fmt.Sprint("later", i), until.Add(time.Duration(i+1)*2*time.Second), "+0.000s INFO later"))
	}
	runs := runlog.Runs(func(ctx context.Context, f ledger.Filter) (all ask.Gathered[ledger.Row], err error) {
		all.Items, err = l.Runs(ctx, f)
		return all, err
	})
	q, err := runlog.QueryOf(runlog.Query{Until: until}.Values())
	if err != nil {
		t.Fatal(err)
	}
	page, err := runs.Read(t.Context(), q)
	if got, want := texts(page), "in 1s, in 30s, in 30m0s, in 2h0m0s"; got != want || err != nil || page.More {
		t.Errorf("Read() = %q, more: %t, %v; want %q", got, page.More, err, want)
	}
}

func TestFollower(t *testing.T) {
	var rows []ledger.Row
	var silent []string
	now := time.Now()
	runs := runlog.Runs(func(_ context.Context, f ledger.Filter) (ask.Gathered[ledger.Row], error) {
		visible := slices.DeleteFunc(slices.Clone(rows), func(r ledger.Row) bool {
			ended := r.Outcome != logtext.Running
			return (ended && r.Finished.Before(f.Since)) || slices.Contains(silent, r.Worker)
		})
		return ask.Gathered[ledger.Row]{Items: visible, Silent: silent}, nil
	})
	follower := runlog.Follower{Query: runlog.Query{Lines: 3}, Source: func(ctx context.Context, q runlog.Query) (runlog.Page, error) {
		page, err := runs.Read(ctx, q)
		page.Now = now
		return page, err
	}}
	step := func(what, want string, skipped bool) {
		t.Helper()
		page, err := follower.Next(t.Context())
		if got := texts(page); got != want || page.More != skipped || err != nil {
			t.Errorf("%s: Next() = %q, skipped: %t, %v; want %q, %t", what, got, page.More, err, want, skipped)
		}
		now = now.Add(time.Second)
	}

	rows = append(rows, success("a", now.Add(-time.Second), "+0.000s INFO too old"), success("b", now, "+0.000s INFO 1\n+0.000s INFO 2\n+0.001s INFO 3"))
	step("at first", "1, 2, 3", false)
	step("without news", "", false)

	rows = append(rows, success("behind", now.Add(-2*time.Second), "+0.000s INFO behind"), success("ahead", now.Add(time.Hour), "+0.000s INFO ahead"))
	step("with other clocks", "behind, ahead", false)

	rows = append(rows, ledger.Row{ID: "long", Outcome: logtext.Running, Started: now, Finished: now, Log: "+0.000s INFO same"})
	long := &rows[len(rows)-1]
	step("a run begins", "same", false)
	long.Log += "\n+0.000s INFO same"
	step("it repeats a line", "same", false)
	long.Log = "+0.000s INFO [2 lines are left out]\n+2.000s INFO c"
	step("it drops lines that were shown", "c", false)
	long.Log = "+2.500s INFO [7 lines are left out]\n+3.000s INFO d"
	step("it drops other lines", "[4 lines are left out], d", false)
	long.Outcome = "success"
	long.Finished = now
	long.Log += "\n+4.000s INFO e"
	step("it ends", "e", false)

	rows = append(rows, success("late", now, "+0.000s INFO late"))
	rows[len(rows)-1].Worker = "other"
	silent = []string{"other"}
	for range 10 {
		step("a host is silent", "", false)
	}
	silent = nil
	step("it answers again", "late", false)
	silent = []string{"other"}
	now = now.Add(time.Minute)
	step("it stays silent", "", true)
}

// A Follower forgets old runs, so it would show their lines again if it asked for them.
func TestFollowerAsksOnlyForRecentRuns(t *testing.T) {
	now := time.Now()
	var asked runlog.Query
	follower := runlog.Follower{Source: func(_ context.Context, q runlog.Query) (runlog.Page, error) {
		asked = q
		return runlog.Page{Now: now}, nil
	}}
	var want time.Time // the first question is about all runs
	for question := range 3 {
		if _, err := follower.Next(t.Context()); err != nil || !asked.Active.Equal(want) {
			t.Errorf("question %d: Next() asked for the runs since %v, with the error %v; want since %v", question, asked.Active, err, want)
		}
		want = now.Add(-2 * time.Second) // the answers overlap
		now = now.Add(time.Minute)
	}
}
