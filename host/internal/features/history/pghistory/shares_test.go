package pghistory_test

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// withShares returns a new host's store, in which all jobs but "ours" belong to plans.
func withShares(t *testing.T, url string, keep time.Duration, maximum int64) *pghistory.Store {
	s := pghistory.New(pghistory.Options{URL: url, Schema: "h", Keep: keep, Max: maximum,
		Texts: func(r *ledger.Row) (int64, bool) { return 1 << 30, r.Job != "ours" }})
	t.Cleanup(s.Close)
	return s
}

// tenRuns is the max with which a customer can add ten runs of runsOf in a day, if a day is kept.
const tenRuns = 8 * 1_010_000

func runsOf(customer, job, worker string, n int, finished time.Time) (rows []ledger.Row) {
	for range n {
		rows = append(rows, ledger.Row{ID: "m", Queue: "q", Job: job, Customer: customer, Worker: worker, Outcome: "success", Finished: finished,
			Result: []byte(strings.Repeat("x", 100_000))})
	}
	return rows
}

func TestShareOfADay(t *testing.T) {
	for keep, want := range map[time.Duration]int64{day: 1240 / 8, 36 * time.Hour: 1240 / 12, 30 * day: 10} {
		checktest.Equal(t, fmt.Sprint("Share() with keep ", keep), pghistory.Options{Max: 1240, Keep: keep}.Share(), want)
	}
}

func TestHostsKeepACustomerWithinItsShare(t *testing.T) {
	t.Parallel()
	server, now := pgtest.Shared(t), time.Now().Truncate(time.Second)
	migrated(t, server.URL)
	server.Exec("DROP TABLE h.shares, h.counted") // an older host has made the schema
	checktest.Equal(t, "the counts without their table", len(checktest.Must(storeAt(t, server.URL, day).Counted(t.Context(), ledger.Filter{}))(t)), 0)
	var sending sync.WaitGroup
	for _, customers := range [][]string{{"eve", "bob"}, {"bob", "eve"}, {"eve", "ann"}} {
		rows := runsOf("eve", "ours", "a", 5, now)
		for _, customer := range customers {
			rows = append(rows, runsOf(customer, "job", customers[0], 8, now)...)
		}
		s, l := withShares(t, server.URL, day, tenRuns), ledgerWith(t, rows)
		sending.Go(func() {
			if err := send(t.Context(), s, l); err != nil {
				t.Error(err)
			}
		})
	}
	sending.Wait()
	restarted := withShares(t, server.URL, day, tenRuns)
	check(t, send(t.Context(), restarted, ledgerWith(t, runsOf("eve", "job", "a", 1, now))))
	checktest.Prints(t, "the runs", server.Query("SELECT customer, job, count(*) FROM h.runs GROUP BY 1, 2 ORDER BY 1, 2"),
		"ann|job|8\nbob|job|10\neve|job|10\neve|ours|15")
	checktest.Prints(t, "the counts", asJSON(t, checktest.Must(restarted.Counted(t.Context(), ledger.Filter{}))(t)),
		asJSON(t, []pghistory.Counted{{Customer: "eve", Queue: "q", Job: "job", Runs: 15, First: now, Last: now},
			{Customer: "bob", Queue: "q", Job: "job", Runs: 6, First: now, Last: now}}))
	checktest.Prints(t, "the runs in the charts", server.Query("SELECT sum((outcomes ->> 'success')::int) FROM h.periods WHERE step = 3600 AND job = ''"), 64)

	check(t, send(t.Context(), withShares(t, server.URL, day, 0), ledgerWith(t, runsOf("eve", "free", "a", 11, now))))
	checktest.Prints(t, "the runs without max", server.Query("SELECT count(*) FROM h.runs WHERE job = 'free'"), 11)

	server.Exec("UPDATE h.shares SET day = day - interval '4 days'; UPDATE h.counted SET day = day - interval '4 days' WHERE customer = 'eve'")
	check(t, restarted.Tidy(t.Context()))
	checktest.Prints(t, "what stays of old days", server.Query("SELECT account FROM h.shares UNION SELECT customer FROM h.counted"), "bob")
}

func TestGreedyCustomerDropsNoDay(t *testing.T) {
	const days, maximum = 3, 8 << 20
	random := func(n int) (text string) {
		for len(text) < n {
			text += rand.Text()
		}
		return text[:n]
	}
	for name, change := range map[string]func(*ledger.Row){
		"bare runs":                func(*ledger.Row) {},
		"long names":               func(r *ledger.Row) { r.ID, r.Alias, r.Key = random(900), random(900), random(900) },
		"runs of over half a page": func(r *ledger.Row) { r.Log = random(4100) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, now := pgtest.Shared(t), time.Now()
			migrated(t, server.URL)
			rows := runsOf("acme", "job", "a", 1, now.Add(-days*day+time.Minute))
			for i := range 1500 * (days + 1) {
				r := ledger.Row{ID: random(26), Queue: "q", Job: "poll", Customer: "eve", Tree: random(26), Outcome: "delay", Settlement: ledger.Delayed,
					Finished: now.Add(-time.Duration(i/1500) * (day - time.Minute))}
				change(&r)
				rows = append(rows, r)
			}
			s := withShares(t, server.URL, days*day, maximum)
			check(t, send(t.Context(), s, ledgerWith(t, rows)))
			check(t, s.Tidy(t.Context()))
			checktest.Prints(t, "the other customer's runs", server.Query("SELECT count(*) FROM h.runs WHERE customer = 'acme'"), 1)
			if size := s.Size(); size < maximum/8 || size > maximum*2/3 {
				t.Errorf("Size() = %d, want an eighth to two thirds of %d", size, maximum)
			}
			checktest.Prints(t, "the days with counted runs", server.Query("SELECT count(*) >= "+strconv.Itoa(days)+" FROM h.counted"), "t")
		})
	}
}

func TestErasureLeavesNoNameAndGivesNoNewShare(t *testing.T) {
	t.Parallel()
	server, now := pgtest.Shared(t), time.Now()
	migrated(t, server.URL)
	s := withShares(t, server.URL, day, tenRuns)
	add := func(job, worker string, n int) {
		check(t, send(t.Context(), s, ledgerWith(t, runsOf("eve", job, worker, n, now))))
	}
	erase := func(e pghistory.Erasure) string {
		e.Customer = "eve"
		checktest.Must(s.Erase(t.Context(), e))(t)
		return server.Query("SELECT string_agg(job || '/' || worker, ' ' ORDER BY job, worker) FROM h.counted")
	}
	add("one", "a", 11)
	add("one", "b", 1)
	add("two", "a", 1)
	checktest.Prints(t, "the counts after a preview", erase(pghistory.Erasure{Until: now, Covers: everyJob, DryRun: true}), "one/a one/b two/a")
	checktest.Prints(t, "after an earlier erasure", erase(pghistory.Erasure{Until: now.Add(-time.Second), Covers: everyJob, KeepShare: true}), "one/a one/b two/a")
	checktest.Prints(t, "after that of one host and job",
		erase(pghistory.Erasure{Until: now, Workers: []string{"a"}, Covers: func(_, job string) bool { return job == "one" }}), "one/b two/a")
	checktest.Prints(t, "after the customer's own", erase(pghistory.Erasure{Until: now, Covers: everyJob, KeepShare: true}), "")
	checktest.Prints(t, "the accounts with the name", server.Query("SELECT count(*) FROM h.shares AS s WHERE s::text LIKE '%eve%'"), 0)
	add("one", "a", 1)
	checktest.Prints(t, "the runs of a customer that has erased itself", server.Query("SELECT count(*) FROM h.runs"), 0)
	checktest.Prints(t, "the counts after the operator's erasure", erase(pghistory.Erasure{Until: now, Covers: everyJob}), "")
	add("one", "a", 1)
	checktest.Prints(t, "the runs of the next customer with the name", server.Query("SELECT count(*) FROM h.runs"), 1)
}
