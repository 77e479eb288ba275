package fleet_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// TestSchedules: two hosts on one broker send one message for each second, also after one of them was killed.
func TestSchedules(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	config := fmt.Sprintf(`[brokers.b]
driver = "nats"
url = %q
[queues.q]
broker = "b"
retry = {}
[schedules.tick]
every = "1s"
queue = "q"
job = "puppet"
payload = "0"
missed = "all"
[schedules.report]
cron = "0 6 * * 1-5"
timezone = "Europe/Paris"
queue = "q"
job = "puppet"
payload = "0"
[admin]
listen = "none"
`, server.URL)
	a, b := sitetest.New(t, config), sitetest.New(t, config)
	if out, _, _ := a.Do("check"); !strings.Contains(out, "[schedules.report] needs puppet.wasm") {
		t.Errorf("check without the handler:\n%s", out)
	}
	a.Puppet("puppet")
	b.Puppet("puppet")
	first, second := a.Start(), b.Start()
	due := func() []string {
		var ids []string
		for _, s := range []*sitetest.Site{a, b} {
			for _, row := range s.Runs("--job", "puppet") {
				ids = append(ids, row.ID)
			}
		}
		return ids
	}
	hosttest.Eventually(t, sitetest.Patience, "messages of the schedule", func() bool { return len(due()) >= 3 })
	first.Kill()
	ran := len(b.Runs("--job", "puppet"))
	hosttest.Eventually(t, sitetest.Patience, "messages after the kill", func() bool { return len(b.Runs("--job", "puppet")) >= ran+3 })
	second.Stop()
	seen := map[string]int{}
	for _, id := range due() {
		// A message that the killed host had not acknowledged comes again, although it was sent once.
		if seen[id]++; seen[id] > 1 && second.Count(`"msg":"stalled","queue":"q","id":"`+id) == 0 {
			t.Errorf("%s ran %d times", id, seen[id])
		}
	}
	b.Start()
	var report host.ScheduleStatus
	for _, s := range sitetest.Lines[host.ScheduleStatus](t, b.Must("schedules", "--json")) {
		switch s.Schedule {
		case "tick":
			if s.Last.IsZero() || s.Next.IsZero() || s.Message == "" {
				t.Errorf("%+v", s)
			}
		case "report":
			report = s
		}
	}
	if report.Times != "0 6 * * 1-5 Europe/Paris" || report.Next.IsZero() || report.Next.Location() != time.UTC || !report.Last.IsZero() {
		t.Errorf("%+v", report)
	}
	b.Ran(strings.TrimSpace(b.Must("schedules", "run", "report")))
	b.Ran(sitetest.Lines[map[string]string](t, b.Must("schedules", "run", "report", "--json"))[0]["id"])
	if _, stderr, status := b.Do("schedules", "run", "repport"); status != 1 || !strings.Contains(stderr, `no such schedule as "repport"`) {
		t.Errorf("status %d\n%s", status, stderr)
	}
}

// TestSchedulesUnderKill: three hosts send the messages of 50 schedules each second, and one of them is killed every five
// seconds. Half of the time, a scheduler whose clock is 2 s ahead joins them. Each of 10,000 times brings
// exactly one message.
func TestSchedulesUnderKill(t *testing.T) {
	if !fleetSoak {
		t.Skip("takes four minutes: make soak-fleet")
	}
	const schedules, seconds = 50, 200
	for _, driver := range []string{"nats", "redis", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			// The handler is missing, so the hosts leave the messages in the queue.
			text := sitetest.EveryBroker[driver].Start(t) + "[queues.q]\nbroker = \"b\"\nretry = {}\nhandler = \"absent\"\n"
			for i := range schedules {
				text += fmt.Sprintf("[schedules.s%d]\nevery = \"1s\"\nqueue = \"q\"\njob = \"absent\"\nmissed = \"all\"\n", i)
			}
			sites, hosts := threeHosts(t, text)
			sites[0].Restless("no handler takes the scheduled messages")
			reach := func(at time.Time) {
				hosttest.Eventually(t, 5*sitetest.Patience, "all schedules", func() bool {
					all, err := sites[0].Client().Schedules(t.Context())
					return err == nil && !slices.ContainsFunc(all, func(s host.ScheduleStatus) bool { return s.Last.Before(at) })
				})
			}
			reach(time.Now())
			first := time.Now().Truncate(time.Second)
			end := first.Add(seconds * time.Second)
			stepAhead := schedulerAhead(t, sites[0], 2*time.Second)
			for i := 0; time.Now().Before(end); i++ {
				// just after a full second, while the hosts are sending
				kill := time.Now().Truncate(5 * time.Second).Add(5*time.Second + 10*time.Millisecond)
				for i%2 == 1 && time.Now().Before(kill) {
					time.Sleep(min(stepAhead(), time.Until(kill)))
				}
				time.Sleep(time.Until(kill))
				hosts[i%3].Kill()
				hosts[i%3] = sites[i%3].Start()
			}
			reach(end)
			got := scheduledMessages(t, sites[0])
			for i := range schedules {
				for due := first; due.Before(end); due = due.Add(time.Second) {
					if name := fmt.Sprintf("s%d %s", i, due.UTC().Format(time.RFC3339)); got[name] != 1 {
						t.Errorf("%s: %d messages", name, got[name])
					}
				}
			}
		})
	}
}

// schedulerAhead returns the step of a scheduler whose clock is ahead. A step returns the time until the next one.
func schedulerAhead(t *testing.T, s *sitetest.Site, ahead time.Duration) (step func() time.Duration) {
	c, d, q := openQueue(t, s, drivers.QueueOptions{SendOnly: true})
	bucket, err := d.(drivers.KeyValue).OpenBucket(t.Context(), drivers.BucketOptions{Name: schedule.Bucket})
	if err != nil {
		t.Fatal(err)
	}
	sent := 0
	t.Cleanup(func() {
		if sent == 0 {
			t.Error("the scheduler that is ahead sent nothing")
		}
	})
	scheduler := schedule.New(schedule.Options{Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
		Bucket: bucket.(interface {
			drivers.Bucket
			drivers.Replacer
		}),
		Send: func(ctx context.Context, _ string, m drivers.Message, key string) (string, error) {
			sent++
			m.Key = key
			result := q.Send(ctx, []drivers.Message{m})
			return result[0].ID, drivers.FirstError(result)
		}})
	all := slices.Collect(maps.Values(c.Schedules))
	return func() time.Duration {
		return time.Until(scheduler.Step(t.Context(), time.Now().Add(ahead), all)) - ahead
	}
}

// openQueue opens queue q on broker b without a host.
func openQueue(t *testing.T, s *sitetest.Site, o drivers.QueueOptions) (*config.Config, drivers.Driver, drivers.Queue) {
	c, err := config.Load(filepath.Join(s.Dir, "config.toml"), cli.StandardKinds)
	if err != nil {
		t.Fatal(err)
	}
	b := c.Brokers["b"]
	d, err := b.Kind.Open(t.Context(), b.Settings, drivers.OpenOptions{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close(context.Background()) })
	o.Name, o.Lease, o.Create = "q", c.Queues["q"].Lease, true
	q, err := d.OpenQueue(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return c, d, q
}

// scheduledMessages takes the messages out of queue q, and counts them by schedule and time.
func scheduledMessages(t *testing.T, s *sitetest.Site) map[string]int {
	_, _, q := openQueue(t, s, drivers.QueueOptions{})
	got := map[string]int{}
	for left := s.Depth("q"); left > 0; {
		ds, err := q.Receive(t.Context(), left)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range ds {
			got[d.Headers[schedule.HeaderName][0]+" "+d.Headers[schedule.HeaderTime][0]]++
		}
		left -= len(ds)
	}
	return got
}

// One host has the schedule, and another one runs its messages. Neither a ledger nor an empty queue tells of their ends.
func TestScheduleSkipsWhileItsMessageGoesOn(t *testing.T) {
	t.Parallel()
	config := sitetest.EveryBroker["nats"].Start(t) + "[queues.q]\nbroker = 'b'\nretry = {}\n[ledger]\ndriver = 'none'\n[admin]\nlisten = 'none'\n"
	const tick = "[schedules.tick]\nevery = '1s'\nqueue = 'q'\njob = 'puppet'\npayload = '%s'\noverlap = 'skip'\n"
	sender, runner := sitetest.New(t, config+fmt.Sprintf(tick, "11 3600000")), sitetest.New(t, config) // it asks for a delay of an hour
	sender.Restless("a delayed message stays")
	runner.Puppet("puppet")
	sender.Puppet("puppet")
	sender.Must("pause", "q", "--here")
	sender.Must("send", "q", "puppet", "--delay", "1 hour")
	runner.Start()
	p := sender.Start()
	var last host.ScheduleStatus
	await := func(what string, ok func(host.ScheduleStatus) bool) {
		hosttest.Eventually(t, sitetest.Patience, what, func() bool {
			all, err := sender.Client().Schedules(t.Context())
			if err != nil || !ok(all[len(all)-1]) {
				return false
			}
			last = all[len(all)-1]
			return true
		})
	}
	await("two skipped times", func(s host.ScheduleStatus) bool { return s.Skipped >= 2 })
	if n := sender.Queue("q").Depth; n != 2 {
		t.Errorf("%d messages, want one of the schedule and the delayed one", n)
	}
	sender.Says("schedules", 0, "skipped since)")

	sender.Write("config.toml", config+fmt.Sprintf(tick, "0")+"[schedules.odd]\ncron = '*/90 0 1 1 *'\nqueue = 'q'\njob = 'puppet'\n")
	p.Signal(syscall.SIGHUP)
	p.WaitFor("does not come every 90 minutes")
	sender.Says("check", 0, "does not come every 90 minutes")
	runner.Must("cancel", "q", last.Message)
	for range 2 { // after the cancelled message, and after one that succeeded
		before := last.Last
		await("the next message", func(s host.ScheduleStatus) bool { return s.Last.After(before) })
	}
}
