package meter

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// flakyStore is a Store that counts its writes, and can be away.
type flakyStore struct {
	Store
	away bool
	puts int
}

func (s *flakyStore) put(ctx context.Context, p part, data []byte) error {
	if s.away {
		return errors.New("no answer")
	}
	s.puts++
	return s.Store.put(ctx, p, data)
}

// withStore runs a test from 2000-01-01 00:00 UTC on.
func withStore(t *testing.T, test func(*testing.T, *flakyStore)) {
	withStoreOf(t, BucketOptions(), test)
}

func withStoreOf(t *testing.T, o drivers.BucketOptions, test func(*testing.T, *flakyStore)) {
	synctest.Test(t, func(t *testing.T) {
		d, err := memdriver.Open(t.Context(), memdriver.Options{})
		must(t, err)
		defer func() { must(t, d.Close(t.Context())) }()
		b, err := d.OpenBucket(t.Context(), o)
		must(t, err)
		test(t, &flakyStore{Store: Store{Broker: "b", Bucket: b.(cas.ReadBucket), Existing: b.(sizedBucket)}})
	})
}

type sizedBucket interface {
	drivers.Bucket
	drivers.Sizer
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newBook(host, dir string, store Storage) *Book {
	return NewBook(Options{Process: host, Host: host, Dir: Dir(dir), Stores: []Storage{store}, Logger: slog.New(slog.DiscardHandler)})
}

func (b *Book) ran(job, customer string, ms time.Duration) {
	b.add(entry{Account{"q", job, customer, "", ""}, true}, Use{Runs: 1, CPU: ms * time.Millisecond})
}

// expect compares a report with lines such as "mail acme 2 30": the names, the runs and the milliseconds.
func expect(t *testing.T, q Query, want string, storages ...Storage) Report {
	t.Helper()
	r, err := Read(t.Context(), Sources{Storages: storages}, q)
	must(t, err)
	var lines []string
	for _, i := range r.Items {
		lines = append(lines, strings.Join(strings.Fields(fmt.Sprintln(i.Day, i.Queue, i.Job, i.Customer, i.Runs, i.CPUMS)), " "))
	}
	if got := strings.Join(lines, ", "); got != want {
		t.Errorf("the report for %s is %q, want %q", q.Values().Encode(), got, want)
	}
	return r
}

func TestSumsOfHostsThatAreGone(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		ctx := t.Context()
		a := newBook("a", t.TempDir(), store)
		b := newBook("b", t.TempDir(), store)
		a.ran("mail", "acme", 10)
		b.ran("mail", "acme", 20)
		must(t, b.Write(ctx))
		b.ran("mail", "acme", 1000) // b crashes before it writes this
		time.Sleep(time.Hour)
		must(t, a.Write(ctx))
		a.ran("mail", "globex", 5)
		time.Sleep(30 * day)
		must(t, a.Write(ctx))
		a.ran("pdf", "acme", 100)
		time.Sleep(day)
		must(t, a.Write(ctx))
		a.ran("pdf", "acme", 7)
		time.Sleep(time.Hour)
		must(t, a.Write(ctx))
		a.ran("pdf", "acme", 2)
		a.Close(ctx)

		r := expect(t, Query{Month: "last"}, "pdf acme 1 100, mail acme 2 30, mail globex 1 5", store, a.o.Dir)
		if len(r.CutShort) != 1 || r.CutShort[0].Host != "b" || len(r.Silent) > 0 {
			t.Errorf("the report names %v as cut short and %v as silent, want only b as cut short", r.CutShort, r.Silent)
		}
		expect(t, Query{}, "pdf acme 2 9", store)
		expect(t, Query{Since: "2000-02-01T02:00:00Z", Until: "2000-02-02"}, "pdf acme 1 2", store)
		expect(t, Query{Since: "2000-01-31T01:00:00Z", Until: "2000-02-01T02:00:00Z", By: "day"}, "2000-01-31 1 100, 2000-02-01 1 7", store)
		expect(t, Query{Since: "2000-01-01T12:00:00Z", Job: "mail", By: "job"}, "mail 3 35", store) // those hours are no longer kept
		r = expect(t, Query{Month: "2000-01", By: "customer", Top: "1"}, "acme 3 130", store)
		if r.More != 1 || r.Total.CPUMS != 135 {
			t.Errorf("with top=1, More = %d and the total is %v ms, want 1 and 135", r.More, r.Total.CPUMS)
		}
		must(t, a.o.Dir.tidy(ctx, time.Now()))
		expect(t, Query{Month: "last", By: "queue"}, "q 3 115", a.o.Dir)
		must(t, a.o.Dir.tidy(ctx, time.Now().Add(keepDays+day)))
		expect(t, Query{Since: "2000-01-01"}, "", a.o.Dir)
	})
}

func TestStoreGetsWhatItMissed(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		dir := t.TempDir()
		first := newBook("first", dir, store)
		first.ran("mail", "", 1)
		store.away = true
		if first.Write(t.Context()) == nil {
			t.Error("Write() without the store = nil, want an error")
		}
		store.away = false
		must(t, first.Write(t.Context()))
		expect(t, Query{}, "mail 1 1", store)
		first.ran("mail", "", 2)
		store.away = true
		first.Close(t.Context())
		expect(t, Query{}, "mail 2 3", store, Dir(dir))
		store.away = false
		must(t, newBook("second", dir, store).catchUp(t.Context(), store))
		expect(t, Query{}, "mail 2 3", store)
	})
}

func TestRunningHostRefillsAnEmptiedStore(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		b := newBook("a", t.TempDir(), store)
		go b.Run(t.Context())
		b.ran("yesterday", "", 1)
		time.Sleep(day + time.Minute + time.Second)
		b.ran("earlier", "", 2)
		time.Sleep(time.Hour)
		parts, err := b.o.Dir.parts(time.Time{})
		must(t, err)
		for _, p := range parts {
			must(t, store.Bucket.Delete(t.Context(), p.key()))
			if p.name == headPart {
				must(t, store.Bucket.Delete(t.Context(), dayKey(p.day)))
			}
		}
		expect(t, Query{}, "", store)
		b.ran("later", "", 3) // its round writes the head again, but not the totals of the hour before
		time.Sleep(catchUpEvery)
		expect(t, Query{}, "later 1 3, earlier 1 2, yesterday 1 1", store)
		expect(t, Query{Since: "2000-01-02", Until: "2000-01-02T01:00:00Z"}, "earlier 1 2", store)
	})
}

// After the restore, the store has an older page under a head that is up to date.
func TestRunningHostRepairsARestoredStore(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		b := newBook("a", t.TempDir(), store)
		go b.Run(t.Context())
		b.ran("mail", "", 1)
		time.Sleep(time.Minute + time.Second)
		parts, err := b.o.Dir.parts(time.Time{})
		must(t, err)
		backup := map[part][]byte{}
		for _, p := range parts {
			backup[p], err = store.get(t.Context(), p)
			must(t, err)
		}
		b.ran("mail", "", 2)
		time.Sleep(time.Hour)
		must(t, putAll(t.Context(), store.Store, backup))
		b.ran("later", "", 4)
		time.Sleep(time.Minute + writeEvery)
		expect(t, Query{Since: "2000-01-01", Until: "2000-01-01T01:00:00Z"}, "mail 2 3", store)
	})
}

func TestFullStoreDropsTheOldestDays(t *testing.T) {
	withStoreOf(t, drivers.BucketOptions{Name: "usage", MaxKeys: 64}, func(t *testing.T, store *flakyStore) {
		var board fill.Board
		store.Gauge = board.Add(fill.Store{Name: "usage"})
		b := newBook("a", t.TempDir(), store)
		for range 22 {
			b.ran("mail", "", 1)
			time.Sleep(day)
			must(t, b.Write(t.Context()))
			must(t, store.tidy(t.Context(), time.Now()))
			must(t, b.catchUp(t.Context(), store))
		}
		if r := expect(t, Query{Since: "2000-01-13"}, "mail 10 10", store); len(r.Silent) > 0 {
			t.Errorf("the report for the last days misses %q, want nothing", r.Silent)
		}
		r, err := Read(t.Context(), Sources{Storages: []Storage{store}}, Query{})
		must(t, err)
		if n := len(r.Silent); n == 0 || n+int(r.Total.Runs) != 22 || !strings.HasPrefix(r.Silent[0], "2000-01-01 at broker b (dropped early") {
			t.Errorf("the month has %d runs and misses %q, want each of 22 days counted or named, the oldest among these", r.Total.Runs, r.Silent)
		}
		if got := board.Problems(); len(got) != 1 {
			t.Errorf("Problems() = %v, want the dropped days", got)
		}
	})
}

func TestLostPageIsNamed(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		b := newBook("host-1", t.TempDir(), store)
		b.ran("mail", "", 1)
		must(t, b.Write(t.Context()))
		must(t, store.Bucket.Delete(t.Context(), b.draft.page(wholeDay, 0).key()))
		if r := expect(t, Query{}, "", store); len(r.Silent) != 1 || !strings.HasPrefix(r.Silent[0], "host-1") {
			t.Errorf("Silent = %q, want the host whose page is lost", r.Silent)
		}
	})
}

func TestCustomersAndWritesAreBounded(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		b := newBook("a", t.TempDir(), store)
		b.ran("flood", "known", 1)
		must(t, b.Write(t.Context()))
		for i := range maxCustomersOfJob + 9 {
			b.ran("flood", fmt.Sprint(i), 1)
		}
		must(t, b.Write(t.Context()))
		store.puts = 0
		must(t, b.Write(t.Context()))
		b.ran("flood", "known", 1)
		must(t, b.Write(t.Context()))
		if store.puts != 3 {
			t.Errorf("an idle round and one run have caused %d writes, want 3: the head and a page of the day and of the hour", store.puts)
		}
		b.ran("mail", "acme", 1)
		b.add(entry{Account: Account{"q", "flood", "owner", "", ""}}, Use{Runs: 1, CPU: time.Millisecond})
		b.Close(t.Context())
		for customer, want := range map[string]string{Others: "10 10", "known": "2 2", "acme": "1 1", "owner": "1 1"} {
			expect(t, Query{Customer: customer, By: "customer"}, customer+" "+want, store)
		}
	})
}

// These bytes stand for what this release has stored. They must stay readable.
func TestFormat(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		put := func(p part, text string) {
			data, err := encode(rawJSON(text))
			must(t, err)
			must(t, store.put(t.Context(), p, data))
		}
		r := record{dayOf(time.Now()), "ID"}
		put(part{r, "day-0"}, `{"lines":[{"queue":"q","job":"mail","customer":"acme","runs":2,"cpu":1500000}]}`)
		put(part{r, "head"}, `{"process":"P","host":"h","writes":1,"written":"2000-01-01T00:00:00Z","final":true,"pages":{"day":1}}`)
		expect(t, Query{}, "mail acme 2 1.5", store)
		put(part{r, "head"}, `{"format":2}`)
		if got := expect(t, Query{}, "", store).Silent; len(got) != 1 || !strings.Contains(got[0], "format 2") {
			t.Errorf("with a newer head, Silent = %q, want its format", got)
		}
	})
}

type rawJSON string

func (r rawJSON) MarshalJSON() ([]byte, error) { return []byte(r), nil }

func TestWrongQueries(t *testing.T) {
	for want, q := range map[string]Query{
		`month: "May" is not a month`:   {Month: "May"},
		"month: does not work with":     {Month: "last", Since: "1h"},
		"until: needs since":            {Until: "1h"},
		`since: "2026" is not a time`:   {Since: "2026"},
		"since: is not before the end":  {Since: "1h", Until: "2h"},
		"usage is kept for 400 days":    {Month: "1999-01"},
		`by: "host" is not one of`:      {By: "job,host"},
		`top: "0" is not a number abov`: {Top: "0"},
	} {
		if _, err := Read(t.Context(), Sources{}, q); !errors.Is(err, drivers.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("Read(%s) = %v, want an error with %q", q.Values().Encode(), err, want)
		}
	}
}
