package meter

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
)

// shelve stores a record of today with one page.
func shelve(t *testing.T, s Storage, id string, h head, lines ...line) {
	t.Helper()
	r := record{dayOf(time.Now()), id}
	h.Pages = map[string]int{wholeDay: 1}
	must(t, putAll(t.Context(), s,
		map[part][]byte{r.head(): checktest.Must(encode(h))(t), r.page(wholeDay, 0): checktest.Must(encode(page{lines}))(t)}))
}

func oneRun(queue, job, customer string, ms time.Duration) line {
	return line{Account{queue, job, customer, "", ""}, Use{Runs: 1, CPU: ms * time.Millisecond}}
}

func TestReportSelectsGroupsAndSorts(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		shelve(t, store, "1", head{Writes: 1, Final: true}, oneRun("r", "mail", "acme", 1), oneRun("q", "mail", "eve", 1),
			oneRun("q", "pdf", "acme", 1),
			oneRun("q", "mail", "acme", 1), oneRun("q", "zip", "zoo", 2))
		const all = "q zip zoo 1 2, q mail acme 1 1, r mail acme 1 1, q mail eve 1 1, q pdf acme 1 1"
		checktest.Equal(t, "More", expect(t, Query{By: "customer, job,queue", Top: "5"}, all, store).More, 0)
		checktest.Equal(t, "More", expect(t, Query{By: "customer,job,queue", Top: "2"}, "q zip zoo 1 2, q mail acme 1 1", store).More, 3)
		expect(t, Query{Queue: "r"}, "mail acme 1 1", store)
		expect(t, Query{Job: "mail", Customer: "acme"}, "mail acme 2 2", store)
		r := expect(t, Query{Visible: func(a Account) bool { return a.Customer == "eve" }}, "mail eve 1 1", store)
		checktest.Equal(t, "the total of what is visible", r.Total, Sum{Runs: 1, CPUMS: 1})
		checktest.Equal(t, "the columns", [][]string{Query{By: "customer,day"}.Groupings(), Query{}.Groupings()},
			[][]string{{"day", "customer"}, {"job", "customer"}})
	})
}

func TestReportTellsStartsFromRuns(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		start := line{Account{Job: "mail"}, Use{CPU: 2500 * time.Microsecond, HostStarts: 4 * time.Millisecond}}
		shelve(t, store, "1", head{Writes: 1, Final: true}, oneRun("q", "mail", "", 1), start, start)
		sum := Sum{Runs: 1, CPUMS: 6, OutsideMS: 5, HostStartsMS: 8}
		checktest.Equal(t, "the report", expect(t, Query{}, "mail 1 6", store),
			Report{Since: dayOf(time.Now()), Until: dayOf(time.Now()).AddDate(0, 1, 0),
				Items: []Item{{Group{Account: Account{Job: "mail"}}, false, sum}}, Total: sum})
	})
}

func TestReportNamesHostsThatWereCutShort(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		at := func(hour time.Duration) time.Time { return dayOf(time.Now()).Add(hour * time.Hour) }
		for name, h := range map[string]head{"second": {Written: at(2)}, "first": {Written: at(1)}, "third": {Written: at(3)},
			"stopped": {Written: at(1), Final: true}, "runs": {Written: at(1)}, "after the period": {Written: at(4)}} {
			h.Writes, h.Host, h.Process = 1, name, "process "+name
			shelve(t, store, name, h)
		}
		from := Sources{Storages: []Storage{store}, Running: []string{"process runs"}, Silent: []string{"z", "a"}}
		r := checktest.Must(Read(t.Context(), from, Query{Since: "2000-01-01", Until: "2000-01-01T04:00:00Z"}))(t)
		checktest.Equal(t, "CutShort", r.CutShort, []CutShort{{"first", at(1)}, {"second", at(2)}, {"third", at(3)}})
		checktest.Equal(t, "Silent", r.Silent, []string{"a", "z"})
	})
}

func TestReportTakesTheNewestCopyOfARecord(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		dir := Dir(t.TempDir())
		for id, writes := range map[string][2]int{"dir": {2, 1}, "store": {1, 2}, "same": {1, 1}} {
			shelve(t, dir, id, head{Writes: writes[0]}, oneRun("q", id, "from-dir", 1))
			shelve(t, store, id, head{Writes: writes[1]}, oneRun("q", id, "from-store", 1))
		}
		expect(t, Query{}, "dir from-dir 1 1, same from-dir 1 1, store from-store 1 1", dir, store)
	})
}

func TestReportAsksAFailedStorageNoFurther(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		dir, away := Dir(t.TempDir()), spyOn(store, "records")
		shelve(t, dir, "1", head{Writes: 1}, oneRun("q", "mail", "", 1))
		time.Sleep(30 * day)
		checktest.Equal(t, "Silent", expect(t, Query{}, "mail 1 1", away, dir).Silent, []string{"broker b (no answer)"})
		if asked := len(away.took("records")); asked > daysAtOnce {
			t.Errorf("a storage that fails was asked for %d days, want at most %d", asked, daysAtOnce)
		}
	})
}

func TestReportReadsTomorrowForAClockThatIsAhead(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		for _, c := range []struct {
			wait time.Duration
			q    Query
			days int
		}{{0, Query{}, 1}, {1, Query{}, 2}, {0, Query{Since: "1999-12-30", Until: "2000-01-01"}, 2}} {
			time.Sleep(c.wait)
			storage := spyOn(store)
			expect(t, c.q, "", storage)
			checktest.Equal(t, fmt.Sprintf("the days of %+v", c), len(storage.took("records")), c.days)
		}
	})
}

func TestReportRefusesTooManyGroups(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		dir, lines := Dir(t.TempDir()), make([]line, maxItems+1)
		for i := range lines {
			lines[i].Job = strconv.Itoa(i)
		}
		shelve(t, dir, "1", head{Writes: 1}, lines...)
		if _, err := Read(t.Context(), Sources{Storages: []Storage{dir}}, Query{}); !errors.Is(err, drivers.ErrInvalid) {
			t.Errorf("Read() of %d groups = %v, want ErrInvalid", len(lines), err)
		}
	})
}

func TestBoundsOfAPeriod(t *testing.T) {
	now := time.Date(2026, 3, 31, 12, 30, 0, 0, time.UTC)
	for _, c := range []struct {
		q    Query
		want string
	}{
		{Query{Month: "this"}, "2026-03-01 00 to 2026-04-01 00 false"},
		{Query{Month: "last"}, "2026-02-01 00 to 2026-03-01 00 false"},
		{Query{Month: "2025-02"}, "2025-02-24 00 to 2025-03-01 00 false"},
		{Query{Since: "2026-03-23T05:00:00Z", Until: "2026-03-24T05:00:00Z"}, "2026-03-23 00 to 2026-03-24 05 true"},
		{Query{Since: "2025-01-01", Until: "2025-02-24T00:00:01Z"}, "2025-02-24 00 to 2025-02-25 00 true"},
		{Query{Since: "2025-01-01", Until: "2025-02-24"}, "since: usage is kept for 400 days, and the period is older"},
		{Query{Since: "2026-03-01", Until: "2026-03-01"}, "since: is not before the end"},
		{Query{Since: "2026-03-01", Until: "soon"}, `until: "soon" is not a time`},
		{Query{Month: "last", Until: "2026-03-01"}, "month: does not work with since or until"},
		{Query{Since: "+0"}, `since: "+0" is not a time`},
	} {
		p, err := c.q.period(now)
		got := fmt.Sprintf("%s to %s %v", p.since.Format("2006-01-02 15"), p.until.Format("2006-01-02 15"), p.widened)
		if err != nil {
			got = err.Error()
		}
		checktest.Equal(t, "the period of "+c.q.Values().Encode(), got[:min(len(got), len(c.want))], c.want)
	}
	checktest.Equal(t, "the parameters",
		Query{Month: "1", Since: "2", Until: "3", By: "4", Top: "5", Queue: "6", Job: "7"}.Values().Encode(),
		"by=4&job=7&month=1&queue=6&since=2&top=5&until=3")
}

func TestLivesOfANameStayApart(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		life := ownership.Life{After: time.Now()}
		b := newBook("a", t.TempDir(), store)
		b.ran("mail", "acme", 30)
		b.ran("mail", ownership.Former("acme"), 20)
		b.add(entry{Account: Account{Queue: "q", Job: "mail", Customer: "acme", Life: life.ID()}}, Use{Runs: 1, CPU: 10 * time.Millisecond})
		must(t, b.Write(t.Context()))
		erased := func(q Query) (all []bool) {
			q.Lives = func(string) ownership.Life { return life }
			r, err := Read(t.Context(), Sources{Storages: []Storage{store}}, q)
			must(t, err)
			for _, item := range r.Items {
				all = append(all, item.Erased)
			}
			return all
		}
		checktest.Equal(t, "which items are erased", erased(Query{}), []bool{true, true, false})
		checktest.Equal(t, "the same for the present customer", erased(Query{Present: true}), []bool{false})
		checktest.Equal(t, "the same for one name by plan", erased(Query{Customer: "acme", By: "plan"}), []bool{true, false})
		checktest.Equal(t, "the same by job", erased(Query{By: "job"}), []bool{false})
	})
}
