package pghistory_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Run(loopbacktest.Confine(m))) }

const day = 24 * time.Hour

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func storeAt(t testing.TB, url string, keep time.Duration) *pghistory.Store {
	s := pghistory.New(pghistory.Options{URL: url, Schema: "h", Keep: keep})
	t.Cleanup(s.Close)
	return s
}

func migrated(t testing.TB, url string) *pghistory.Store {
	t.Helper()
	s := storeAt(t, url, 30*day)
	_, err := s.Migrate(t.Context())
	check(t, err)
	return s
}

func ledgerWith(t testing.TB, rows []ledger.Row) *ledger.Ledger {
	t.Helper()
	l, err := ledger.Open(t.Context(), ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db")})
	check(t, err)
	t.Cleanup(func() { check(t, l.Close(context.Background())) })
	for _, r := range rows {
		l.Record(r)
	}
	check(t, l.Flush(t.Context()))
	return l
}

func send(ctx context.Context, s *pghistory.Store, l *ledger.Ledger) error {
	about, segments, err := l.Segments(ctx, 0)
	for _, segment := range segments {
		for at := segment.Low; at != segment.High && err == nil; {
			at, err = s.Add(ctx, about.ID, segment, func(after, high ledger.Position) (ledger.Exported, error) {
				return l.Export(ctx, after, high)
			})
		}
	}
	return err
}

var payloads = []string{`{"order":4711,"to":"ann@example.org"}`, "to=ann%40example.org&name=R%C3%A9sum%C3%A9", `{"name":"Re\u0301sum\u00e9","city":"\u039f\u03b4\u03cc\u03c2"}`,
	"<a>Fish &amp; Chips</a>", "100% of a_b; DROP TABLE runs; --'", "\xff\x00binary 4711", "", "ΟΔΌΣ İzmir STRAßE", `{"order":47,"n":11}`}

// varied returns runs of three days, each at its own time.
func varied(n int) []ledger.Row {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	rows := make([]ledger.Row, n)
	for i := range rows {
		finished := time.Now().Add(-3*day + time.Duration(i)*(3*day/time.Duration(n)) + time.Duration(i%1000)).UTC()
		payload := pick(payloads...)
		row := ledger.Row{ID: fmt.Sprint("m", i/2), Key: pick("", "k"), Queue: pick("q", "mail"), Job: pick("a", "ab", "b"), Name: pick("", "task"),
			Attempt: 1 + i%2, Outcome: "success", Cause: "returned", Settlement: ledger.Acked, Started: finished.Add(-1234567), Finished: finished,
			Digest: "d", Worker: "w", Customer: pick("", "acme", "Müller"), CPU: 17, Tree: pick("", "oak", "elm"), Alias: pick("", "", fmt.Sprint("t", i)),
			Log:     pick("", "+0.001s INFO fine", "+0.001s WARN No Discount"),
			Message: &ledger.Message{Payload: append([]byte(nil), payload...), Size: len(payload), Whole: true}}
		switch i % 7 {
		case 1:
			row.Outcome, row.Settlement, row.Error, row.Failures, row.Code = "retry", ledger.Retried, "upstream\nsaid 503", 1, 1
		case 2:
			row.Outcome, row.Settlement, row.Error, row.Started, row.Message = "permanent", ledger.DeadLettered, "no", time.Time{}, nil
		case 3:
			row.Result, row.Links = []byte(pick("parcel 77", "\xfe\x00", strings.Repeat("long ", 1000))), &ledger.Links{Parent: &ledger.Link{ID: "p"}}
		case 4:
			row.Message.Headers, row.Message.Whole, row.Message.Size = map[string][]string{"X-Shop": {"Tea & \x00 cake"}}, false, 9999
		}
		rows[i] = row
	}
	return rows
}

func TestAnswersAsALedger(t *testing.T) {
	t.Parallel()
	rows := varied(700)
	server := pgtest.Shared(t)
	l, s := ledgerWith(t, rows), migrated(t, server.URL)
	check(t, send(t.Context(), s, l))
	filters := []ledger.Filter{{}, {Limit: 7}, {ID: "m8"}, {ID: "m9", MaxResult: 1}, {Queue: "mail", Job: "a"}, {JobPrefix: "a", MaxResult: 4096},
		{Customer: "Müller"}, {Outcome: "retry"}, {Failed: true, Limit: 5}, {Dead: true}, {Logged: true, Limit: 20}, {Logged: true, Level: "WARN"},
		{Since: rows[300].Finished, Before: rows[310].Finished}, {Since: rows[300].Finished.Add(1), Before: rows[310].Finished.Add(1)},
		{Text: "SAID 503"}, {Text: "müller", Limit: 3}, {Tree: "oak", Limit: 1000}, {ID: "m20", OrAlias: true}, {OrAlias: true}}
	for _, r := range rows {
		if r.Alias != "" {
			filters = append(filters, ledger.Filter{ID: r.Alias, OrAlias: true})
			break
		}
	}
	for _, text := range []string{"4711", `"order": 4711`, "ann@example.org", "Résumé", "οδός", "izmir", "strasse", "Fish & Chips", "100%", "a_b",
		"--'", "discount", "parcel 77", "Tea &", "t1"} {
		filters = append(filters, ledger.Filter{Text: text, Deep: true}, ledger.Filter{Text: text, Deep: true, Limit: 2})
	}
	for _, f := range filters {
		want, err := l.Runs(t.Context(), f)
		check(t, err)
		if got, err := s.Runs(t.Context(), f); err != nil || len(want) == 0 || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v has %d runs in the history, and %d in the ledger: %v", f, len(got), len(want), err)
		}
	}
	for _, f := range []ledger.HistoryFilter{{ByTime: true}, {ByQueue: true, ByJob: true}, {Queue: "q", JobPrefix: "a"}, {Job: "b", ByTime: true}} {
		for _, f.Step = range []time.Duration{ledger.Minute, ledger.Hour} {
			f.Since = time.Now().Add(-20 * time.Hour)
			want, err := l.History(t.Context(), f)
			check(t, err)
			if got, err := s.Periods(t.Context(), f, nil); err != nil || len(want) == 0 || asJSON(t, got) != asJSON(t, want) {
				t.Errorf("%+v has the periods\n%v, %v, want\n%v", f, got, err, want)
			}
		}
	}
	const view = "SELECT count(*), count(parent), count(headers -> 'X-Shop'), count(*) FILTER (WHERE NOT payload_whole), count(started) FROM h.runs"
	if got := server.Query(view); got != "700|100|100|100|600" {
		t.Errorf("the view has %s", got)
	}
}

func asJSON(t *testing.T, v any) string {
	text, err := json.Marshal(v)
	check(t, err)
	return string(text)
}

func TestTakesAnyBytesOnce(t *testing.T) {
	t.Parallel()
	const odd = "a\x00\xff"
	huge := make([]byte, 9000)
	for i := range huge {
		huge[i] = byte('a' + rand.IntN(26))
	}
	rows := append(varied(2000), ledger.Row{ID: odd, Key: odd, Queue: "q", Job: odd, Name: odd, Error: odd, Log: odd, Awaits: odd, Alias: odd,
		Customer: string(huge), Outcome: "retry", Finished: time.Now()}, ledger.Row{ID: "timeless"})
	server := pgtest.Shared(t)
	l, s := ledgerWith(t, rows), migrated(t, server.URL)
	var sending sync.WaitGroup
	for range 3 { // as copies of one disk would
		sending.Go(func() {
			if err := send(t.Context(), storeAt(t, server.URL, 30*day), l); err != nil {
				t.Error(err)
			}
		})
	}
	sending.Wait()
	if got := server.Query("SELECT count(*), (SELECT sum((outcomes ->> 'retry')::int) FROM h.periods WHERE step = 3600 AND job = '') FROM h.runs"); got != "2001|287" {
		t.Errorf("the runs and the counted retries are %s", got)
	}
	if got, err := s.Runs(t.Context(), ledger.Filter{ID: odd, Customer: string(huge)}); len(got) != 1 {
		t.Errorf("the odd run is found %d times: %v", len(got), err)
	}
}

func TestDeletesWholeDays(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	check(t, send(t.Context(), migrated(t, server.URL), ledgerWith(t, varied(300))))
	within := func() string {
		return server.Query("SELECT count(*) FROM h.runs WHERE finished > now() - interval '1 day' + interval '1 hour'")
	}
	check(t, storeAt(t, server.URL, day).Tidy(t.Context()))
	if old := server.Query("SELECT count(*) FROM h.runs WHERE finished < now() - interval '2 days'"); old != "0" || (within() != "95" && within() != "96") {
		t.Errorf("%s old and %s recent runs are left", old, within())
	}
}

func TestThroughAPooler(t *testing.T) {
	t.Parallel()
	s := migrated(t, pgtest.Pooled(t, pgtest.Start(t), "transaction"))
	check(t, errors.Join(send(t.Context(), s, ledgerWith(t, varied(100))), s.Tidy(t.Context())))
	if got, err := s.Runs(t.Context(), ledger.Filter{}); len(got) != 100 {
		t.Errorf("found %d runs: %v", len(got), err)
	}
}

func TestSaysWhatIsWrong(t *testing.T) {
	t.Parallel()
	server := pgtest.Start(t)
	fails := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want %q", err, want)
		}
	}
	s, l := storeAt(t, server.URL, 30*day), ledgerWith(t, varied(5000))
	fails(s.Check(t.Context()), "run guesthand migrate")
	server.Exec(s.Migration())
	if applied, err := s.Migrate(t.Context()); applied || err != nil {
		t.Errorf("a second migration: %v, %v", applied, err)
	}
	server.Exec("CREATE ROLE guest LOGIN; GRANT USAGE ON SCHEMA h TO guest; GRANT ALL ON ALL TABLES IN SCHEMA h TO guest")
	fails(storeAt(t, server.As("guest", ""), day).Check(t.Context()), "must own the schema")
	server.Exec("UPDATE h.format SET version = 2")
	fails(send(t.Context(), s, l), "has format 2")
	fails(s.Tidy(t.Context()), "has format 2")
	server.Exec("UPDATE h.format SET version = 1")
	server.UseSmallDisk(1 << 20)
	fails(send(t.Context(), storeAt(t, server.URL, 30*day), l), "the database is full")
	if got := server.Query("SELECT count(*) FROM h.periods"); got != "0" {
		t.Errorf("%s periods are counted without their runs", got)
	}
}

// A search goes through so many runs in several steps, and must find each run once.
func TestSearchOfManyRuns(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("-short leaves out its 15,000 runs")
	}
	rows := varied(15_000)
	url := pgtest.Shared(t).URL
	l := ledgerWith(t, rows)
	check(t, send(t.Context(), migrated(t, url), l))
	for _, s := range []*pghistory.Store{storeAt(t, url, 30*day), storeAt(t, url, day)} {
		for _, f := range []ledger.Filter{{Text: "m", Limit: len(rows)}, {Text: "M100", Limit: 50}, {Text: "ann@", Job: "b", Limit: 400},
			{Text: "4711", Since: rows[3000].Finished, Before: rows[14_000].Finished, Limit: len(rows)}} {
			f.Deep = true
			want, err := l.Runs(t.Context(), f)
			check(t, err)
			if got, err := s.Runs(t.Context(), f); err != nil || len(want) == 0 || !reflect.DeepEqual(got, want) {
				t.Errorf("%+v has %d runs in the history, and %d in the ledger: %v", f, len(got), len(want), err)
			}
		}
	}
}
