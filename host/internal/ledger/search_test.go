package ledger_test

import (
	"database/sql"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func withPayload(payload string) *ledger.Message {
	return &ledger.Message{Payload: []byte(payload), Size: len(payload), Whole: true}
}

// orders returns successes of the orders 1000 and up, a millisecond apart.
func orders(n int) []ledger.Row {
	rows := make([]ledger.Row, n)
	for i := range rows {
		rows[i] = success(fmt.Sprintf("m%c%c%c", 'a'+i/676, 'a'+i/26%26, 'a'+i%26))
		rows[i].Started = time.Time{}
		rows[i].Finished = start.Add(time.Duration(i) * time.Millisecond)
		rows[i].Message = withPayload(fmt.Sprintf(`{"order":%d}`, 1000+i))
		rows[i].Log = "INFO done"
	}
	return rows
}

// layouts are the ways in which a file has rows, by the size of their batches.
var layouts = map[string]int{"plain rows": 50, "blocks": 500}

func recordAll(tb testing.TB, l *ledger.Ledger, rows []ledger.Row, batch int) {
	tb.Helper()
	for some := range slices.Chunk(rows, batch) {
		for _, r := range some {
			l.Record(r)
		}
		flush(tb, l)
	}
}

// number returns the result of a query for one number.
func number(tb testing.TB, path, query string) (n int) {
	tb.Helper()
	db, err := sql.Open("sqlite", path+"?_busy_timeout=5000")
	if err != nil {
		tb.Fatal(err)
	}
	defer db.Close()
	if err := db.QueryRowContext(tb.Context(), query).Scan(&n); err != nil {
		tb.Fatalf("%s: %v", query, err)
	}
	return n
}

// opened returns a ledger that is closed at the end of the test.
func opened(tb testing.TB, change ...func(*ledger.Options)) *ledger.Ledger {
	l := open(tb, change...)
	tb.Cleanup(func() { closed(tb, l) })
	return l
}

func openAt(tb testing.TB, path string, maxBytes int64) *ledger.Ledger {
	return opened(tb, func(o *ledger.Options) { o.Path, o.MaxBytes = path, maxBytes })
}

func awaitCopies(t *testing.T, path string, want int) {
	t.Helper()
	hosttest.Eventually(t, time.Minute, "the copies of the texts", func() bool { return number(t, path, "SELECT count(*) FROM run_texts") == want })
}

func TestDetailsComeBack(t *testing.T) {
	for name, batch := range layouts {
		t.Run(name, func(t *testing.T) {
			rows := orders(500)
			rows[1].Message = nil
			rows[2].Message = &ledger.Message{Whole: true}
			rows[3].Message = &ledger.Message{Payload: []byte{0, 0xff}, Size: 9000, Withheld: []string{"Cookie"}}
			rows[4].Message.Headers = map[string][]string{"X-Shop": {"a", "b"}}
			rows[5].Links = &ledger.Links{FollowUps: []ledger.Link{{Queue: "q", Job: "j", ID: "x"}}}
			rows[6].Log = ""
			for i := 7; i < 100; i++ {
				rows[i].Outcome = "retry"
			}
			l := opened(t)
			recordAll(t, l, rows, batch)
			for _, want := range rows[:8] {
				if got := runs(t, l, ledger.Filter{ID: want.ID}); len(got) != 1 || !reflect.DeepEqual(got[0], want) {
					t.Errorf("the runs of %s = %+v, want %+v", want.ID, got, want)
				}
			}
			for _, r := range runs(t, l, ledger.Filter{}) {
				if r.Log != "" || r.Message != nil || r.Links != nil {
					t.Fatalf("a list has the details of %s: %+v", r.ID, r)
				}
			}
			logged := runs(t, l, ledger.Filter{Logged: true})
			if len(logged) != 499 || slices.ContainsFunc(logged, func(r ledger.Row) bool { return r.Log != "INFO done" || r.Message != nil }) {
				t.Errorf("got %d rows with logs, want 499, each with its log and without its message", len(logged))
			}
		})
	}
}

func TestOnlyTheLatestAttemptShowsAPayload(t *testing.T) {
	rows := orders(4)
	for i := range rows {
		rows[i].ID = "same"
	}
	rows[1].Message = rows[2].Message
	l := opened(t)
	recordAll(t, l, rows, 4)
	var got []bool
	for _, r := range runs(t, l, ledger.Filter{ID: "same"}) {
		got = append(got, r.Message != nil)
	}
	if want := []bool{true, true, false, true}; !slices.Equal(got, want) {
		t.Errorf("the runs that have a message, the latest first: %v, want %v", got, want)
	}
}

func TestDeepSearch(t *testing.T) {
	rows := orders(2500)
	rows[10].Message = withPayload(`{"name":"J\u00fcrgen M\u00dcLLER","url":"https:\/\/shop.example\/a?b\u0026c"}`)
	rows[11].Message = withPayload(`{"name":"Jürgen Müller"}`)
	rows[12].Message = withPayload(`{"city":"\u5317\u4eac","who":"ИВАН"}`)
	rows[13].Message = withPayload("\x82\xa3sku\xa7AB-77-C\xff")
	rows[14].Message.Headers = map[string][]string{"X-Shop": {"north<1>"}}
	rows[15].Log = "INFO start\nWARN the Discount\nwas ignored"
	rows[16].Error = "no such coupon"
	rows[17].Message = withPayload(strings.Repeat("a ", 100) + "middle" + strings.Repeat(" z", 100))
	rows[18].Links = &ledger.Links{FollowUps: []ledger.Link{{ID: "only-a-link"}}}
	rows[19].Result = []byte(`{"tracking":"1Z999AA"}`)
	rows[20].Result = []byte("parcel-77" + strings.Repeat(" ", 5000) + "too-far")
	rows[1500].Job = "other"
	for name, batch := range layouts {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "ledger.db")
			l := openAt(t, path, 0)
			recordAll(t, l, rows, batch)
			if name == "plain rows" {
				awaitCopies(t, path, 2)
			}
			for _, tt := range []struct {
				f     ledger.Filter
				want  []int
				match string // of the first row
			}{
				{ledger.Filter{Text: "1005"}, []int{5}, `payload: {"order":1005}`},
				{ledger.Filter{Text: `"ORDER":2023}`}, []int{1023}, `payload: {"order":2023}`},
				{ledger.Filter{Text: "2024"}, []int{1024}, `payload: {"order":2024}`},
				{ledger.Filter{Text: "3499"}, []int{2499}, `payload: {"order":3499}`},
				{ledger.Filter{Text: "499}", Limit: 2}, []int{2499, 1499}, ""},
				{ledger.Filter{Text: "499}", Before: rows[1499].Finished}, []int{499}, ""},
				{ledger.Filter{Text: "499}", Since: rows[1499].Finished}, []int{2499, 1499}, ""},
				{ledger.Filter{Text: "order", Limit: 3}, []int{2499, 2498, 2497}, ""},
				{ledger.Filter{Text: "order", Job: "other"}, []int{1500}, ""},
				{ledger.Filter{Text: "müller"}, []int{11, 10}, `payload: {"name":"Jürgen Müller"}`},
				{ledger.Filter{Text: "Ü"}, []int{11, 10}, ""},
				{ledger.Filter{Text: "example/a?b&c"}, []int{10}, ""},
				{ledger.Filter{Text: "北京"}, []int{12}, `payload: {"city":"北京","who":"ИВАН"}`},
				{ledger.Filter{Text: "иван"}, []int{12}, ""},
				{ledger.Filter{Text: "ab-77-c"}, []int{13}, "payload: \ufffdsku\ufffdAB-77-C\ufffd"},
				{ledger.Filter{Text: "north<1>"}, []int{14}, "X-Shop: north<1>"},
				{ledger.Filter{Text: "discount"}, []int{15}, "log: INFO start WARN the Discount was ignored"},
				{ledger.Filter{Text: "COUPON"}, []int{16}, ""},
				{ledger.Filter{Text: "middle"}, []int{17}, "payload: ..." + strings.Repeat("a ", 20) + "middle" + strings.Repeat(" z", 20) + "..."},
				{ledger.Filter{Text: `"order": 2023 `}, []int{1023}, `payload: {"order":2023}`},
				{ledger.Filter{Text: "1z999aa"}, []int{19}, `result: {"tracking":"1Z999AA"}`},
				{ledger.Filter{Text: "parcel-77", MaxResult: 100}, []int{20}, "result: parcel-77..."},
				{ledger.Filter{Text: "too-far"}, nil, ""},
				{ledger.Filter{Text: "only-a-link"}, nil, ""},
				{ledger.Filter{Text: "[order"}, nil, ""}, // folding makes [ and { equal
			} {
				tt.f.Deep = true
				var got, want []string
				found := runs(t, l, tt.f)
				for _, r := range found {
					got = append(got, r.ID)
					if r.Log != "" || r.Message != nil {
						t.Errorf("a search for %q has the details of %s", tt.f.Text, r.ID)
					}
				}
				for _, i := range tt.want {
					want = append(want, rows[i].ID)
				}
				if !slices.Equal(got, want) {
					t.Errorf("a search with %+v found %q, want %q", tt.f, got, want)
				} else if tt.match != "" && found[0].Match != tt.match {
					t.Errorf("a search for %q has the match %q, want %q", tt.f.Text, found[0].Match, tt.match)
				}
			}
			for _, text := range []string{"1005", "discount", "north"} {
				if got := runs(t, l, ledger.Filter{Text: text}); len(got) > 0 {
					t.Errorf("a search for %q that is not deep found %+v, want nothing", text, got)
				}
			}
		})
	}
}

// An older host deletes rows, and gives their numbers to new ones, without knowing of the copies.
func TestCopiesOfRowsThatAreGone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.db")
	l := openAt(t, path, 0)
	recordAll(t, l, orders(1100), 50)
	awaitCopies(t, path, 1)
	closed(t, l)
	number(t, path, "UPDATE runs SET finished = finished + 1e12, error = iif(n = 7, 'written later', '') RETURNING n")
	reading := opened(t, func(o *ledger.Options) { o.Path, o.ReadOnly = path, true })
	for _, l := range []*ledger.Ledger{reading, openAt(t, path, 0)} {
		if got := runs(t, l, ledger.Filter{Text: "written later", Deep: true}); len(got) != 1 {
			t.Errorf("the search found %d runs, want 1", len(got))
		}
	}
	awaitCopies(t, path, 1)
	number(t, path, "UPDATE run_texts SET texts = x'ffffffffff' RETURNING low")
	if got := runs(t, reading, ledger.Filter{Text: "written later", Deep: true}); len(got) != 1 {
		t.Errorf("with a damaged copy, the search found %d runs, want 1", len(got))
	}
}

func TestCopiesOfAnOlderHostHideNoResult(t *testing.T) {
	path, rows := filepath.Join(t.TempDir(), "ledger.db"), orders(1100)
	rows[7].Result = []byte("1Z999AA")
	l := openAt(t, path, 0)
	recordAll(t, l, rows, 50)
	awaitCopies(t, path, 1)
	closed(t, l)
	earlier := fmt.Sprintf("x'%x'", s2.Encode(nil, []byte("\x00\x04maaa")))
	number(t, path, "UPDATE run_texts SET texts = "+earlier+" RETURNING low")
	search := func(l *ledger.Ledger) {
		t.Helper()
		if got := runs(t, l, ledger.Filter{Text: "1Z999AA", Deep: true}); len(got) != 1 {
			t.Errorf("the search found %d runs, want 1", len(got))
		}
	}
	search(opened(t, func(o *ledger.Options) { o.Path, o.ReadOnly = path, true }))
	l = openAt(t, path, 0)
	hosttest.Eventually(t, time.Minute, "a new copy", func() bool {
		return number(t, path, "SELECT count(*) FROM run_texts WHERE texts <> "+earlier) == 1
	})
	search(l)
}

func TestDetailsStayWithinTheSize(t *testing.T) {
	const maximum = 2 << 20
	random := rand.NewChaCha8([32]byte{})
	for name, batch := range layouts {
		t.Run(name, func(t *testing.T) {
			rows := orders(6000)
			for i := range rows {
				noise := make([]byte, 500)
				_, _ = random.Read(noise) // it cannot fail
				rows[i].Message = withPayload(string(rows[i].Message.Payload) + string(noise))
			}
			path := filepath.Join(t.TempDir(), "ledger.db")
			l := openAt(t, path, maximum)
			recordAll(t, l, rows, batch)
			hosttest.Eventually(t, time.Minute, "the ledger to shrink", func() bool {
				return number(t, path, "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size") <= maximum
			})
			// The writer may take the first few rows before their batch is complete. They become plain rows, which outlast blocks.
			deleted := slices.IndexFunc(rows[:batch], func(r ledger.Row) bool { return len(runs(t, l, ledger.Filter{ID: r.ID})) == 0 })
			if deleted < 0 {
				t.Fatal("the ledger still has all runs of the oldest batch")
			}
			for order, want := range map[int]int{1000 + deleted: 0, 6999: 1, 6500: 1} {
				text := fmt.Sprintf(`"order":%d}`, order)
				if got := runs(t, l, ledger.Filter{Text: text, Deep: true}); len(got) != want {
					t.Errorf("a search for %s found %d runs, want %d", text, len(got), want)
				}
			}
			if n := number(t, path, "SELECT count(*) FROM run_texts WHERE low < (SELECT min(n) FROM runs)"); n > 0 {
				t.Errorf("%d copies have the payloads of deleted runs", n)
			}
		})
	}
}

// shopOrder returns about 1 KiB of JSON, of which a third is random, and a log of the same size.
func shopOrder(random *rand.Rand, order int) (payload, log string) {
	var p, l strings.Builder
	fmt.Fprintf(&p, `{"order":"ORD-%d","session":"%016x%016x","email":"user%d@example.com","items":[`, order, random.Uint64(), random.Uint64(), random.IntN(1e6))
	for p.Len() < 950 {
		fmt.Fprintf(&p, `{"sku":"%012x","name":"Article %d","quantity":%d,"price":%d.%02d},`, random.Uint64()>>16, random.IntN(1e4), random.IntN(9), random.IntN(500), random.IntN(100))
	}
	for l.Len() < 980 {
		fmt.Fprintf(&l, "INFO reserved article %d in warehouse %d for the order, in %d ms\n", random.IntN(1e4), random.IntN(20), random.IntN(300))
	}
	return p.String() + "null]}", l.String()
}

// BenchmarkSearch searches a million runs, each with a payload and a log of 1 KiB. An op is a search that has to read all of them.
func BenchmarkSearch(b *testing.B) {
	const n = 1_000_000
	for name, batch := range map[string]int{"blocks": 2000, "plain": 63} {
		b.Run(name, func(b *testing.B) {
			path := filepath.Join(b.TempDir(), "ledger.db")
			l := openAt(b, path, 0)
			random := rand.New(rand.NewPCG(1, 2))
			for i, id := range ids(n) {
				r := success(id)
				payload, log := shopOrder(random, 5_000_000+i)
				r.Message, r.Log = withPayload(payload), log
				if l.Record(r); (i+1)%batch == 0 {
					flush(b, l)
				}
			}
			flush(b, l)
			file, err := os.Stat(path)
			if err != nil {
				b.Fatal(err)
			}
			for _, text := range []string{"ord-5000007", "-5000007"} {
				b.Run(text, func(b *testing.B) {
					for b.Loop() {
						if got := runs(b, l, ledger.Filter{Text: text, Deep: true, Limit: 100}); len(got) != 1 {
							b.Fatalf("found %d runs, want 1", len(got))
						}
					}
					b.ReportMetric(float64(file.Size())/(1<<20), "file-MiB")
				})
			}
		})
	}
}
