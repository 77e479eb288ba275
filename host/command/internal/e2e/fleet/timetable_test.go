package fleet_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
)

func setSchedule(s *sitetest.Site, name string, d schedules.Definition) (done schedules.Detail) {
	s.T.Helper()
	if err := s.Client().StoredSchedules().Call(s.T.Context(), http.MethodPut, name, "", d, &done); err != nil {
		s.T.Fatal(err)
	}
	return done
}

// A schedule that one host has made is sent by another, and goes with its customer.
func TestStoredSchedules(t *testing.T) {
	for _, driver := range []string{"nats", "redis", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			config := "customer = 'header:Shop'\n" + sitetest.EveryBroker[driver].Start(t) + "[queues.q]\nbroker = 'b'\n[admin]\nlisten = 'none'\n"
			a, b := sitetest.New(t, config), sitetest.New(t, config)
			b.Puppet("puppet")
			first := a.Start()
			a.Says("schedules set tick --cron @daily --timezone Mars --queue q --job puppet", sitetest.ExitUsage, "not a time zone")
			a.Says("schedules set tick --cron @yearly --timezone asia/tokyo --queue q --job puppet", 0, "-01-01 00:00:00 +09:00")
			a.Must("schedules", "set", "tick", "--every", "1s", "--queue", "q", "--job", "puppet", "--payload", "0", "--customer", "acme",
				"--header", "Kind=tick", "--overlap", "skip")
			a.Says("schedules pause tick", 0, "paused")
			first.Stop()
			b.Says("schedules --customer acme", 0, "tick", "paused")
			b.Start()
			b.Says("schedules resume tick", 0, "Kind=tick", "next")
			hosttest.Eventually(t, sitetest.Patience, "three runs", func() bool { return len(b.Runs("--customer", "acme", "--outcome", "success")) >= 3 })
			b.Must("schedules", "pause", "tick")
			b.Ran(strings.TrimSpace(b.Must("schedules", "run", "tick")))
			b.Must("schedules", "set", "other", "--every", "1000d", "--queue", "q", "--job", "puppet")
			b.Says("customers erase acme --json --yes", 0, `"schedules":1`)
			b.Says("schedules remove other", 0, "other is removed")
			if left := b.Must("schedules", "--json"); left != "" {
				t.Errorf("these schedules are left: %s", left)
			}
		})
	}
}

// The message of a paused job in a fair queue has not ended, although neither the broker's search nor a host has it.
func TestScheduleSkipsInAFairQueue(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = 'embedded'\n[queues.q]\nbroker = 'b'\nfair = 'header:Customer'\n[admin]\nlisten = 'none'\n")
	s.Restless("the job stays paused")
	s.Puppet("puppet")
	s.Start()
	s.Must("pause", "q/puppet")
	s.Must("schedules", "set", "tick", "--every", "1s", "--queue", "q", "--job", "puppet", "--customer", "acme", "--overlap", "skip")
	hosttest.Eventually(t, sitetest.Patience, "twelve skipped times", func() bool {
		all, err := s.Client().Schedules(t.Context())
		return err == nil && all[0].Skipped >= 12
	})
	if n := s.Depth("q"); n != 1 {
		t.Errorf("the schedule has sent %d messages", n)
	}
}

// Three hosts send the messages of 1,000 schedules every 5 seconds. One host is killed while they do, ten times. Before each kill,
// a tenth of the schedules get other times or payloads. Each due time has exactly one message.
func TestStoredSchedulesUnderKill(t *testing.T) {
	if !fleetSoak {
		t.Skip("takes five minutes: make soak-fleet")
	}
	const count, kills, interval = 1000, 10, 5 * time.Second
	for _, driver := range []string{"nats", "redis", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			// The queue is paused, so the messages stay there.
			sites, hosts := threeHosts(t, sitetest.EveryBroker[driver].Start(t)+"[queues.q]\nbroker = 'b'\nretry = {}\nhandler = 'absent'\n")
			sites[0].Restless("the queue stays paused")
			sites[0].Must("pause", "q")
			d := schedules.Definition{Every: "5s", Queue: "q", Job: "absent"}
			for i := range count {
				setSchedule(sites[i%3], fmt.Sprint("s", i), d)
			}
			first := time.Now().Truncate(interval).Add(interval)
			changed := map[int][2]time.Time{} // between these two, the schedule has lost every second time
			for k := range kills {
				for i := k; i < count; i += kills {
					began, edit := time.Now(), d
					if edit.Payload = []byte("edited"); i/kills%2 == 0 {
						edit.Every = "10s"
					}
					if setSchedule(sites[(k+1)%3], fmt.Sprint("s", i), edit); edit.Every == "10s" {
						changed[i] = [2]time.Time{began, time.Now()}
					}
				}
				time.Sleep(time.Until(time.Now().Truncate(interval).Add(interval + 50*time.Millisecond))) // while the hosts are sending
				hosts[k%3].Kill()
				hosts[k%3] = sites[k%3].Start()
			}
			end := time.Now()
			hosttest.Eventually(t, 5*sitetest.Patience, "all schedules", func() bool {
				all, err := sites[0].Client().Schedules(t.Context())
				return err == nil && len(all) == count && !slices.ContainsFunc(all, func(s host.ScheduleStatus) bool { return s.Last.Before(end) })
			})
			got, times := scheduledMessages(t, sites[0]), 0
			for i := range count {
				for due := first; due.Before(end); due = due.Add(interval) {
					minimum, maximum := 1, 1
					if span, ok := changed[i]; ok && due.Unix()%10 != 0 && due.After(span[0]) {
						if minimum = 0; due.After(span[1]) {
							maximum = 0
						}
					}
					name := fmt.Sprintf("s%d %s", i, due.UTC().Format(time.RFC3339))
					if times += minimum; got[name] < minimum || got[name] > maximum {
						t.Errorf("%s: %d messages", name, got[name])
					}
				}
			}
			t.Logf("%d due times", times)
		})
	}
}
