package fleet_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// runningOn returns the site of the host that runs a message, and that of another one.
func runningOn(t *testing.T, sites []*sitetest.Site) (busy, other *sitetest.Site) {
	t.Helper()
	hosttest.Eventually(t, sitetest.Patience, "a run", func() bool {
		for i, s := range sites {
			text, err := s.Get("/metrics")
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
			sites := sitetest.ThreeSites(t, driver)
			a, b, c := sites[0], sites[1], sites[2]
			first, second := a.Start(), b.Start()
			paused := func(s *sitetest.Site, want bool) {
				t.Helper()
				hosttest.Eventually(t, sitetest.Patience, "the pause to begin or end", func() bool { return s.Queue("q").Paused == want })
			}
			a.Must("pause", "q")
			paused(b, true)
			if _, stderr, _ := a.Do("resume", "q/slow"); !strings.Contains(stderr, "still paused") {
				t.Errorf("resume of a job: %s", stderr)
			}
			first.Kill()
			second.Kill()
			a.Start()
			b.Start()
			c.Start()
			for _, s := range sites {
				if q := s.Queue("q"); !q.Paused || len(q.Pauses) != 1 || q.Pauses[0].Here {
					t.Errorf("after a restart of all: %+v", q)
				}
			}
			id := a.SendTo("q", "slow", "0")
			c.Must("resume", "q")
			hosttest.Eventually(t, sitetest.Patience, "the end of the message", func() bool {
				return slices.ContainsFunc(sites, func(s *sitetest.Site) bool { return len(s.Runs("--id", id)) == 1 })
			})
			paused(a, false)

			// With --here, the others go on.
			a.Must("pause", "q", "--here")
			b.Must("pause", "q", "--here")
			if q := b.Queue("q"); !q.Paused || !q.Pauses[0].Here {
				t.Errorf("%+v", q)
			}
			if q := c.Queue("q"); q.Paused {
				t.Errorf("%+v", q)
			}
			c.Ran(a.SendTo("q", "slow", "0"))
			b.Must("resume", "q", "--here")
			if !a.Queue("q").Paused {
				t.Error("the pause of another host has ended")
			}
			c.Must("resume", "q")
			paused(a, false)

			long := a.SendTo("q", "slow", "loop")
			busy, other := runningOn(t, sites)
			other.Must("cancel", "q", long)
			hosttest.Eventually(t, sitetest.Patience, "the run to be cancelled", func() bool {
				rows := busy.Runs("--id", long)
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
			sites := sitetest.ThreeSites(t, driver)
			a, b := sites[0], sites[1]
			a.Restless("the killed host keeps the lease of its run")
			a.Start()
			busy := b.Start()
			a.AwaitHosts(2)

			// Only b takes the messages.
			a.Must("pause", "q", "--here")
			done := a.SendTo("q", "slow", "1;out of order|0")
			a.Must("runs", "--id", done, "--wait")
			for _, s := range sites { // the last host does not run
				hosttest.Eventually(t, sitetest.Patience, "the rows of both attempts", func() bool { return len(s.Runs("--id", done)) >= 2 })
				if rows := s.Runs("--id", done); len(rows) != 2 || rows[0].Attempt != 2 || !strings.Contains(rows[1].Error, "out of order") {
					t.Errorf("%+v", rows)
				}
			}
			if rows := a.Runs("--here"); len(rows) != 0 {
				t.Errorf("only here: %+v", rows)
			}
			if fate, err := a.Get("/v1/messages/" + done); err != nil || !strings.Contains(fate, `"state":"succeeded"`) {
				t.Errorf("%s, %v", fate, err)
			}

			long := a.SendTo("q", "slow", "loop")
			later := a.SendTo("q", "slow", "10 3600000|0")
			states := func() map[string]worker.Why {
				all := map[string]worker.Why{}
				for _, w := range sitetest.Lines[worker.Waiting](t, a.Must("runs", "--unfinished", "--json")) {
					all[w.ID] = w.Why
				}
				return all
			}
			hosttest.Eventually(t, sitetest.Patience, "a run and a retry", func() bool {
				all := states()
				return all[long] == worker.WhyRunning && all[later] == worker.WhyRetry
			})

			// The retry runs on the other host. The first one no longer lists it, although its ledger says that it waits.
			b.Must("pause", "q", "--here")
			a.Must("resume", "q", "--here")
			b.Must("promote", "q", later)
			a.Must("runs", "--id", later, "--wait")
			if why := states()[later]; why != "" {
				t.Errorf("it is still listed: %s", why)
			}

			// A killed host is named as long as it may be alive.
			busy.Kill()
			hosttest.Eventually(t, sitetest.Patience, "an answer without the dead host", func() bool {
				_, stderr, status := a.Do("runs")
				return status == 0 && !strings.Contains(stderr, "no answer")
			})
		})
	}
}

// The page of each host lists the runs of all.
func TestPageShowsRunsOfAllHosts(t *testing.T) {
	t.Parallel()
	config := fmt.Sprintf(sitetest.FleetConfig, sitetest.EveryBroker["nats"].Start(t))
	var pages, ids []string
	for range 2 {
		address := drivertest.FreeAddress(t)
		s := sitetest.New(t, strings.Replace(config, `"none"`, strconv.Quote(address), 1))
		s.Puppet("slow")
		s.Start()
		id := s.SendTo("q", "slow", "0")
		hosttest.Eventually(t, sitetest.Patience, "a run on this host", func() bool { return len(s.Runs("--here")) == 1 })
		s.Must("pause", "q", "--here") // the next message is for the next host
		hosttest.Eventually(t, sitetest.Patience, "a column for the host, if there are several", func() bool {
			return strings.Contains(s.Must("runs"), "HOST") == (len(pages) > 0)
		})
		pages = append(pages, "http://"+address+"/#/runs")
		ids = append(ids, sitetest.Tail(id))
	}
	b := sitetest.Browse(t, "about:blank")
	for _, page := range pages {
		sitetest.Do(b, chromedp.Navigate(page))
		b.Sees(ids...)
	}
}
