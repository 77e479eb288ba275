package ledger_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

// The history has the counts and run times of each minute and hour. It survives a restart.
func TestHistory(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ledger.db")
	l, err := ledger.Open(t.Context(), ledger.Options{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	hour := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	for i := range 200 {
		r := success(fmt.Sprint(i))
		r.Queue, r.Job, r.Finished = "q", []string{"orders", "mail"}[i%2], hour.Add(time.Duration(i%4)*time.Minute+time.Duration(i)*time.Millisecond)
		r.Started = r.Finished.Add(-time.Duration(1+i/2) * time.Millisecond)
		if i%10 == 0 {
			r.Outcome, r.Settlement = "permanent", ledger.DeadLettered
		}
		l.Record(r)
	}
	first, second := time.Unix(1000, 0).UTC(), time.Unix(2000, 0).UTC()
	l.Loaded(ledger.Version{Job: "orders", Digest: "a", Loaded: first})
	l.Loaded(ledger.Version{Job: "orders", Digest: "b", Loaded: second})
	origin := ledger.Origin{Cause: "c", Began: first, Digest: "a", Replayed: time.Now().UTC()}
	l.Replayed(origin)
	check := func() {
		t.Helper()
		all, err := l.History(t.Context(), ledger.HistoryFilter{Step: ledger.Hour, Since: hour, ByTime: true})
		if err != nil || len(all) != 1 {
			t.Fatalf("%v, %v", all, err)
		}
		h := all[0]
		if !h.Time.Equal(hour) || h.Outcomes["success"] != 180 || h.Outcomes["permanent"] != 20 || h.Dead != 20 {
			t.Errorf("%+v", h)
		}
		if h.MedianMS < 50 || h.MedianMS > 75 || h.P95MS < 95 || h.P95MS > 140 {
			t.Errorf("median %v ms, 95 %% %v ms", h.MedianMS, h.P95MS)
		}
		for _, names := range [][2]string{{"q", "orders"}, {"", "orders"}} { // in every second minute
			all, err = l.History(t.Context(), ledger.HistoryFilter{Step: ledger.Minute, Queue: names[0], Job: names[1], Since: hour, ByTime: true})
			if err != nil || len(all) != 2 || all[0].Outcomes["success"] != 40 || !all[1].Time.Equal(hour.Add(2*time.Minute)) {
				t.Errorf("%q: %+v, %v", names, all, err)
			}
		}
		if all, err := l.History(t.Context(), ledger.HistoryFilter{Step: ledger.Minute, Queue: "q", Since: hour, ByTime: true}); err != nil || len(all) != 4 {
			t.Errorf("%+v, %v", all, err)
		}
		all, err = l.History(t.Context(), ledger.HistoryFilter{Step: ledger.Minute, ByJob: true})
		if err != nil || len(all) != 2 || all[1].Job != "orders" || all[1].Queue != "" || all[1].Dead != 20 {
			t.Errorf("by job: %+v, %v", all, err)
		}
		versions, err := l.Versions(t.Context(), "orders")
		if err != nil || len(versions) != 2 || versions[1] != (ledger.Version{Job: "orders", Digest: "b", Loaded: second}) {
			t.Errorf("%+v, %v", versions, err)
		}
		if origins, err := l.Origins(t.Context()); err != nil || origins["c"] != origin {
			t.Errorf("%+v, %v", origins, err)
		}
	}
	check()
	closed(t, l)
	if l, err = ledger.Open(t.Context(), ledger.Options{Path: path}); err != nil {
		t.Fatal(err)
	}
	defer closed(t, l)
	l.Loaded(ledger.Version{Job: "orders", Digest: "b", Loaded: time.Unix(3000, 0)}) // the same version after a restart
	check()
}

// A period may begin with a message that ended without a run, such as a cancelled one.
func TestHistoryBeginsWithoutARun(t *testing.T) {
	t.Parallel()
	l, err := ledger.Open(t.Context(), ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer closed(t, l)
	now := time.Now()
	for i, started := range []time.Time{{}, now.Add(-time.Second)} {
		l.Record(ledger.Row{ID: "m", Queue: "q", Job: "orders", Outcome: "cancelled", Started: started, Finished: now})
		all, err := l.History(t.Context(), ledger.HistoryFilter{Step: ledger.Minute})
		if err != nil || len(all) != 1 || all[0].Outcomes["cancelled"] != i+1 {
			t.Fatalf("%+v, %v", all, err)
		}
	}
}
