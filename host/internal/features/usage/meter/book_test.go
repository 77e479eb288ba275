package meter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

var errAway = errors.New("no answer")

// spy is a storage that notes its calls, such as "put head". A call fails if fault returns an error for it.
type spy struct {
	Storage
	calls chan string
	fault func(call string) error
}

func spyOn(s Storage, failing ...string) *spy {
	return &spy{Storage: s, calls: make(chan string, 1000), fault: func(call string) error {
		if slices.Contains(failing, call) {
			return errAway
		}
		return nil
	}}
}

func (s *spy) note(call string) error {
	s.calls <- call
	return s.fault(call)
}

// took returns the calls with a prefix since the last time.
func (s *spy) took(prefix string) (calls []string) {
	for len(s.calls) > 0 {
		if call := <-s.calls; strings.HasPrefix(call, prefix) {
			calls = append(calls, call)
		}
	}
	return calls
}

func (s *spy) records(ctx context.Context, day time.Time) ([]string, error) {
	if err := s.note("records"); err != nil {
		return nil, err
	}
	return s.Storage.records(ctx, day)
}

func (s *spy) get(ctx context.Context, p part) ([]byte, error) {
	if err := s.note("get " + p.name); err != nil {
		return nil, err
	}
	return s.Storage.get(ctx, p)
}

func (s *spy) put(ctx context.Context, p part, data []byte) error {
	if err := s.note("put " + p.name); err != nil {
		return err
	}
	return s.Storage.put(ctx, p, data)
}

func (s *spy) tidy(context.Context, time.Time) error { return s.note("tidy") }

func logged(b *Book) *checktest.Log {
	log := &checktest.Log{}
	b.o.Logger = log.Logger()
	return log
}

func TestRoundWritesChangedPagesAndThenTheHead(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		storage := spyOn(store)
		b := newBook("a", t.TempDir(), storage)
		round := func(want ...string) {
			t.Helper()
			must(t, b.Write(t.Context()))
			got := storage.took("")
			if len(got) > 0 {
				slices.Sort(got[:len(got)-1])
			}
			checktest.Equal(t, "the calls of a round", got, want)
		}
		round()
		for i := range pageLines {
			b.ran("mail", fmt.Sprint(i), 1)
		}
		round("put 00-0", "put day-0", "put head")
		round()
		b.ran("mail", "next", 1)
		round("get head", "put 00-1", "put day-1", "put head")
		b.ran("mail", "0", 1)
		time.Sleep(time.Hour)
		round("get head", "put 00-0", "put day-0", "put head")
		b.ran("mail", "next", 1)
		round("get head", "put 01-0", "put day-1", "put head")
		r := b.draft.record
		checktest.Equal(t, "the head", checktest.Must(readHead(t.Context(), store, r))(t),
			head{Process: "a", Host: "a", Writes: 4, Written: time.Now().UTC(), Pages: map[string]int{"day": 2, "00": 2, "01": 1}})
		checktest.Equal(t, "the store has gone back", b.restored.Load(), false)
		expect(t, Query{By: "job"}, "mail 1003 1003", store)
		expect(t, Query{By: "job", Since: "2000-01-01", Until: "2000-01-01T01:00:00Z"}, "mail 1002 1002", store)
		time.Sleep(day)
		round("get head", "put head")
		checktest.Equal(t, "the head is final after its day", checktest.Must(readHead(t.Context(), store, r))(t).Final, true)
		round()
	})
}

func TestFailedWritesAreLoggedOnceAndRepeated(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		storage := spyOn(store)
		b := newBook("a", t.TempDir(), storage)
		log := logged(b)
		const warning = `could not store the usage of processor time, trying again" at="broker b"`
		for _, step := range []struct {
			err  error
			logs string
		}{{errAway, warning}, {errAway, ""}, {nil, ""}, {context.Canceled, ""}, {nil, ""}, {errAway, warning}, {nil, ""}} {
			storage.fault = func(string) error { return step.err }
			b.ran("mail", "", 1)
			if err := b.Write(t.Context()); !errors.Is(err, step.err) || (err != nil && err.Error() != "broker b: "+step.err.Error()) {
				t.Errorf("Write() = %v, want %v with the broker's name", err, step.err)
			}
			log.Expect(t, step.logs)
			checktest.Equal(t, "the store has gone back", b.restored.Load(), false)
		}
		expect(t, Query{}, "mail 7 7", store)
		must(t, store.Bucket.Delete(t.Context(), b.draft.record.head().key()))
		b.ran("mail", "", 1)
		must(t, b.Write(t.Context()))
		checktest.Equal(t, "the store has gone back after it has lost the head", b.restored.Load(), true)
	})
}

func TestBookWritesAtEachTenthSecondOfTheClock(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		time.Sleep(3 * time.Second)
		b := newBook("a", t.TempDir(), store)
		go b.Run(t.Context())
		b.ran("mail", "", 1)
		for _, step := range []struct {
			wait time.Duration
			want string
		}{{7*time.Second - 1, ""}, {1, "mail 1 1"}} {
			time.Sleep(step.wait)
			synctest.Wait()
			expect(t, Query{}, step.want, store)
		}
	})
}

func TestSendersCannotNameCustomersWithoutEnd(t *testing.T) {
	b := NewBook(Options{})
	for i := range 2*maxCustomers + 2 {
		b.ran("mail", fmt.Sprint(i), 1)
	}
	b.ran("mail", "0", 1)
	owner := entry{Account: Account{"q", "mail", "owner", "", ""}}
	b.add(owner, Use{Runs: 1})
	runs := func(customer string) int64 { return b.recent[entry{Account{"q", "mail", customer, "", ""}, true}].Runs }
	checktest.Equal(t, "the runs of the others, of a known customer and of an owner",
		[]int64{runs(Others), runs("0"), b.recent[owner].Runs},
		[]int64{2, 2, 1})

	d := &draft{totals: map[string]*totals{wholeDay: newTotals()}, customers: map[string]int{}, named: maxCustomers - 1}
	for _, job := range []string{"a", "b"} {
		d.add(entry{Account{"q", job, "acme", "", ""}, true}, Use{Runs: 1})
	}
	checktest.Equal(t, "the lines of a full day", d.totals[wholeDay].lines,
		[]line{{Account{"q", "a", "acme", "", ""}, Use{Runs: 1}}, {Account{"q", "b", Others, "", ""}, Use{Runs: 1}}})
}

func TestWhatAHostCopiesToAStore(t *testing.T) {
	all := []string{"put 00-0", "put day-0", "put head"}
	type scene struct {
		*testing.T
		store *flakyStore
		book  *Book // has written r
		r     record
	}
	lose := func(s scene) { must(s.T, s.store.Bucket.Delete(s.Context(), s.r.page(wholeDay, 0).key())) }
	unlist := func(s scene) { must(s.T, s.store.Bucket.Delete(s.Context(), dayKey(s.r.day))) }
	headWith := func(writes int) func(scene) {
		return func(s scene) {
			must(s.T, s.store.put(s.Context(), s.r.head(), checktest.Must(encode(head{Writes: writes}))(s.T)))
		}
	}
	damage := func(name string) func(scene) {
		return func(s scene) { must(s.T, s.book.o.Dir.put(s.Context(), part{s.r, name}, []byte("damaged"))) }
	}
	drop := func(s scene) { must(s.T, s.store.dropDay(s.Context(), s.r.day, []string{s.r.id})) }
	for name, c := range map[string]struct {
		change  func(scene)
		after   time.Duration
		failing string
		want    []string
		fails   bool
	}{
		"all is there":          {change: func(scene) {}},
		"a lost page":           {change: lose, after: inspectFor, want: []string{"put day-0"}},
		"a lost page, too late": {change: lose, after: inspectFor + 1},
		"a lost list":           {change: unlist, after: catchUpFor, want: all},
		"a lost list, too late": {change: unlist, after: catchUpFor + 1},
		"an older head":         {change: headWith(0), after: 3 * day, want: all},
		"a newer head":          {change: headWith(2)},
		"a dropped day":         {change: drop},
		"a damaged page":        {change: damage("day-0")},
		"a damaged head":        {change: damage("head"), fails: true},
		"an unreadable list":    {change: lose, failing: "records", fails: true},
		"an unreadable head":    {change: lose, failing: "get head", fails: true},
		"an unreadable page":    {change: lose, failing: "get day-0", fails: true},
		"a refused page":        {change: lose, failing: "put day-0", want: []string{"put day-0"}, fails: true},
		"a file without a head": {change: func(s scene) { unlist(s); must(s.T, os.Remove(s.book.o.Dir.path(s.r.head()))) }},
		"an outdated directory": {change: func(s scene) { unlist(s); s.book.outlets[0].failing = true }},
		"another process's files": {want: all, change: func(s scene) {
			unlist(s)
			s.book.outlets[0].failing, s.book.o.Process = true, "next"
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withStore(t, func(t *testing.T, store *flakyStore) {
				b := newBook("a", t.TempDir(), store)
				b.ran("mail", "", 1)
				must(t, b.Write(t.Context()))
				c.change(scene{t, store, b, b.draft.record})
				time.Sleep(c.after)
				to := spyOn(store, c.failing)
				if err := b.catchUp(t.Context(), to); (err != nil) != c.fails {
					t.Errorf("catchUp() = %v, want an error: %v", err, c.fails)
				}
				checktest.Equal(t, "the writes", slices.Sorted(slices.Values(to.took("put"))), c.want)
			})
		})
	}
}

func TestHostTendsItsStorages(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		dir := Dir(t.TempDir())
		earlier := newBook("earlier", string(dir), store)
		earlier.ran("mail", "", 1)
		earlier.Close(t.Context())
		old := part{record{dayOf(time.Now().Add(-keepDays - day)), "id"}, headPart}
		must(t, dir.put(t.Context(), old, nil))
		isThere := func() bool {
			_, err := os.Stat(dir.path(old))
			return err == nil
		}
		works, fails := spyOn(store), spyOn(store, "tidy", "records")
		b := newBook("a", string(dir), works)
		log := logged(b)
		go b.tend(t.Context())
		pass := func(d time.Duration, s *spy, lists int) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			checktest.Equal(t, fmt.Sprint("the comparisons with the store after ", d), len(s.took("records")), lists)
		}
		pass(0, works, 1)
		checktest.Equal(t, "an old file is there after the start", isThere(), false)
		must(t, dir.put(t.Context(), old, nil))
		pass(catchUpEvery-1, works, 0)
		pass(1, works, 1)
		b.restored.Store(true)
		pass(2*time.Minute, works, 1)
		for range 22 {
			pass(time.Hour, works, 1)
		}
		checktest.Equal(t, "an old file is there within a day", isThere(), true)
		pass(time.Hour, works, 1)
		checktest.Equal(t, "an old file is there after a day", isThere(), false)
		log.Expect(t, "")

		b = newBook("b", string(dir), fails)
		log = logged(b)
		go b.tend(t.Context())
		pass(2*time.Minute, fails, 3)
		for _, warning := range []string{"could not keep room", "could not copy earlier usage"} {
			checktest.Equal(t, "the warnings "+warning, strings.Count(log.String(), warning), 3)
		}
	})
}

func TestDirectoryThatCannotBeReadIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "file")
		must(t, os.WriteFile(file, nil, 0o600))
		b := NewBook(Options{Dir: Dir(filepath.Join(file, "\x00"))})
		log := logged(b)
		go b.tend(t.Context())
		synctest.Wait()
		log.Expect(t, "could not delete old usage")
	})
}
