package history

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// second returns a time on the clock of a bubble.
func second(n time.Duration) time.Time {
	return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Add(n * time.Second)
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (s *site) entries() []entry {
	s.Helper()
	all, _, err := readRoster(s.Context(), s.bucket.Bucket)
	check(s.T, err)
	return all
}

func (s *site) storeRoster(text string) {
	check(s.T, s.bucket.Put(s.Context(), []byte("ledgers"), []byte(text), 0))
}

func TestHostRenewsItsEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, shared, "")
		a := s.host("a").start()
		noted := func(after time.Duration, want time.Time) {
			t.Helper()
			pass(after)
			all := s.entries()
			if len(all) != 1 || !all[0].Noted.Equal(want) {
				t.Fatalf("at %v, the roster has %+v, want one entry of %v", time.Now(), all, want)
			}
		}
		noted(29*time.Second, second(0))
		noted(2*time.Second, second(30))
		a.record(success("first"))
		noted(2*time.Second, second(32))
		a.record(success("second"))
		noted(2*time.Second, second(32))
		s.bucket.away.Store(true)
		check(t, a.ledger.NoteGap(t.Context(), ledger.Gap{Kind: ledger.Dropped, From: second(1), Until: second(2)}))
		noted(2*time.Second, second(32))
		a.log.Expect(t, "could not note this host's ledger in the roster")
		s.bucket.away.Store(false)
		noted(2*time.Second, second(38))

		a.ledger.Record(success("not written yet"))
		a.stop()
		a.log.Expect(t, "")
		about := checktest.Must(a.ledger.Describe(t.Context()))(t)
		checktest.Equal(t, "the last run", about.Last, second(39))
		checktest.Equal(t, "the roster", s.entries(),
			[]entry{{About: about, Host: "a", Process: "process of a", Noted: second(39), Stopped: true}})
	})
}

func TestOnlyARunningHostOnASharedBrokerHasAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for driver, want := range map[string]int{shared: 1, alone: 0, bare: 0} {
			s := newSite(t, driver, "")
			s.host("never started").stop()
			s.command(s.newLedger()).stop()
			s.host("a").start().stop()
			checktest.Equal(t, "the entries at a broker of the kind "+driver, len(s.entries()), want)
		}
		s := newSite(t, shared, "")
		checktest.Equal(t, "a command and a host without a ledger have work",
			[]bool{s.command(nil).part.Run != nil, newSite(t, shared, "ledger.driver = 'none'").host("a").part.Run != nil}, []bool{false, false})
	})
}

// This text stands for what this release has stored. It must stay readable.
func TestStoredRoster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, shared, "")
		s.storeRoster(`{"format":1,"ledgers":[{"id":"L","first":"1999-12-31T10:00:00Z","last":"1999-12-31T11:00:00Z",
			"host":"old","process":"P","noted":"1999-12-31T12:00:00Z","stopped":true,"handed_over":true}]}`)
		checktest.Equal(t, "the roster", s.entries(),
			[]entry{{About: ledger.About{ID: "L", First: second(-14 * 3600), Last: second(-13 * 3600)},
				Host: "old", Process: "P", Noted: second(-12 * 3600), Stopped: true, HandedOver: true}})

		s.storeRoster(`{"format":2}`)
		a := s.host("a").start()
		pass(time.Second)
		checktest.Equal(t, "what an answer lacks", a.lacks(ledger.Filter{}),
			[]string{"the store does not say now whether hosts are gone or have lost runs"})
		a.stop()
		a.log.Expect(t, "could not note in the roster that this host stops")
		checktest.Equal(t, "a newer roster", string(checktest.Must(s.bucket.Get(t.Context(), []byte("ledgers")))(t)), `{"format":2}`)
	})
}

func TestRosterForgetsLedgersWhoseRunsNeedNotBeKept(t *testing.T) {
	for setting, keep := range map[time.Duration]time.Duration{2 * day: 2 * day, 0: maxKeep} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, shared, "")
			s.config.Ledger.Keep = setting
			until := func(id string, last time.Time) entry {
				return entry{About: ledger.About{ID: id, Last: last}, Host: id, Stopped: true}
			}
			oldest := time.Now().Add(-keep)
			s.storeRoster(string(checktest.Must(json.Marshal(rosterValue{[]entry{until("old", oldest.Add(-1)),
				until("kept", oldest)}}))(t)))
			s.host("a").start()
			pass(time.Second)
			var hosts []string
			for _, e := range s.entries() {
				hosts = append(hosts, e.Host)
			}
			checktest.Equal(t, fmt.Sprint("the hosts if the ledger keeps ", setting), hosts, []string{"kept", "a"})
		})
	}
}

func TestWhichChangesOtherHostsMustLearnAtOnce(t *testing.T) {
	before := entry{About: ledger.About{ID: "l"}}
	for _, a := range []ledger.About{{ID: "other"}, {ID: "l", First: second(1)}, {ID: "l", Deleted: second(1)}, {ID: "l", Full: true},
		{ID: "l", Gaps: make([]ledger.Gap, 1)}} {
		if after := (entry{About: a}); after.losses() == before.losses() {
			t.Errorf("the change to %+v waits for the next renewal", a)
		}
	}
}

func TestShortenedRosterCoversWhatTheDatabaseLacks(t *testing.T) {
	stopped := func(first, last time.Duration) entry {
		return entry{About: ledger.About{First: second(first), Last: second(last)}, Stopped: true}
	}
	all := make([]entry, 20)
	copy(all, []entry{stopped(5, 9), stopped(3, 4), {Stopped: true}, stopped(1, 20), stopped(6, 7), stopped(0, 30)})
	all[3].HandedOver = true
	sum := entry{About: ledger.About{ID: earlierHosts, First: second(3), Last: second(9)}, Host: earlierHosts, Stopped: true}
	checktest.Equal(t, "twenty entries", shortened(all), append([]entry{sum}, all[5:]...))
	checktest.Equal(t, "three entries", shortened(all[:3]), []entry{sum, all[2]})

	huge := entry{Host: strings.Repeat("x", maxRoster), About: ledger.About{ID: "huge"}}
	var v rosterValue
	check(t, json.Unmarshal(checktest.Must(withEntry(all[:3], huge, time.Time{}))(t), &v))
	checktest.Equal(t, "the entries beside one that fills the roster", len(v.Ledgers), 2)
}

func TestLatestNoteAboutALedgerCounts(t *testing.T) {
	s := newSite(t, shared, "")
	note := func(id, host string, at time.Duration) string {
		return string(checktest.Must(json.Marshal(entry{About: ledger.About{ID: id}, Host: host, Noted: second(at)}))(t))
	}
	s.storeRoster(fmt.Sprintf(`{"ledgers":[%s,%s]}`, note("1", "broker", 2), note("2", "broker", 1)))
	inStore := map[string]pghistory.Ledger{"1": {Entry: []byte(note("1", "database", 1))}, "2": {Entry: []byte(note("2", "database", 2))},
		"3": {Entry: []byte(note("3", "database", 0))}, "4": {}}
	r, hosts := s.command(nil).roster, map[string]string{}
	for id, e := range checktest.Must(r.read(t.Context(), inStore))(t) {
		hosts[id] = e.Host
	}
	checktest.Equal(t, "where the notes are from", hosts, map[string]string{"1": "broker", "2": "database", "3": "database"})
	if _, err := r.read(t.Context(), map[string]pghistory.Ledger{"1": {Entry: []byte("{")}}); err == nil {
		t.Error("read() of a damaged note = nil, want an error")
	}
}

// The broker keeps no values, so only the database can tell one host about another.
func TestRosterReachesTheDatabase(t *testing.T) {
	t.Parallel()
	s := siteWithDatabase(t).migrated()
	a, asking := s.host("a"), s.command(nil)
	a.HoldUntil(make(chan struct{})) // so the database lacks the run
	a.record(success("m"))
	a.start()
	const hosts = "SELECT entry::json ->> 'host', entry::json ->> 'stopped', entry::json ->> 'handed_over' FROM h.ledgers"
	hosttest.Eventually(t, 30*time.Second, "the host's entry in the database", func() bool { return s.server.Query(hosts) == "a||" })
	isGone := func() bool {
		missing := asking.lacks(ledger.Filter{})
		return len(missing) == 1 && strings.HasSuffix(missing[0], "their host is gone: a")
	}
	a.kill()
	for seen, want := range map[string]bool{"now()": false, "now() - interval '15s'": true} {
		s.server.Exec("UPDATE h.ledgers SET seen = " + seen)
		checktest.Equal(t, "a host is gone if it was seen at "+seen, isGone(), want)
	}
	a.stop()
	checktest.Equal(t, "the entry after the stop", s.server.Query(hosts), "a|true|")
	checktest.Equal(t, "a host that has just stopped is gone", isGone(), true)
	checktest.Equal(t, "the runs of a host that had to wait for erasures", s.stored(), "")
}
