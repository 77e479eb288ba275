package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/worker"
)

// runningOn returns the site of the host that runs a message, and that of another one.
func runningOn(t *testing.T, sites []*site) (busy, other *site) {
	t.Helper()
	hosttest.Eventually(t, patience, "a run", func() bool {
		for i, s := range sites {
			text, err := s.get("/metrics")
			if err == nil && strings.Contains(text, `guesthand_in_flight{queue="q"} 1`) {
				busy, other = s, sites[(i+1)%len(sites)]
			}
		}
		return busy != nil
	})
	return busy, other
}

// What an operator tells one host holds for all, also for hosts that start later.
func TestControlOfAllHosts(t *testing.T) {
	t.Parallel()
	for _, driver := range sharedBrokers {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			sites := threeSites(t, driver)
			a, b, c := sites[0], sites[1], sites[2]
			first, second := a.start(), b.start()
			paused := func(s *site, want bool) {
				t.Helper()
				hosttest.Eventually(t, patience, "the pause to begin or end", func() bool { return s.queue("q").Paused == want })
			}
			a.must("pause", "q")
			paused(b, true)
			if _, talk, _ := a.do("resume", "q/slow"); !strings.Contains(talk, "still paused") {
				t.Errorf("resume of a job: %s", talk)
			}
			first.kill()
			second.kill()
			a.start()
			b.start()
			c.start()
			for _, s := range sites {
				if q := s.queue("q"); !q.Paused || len(q.Pauses) != 1 || q.Pauses[0].Here {
					t.Errorf("after a restart of all: %+v", q)
				}
			}
			id := a.sendTo("q", "slow", "0")
			c.must("resume", "q")
			hosttest.Eventually(t, patience, "the end of the message", func() bool {
				return slices.ContainsFunc(sites, func(s *site) bool { return len(s.runs("--id", id)) == 1 })
			})
			paused(a, false)

			// With --here, the others go on.
			a.must("pause", "q", "--here")
			b.must("pause", "q", "--here")
			if q := b.queue("q"); !q.Paused || !q.Pauses[0].Here {
				t.Errorf("%+v", q)
			}
			if q := c.queue("q"); q.Paused {
				t.Errorf("%+v", q)
			}
			c.ran(a.sendTo("q", "slow", "0"))
			b.must("resume", "q", "--here")
			if !a.queue("q").Paused {
				t.Error("the pause of another host has ended")
			}
			c.must("resume", "q")
			paused(a, false)

			long := a.sendTo("q", "slow", "loop")
			busy, other := runningOn(t, sites)
			other.must("cancel", "q", long)
			hosttest.Eventually(t, patience, "the run to be cancelled", func() bool {
				rows := busy.runs("--id", long)
				return len(rows) == 1 && rows[0].Outcome == "cancelled"
			})
		})
	}
}

// Each host answers for all of them.
func TestViewOfAllHosts(t *testing.T) {
	t.Parallel()
	for _, driver := range sharedBrokers {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			sites := threeSites(t, driver)
			a, b := sites[0], sites[1]
			a.start()
			busy := b.start()
			a.awaitHosts(2)

			// Only b takes the messages.
			a.must("pause", "q", "--here")
			done := a.sendTo("q", "slow", "1;out of order|0")
			a.must("runs", "--id", done, "--wait")
			for _, s := range sites { // the last host does not run
				if rows := s.runs("--id", done); len(rows) != 2 || rows[0].Attempt != 2 || !strings.Contains(rows[1].Error, "out of order") {
					t.Errorf("%+v", rows)
				}
			}
			if rows := a.runs("--here"); len(rows) != 0 {
				t.Errorf("only here: %+v", rows)
			}
			if fate, err := a.get("/v1/messages/" + done); err != nil || !strings.Contains(fate, `"state":"succeeded"`) {
				t.Errorf("%s, %v", fate, err)
			}

			long := a.sendTo("q", "slow", "loop")
			later := a.sendTo("q", "slow", "10 3600000|0")
			states := func() map[string]worker.Why {
				all := map[string]worker.Why{}
				for _, w := range lines[worker.Waiting](t, a.must("runs", "--unfinished", "--json")) {
					all[w.ID] = w.Why
				}
				return all
			}
			hosttest.Eventually(t, patience, "a run and a retry", func() bool {
				all := states()
				return all[long] == worker.WhyRunning && all[later] == worker.WhyRetry
			})

			// The retry runs on the other host. The first one no longer lists it, although its ledger says that it waits.
			b.must("pause", "q", "--here")
			a.must("resume", "q", "--here")
			b.must("promote", "q", later)
			a.must("runs", "--id", later, "--wait")
			if why := states()[later]; why != "" {
				t.Errorf("it is still listed: %s", why)
			}

			// A killed host is named as long as it may be alive.
			busy.kill()
			hosttest.Eventually(t, patience, "an answer without the dead host", func() bool {
				_, talk, status := a.do("runs")
				return status == 0 && !strings.Contains(talk, "no answer")
			})
		})
	}
}

// The page of each host lists the runs of all.
func TestPageShowsRunsOfAllHosts(t *testing.T) {
	t.Parallel()
	config := fmt.Sprintf(fleetConfig, everyBroker["nats"].start(t))
	var pages, ids []string
	for range 2 {
		address := drivertest.FreeAddress(t)
		s := newSite(t, strings.Replace(config, `"none"`, strconv.Quote(address), 1))
		s.puppet("slow")
		s.start()
		id := s.sendTo("q", "slow", "0")
		hosttest.Eventually(t, patience, "a run on this host", func() bool { return len(s.runs("--here")) == 1 })
		s.must("pause", "q", "--here") // the next message is for the next host
		hosttest.Eventually(t, patience, "a column for the host, if there are several", func() bool {
			return strings.Contains(s.must("runs"), "HOST") == (len(pages) > 0)
		})
		pages = append(pages, "http://"+address+"/#/runs")
		ids = append(ids, tail(id))
	}
	b := browse(t, "about:blank")
	for _, page := range pages {
		do(b, chromedp.Navigate(page))
		b.sees(ids...)
	}
}
