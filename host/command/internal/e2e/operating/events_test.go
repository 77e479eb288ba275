package operating_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/events"
)

// The event queue has no handler, so events become dead letters there, which the tests can read.
const eventsConfig = `events = "ops"
on_dead = "graves/bury"
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
lease = "5s"
retry = {}
[queues.ops]
broker = "b"
unknown_job = { wait = "10ms", tries = 1 }
[queues.graves]
broker = "b"
unknown_job = { wait = "10ms", tries = 1 }
[admin]
listen = "none"
`

func TestEvents(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, eventsConfig)
	s.ExpectError("plugin refused")
	s.Puppet("puppet")
	p := s.Start()
	dead := s.SendTo("q", "puppet", "12;no such order")
	rejected := s.SendTo("q", "puppet", "13")
	stalled := s.SendTo("q", "puppet", "hang|0")
	p.WaitFor("puppet hangs")
	// An event exists only when the broker has accepted it, so wait for the earlier ones before the kill.
	told := func(kinds ...string) func() bool {
		return func() bool {
			for _, kind := range kinds {
				if !slices.ContainsFunc(s.Dead("ops"), func(l drivers.DeadLetter) bool { return l.Job == kind }) {
					return false
				}
			}
			return true
		}
	}
	hosttest.Eventually(t, sitetest.Patience, "events of the ends", told("dead-lettered", "rejected"))
	p.Kill()
	s.Start()
	if err := os.WriteFile(filepath.Join(s.Dir, "plugins", "puppet.wasm"), []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, sitetest.Patience, "events of a stall and a reload", told("stalled", "reloaded"))

	byKind := map[string]events.Event{}
	for _, l := range s.Dead("ops") {
		var ev events.Event
		if err := json.Unmarshal(l.Payload, &ev); err != nil || ev.Kind != l.Job || ev.Time.IsZero() || ev.Worker == "" {
			t.Errorf("event %s: %s: %v", l.Job, l.Payload, err)
		}
		if ev.Queue == "graves" { // dead letters that on_dead sent also died
			continue
		}
		if _, twice := byKind[ev.Kind]; twice {
			t.Errorf("two events %s", ev.Kind)
		}
		byKind[ev.Kind] = ev
	}
	for kind, id := range map[string]string{"dead-lettered": dead, "rejected": rejected, "stalled": stalled} {
		if ev := byKind[kind]; ev.ID != id || ev.Queue != "q" || ev.Job != "puppet" || ev.Attempt != 1 {
			t.Errorf("%s: %+v", kind, ev)
		}
	}
	if ev := byKind["dead-lettered"]; ev.Reason != "permanent: no such order" || ev.Outcome != "permanent" || ev.Digest == "" {
		t.Errorf("%+v", ev)
	}
	if ev := byKind["reloaded"]; ev.Job != "puppet" || ev.Error == "" {
		t.Errorf("%+v", ev)
	}
	text, err := s.Get("/metrics")
	if err != nil || !strings.Contains(text, `guesthand_events_total{kind="stalled"} 1`) {
		t.Errorf("no events in the metrics: %v", err)
	}
}

// The job in on_dead gets each dead letter once. Its own dead letters are not sent to it.
func TestOnDead(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, eventsConfig)
	s.Puppet("puppet")
	s.Start()
	id := s.SendTo("q", "puppet", "12;no such order")
	hosttest.Eventually(t, sitetest.Patience, "the dead letter's message to die", func() bool { return len(s.Dead("graves")) > 0 })
	s.Idle()
	graves := s.Dead("graves")
	if len(graves) != 1 || graves[0].Job != "bury" {
		t.Fatalf("%+v", graves)
	}
	var l drivers.DeadLetter
	if err := json.Unmarshal(graves[0].Payload, &l); err != nil {
		t.Fatal(err)
	}
	if l.ID != id || l.Queue != "q" || l.Job != "puppet" || string(l.Payload) != "12;no such order" ||
		l.Reason != "permanent: no such order" || l.Tally.Failures != 1 || len(l.Errors) != 1 {
		t.Errorf("%+v", l)
	}
	if parent, _ := graves[0].Headers.Get("Guesthand-Parent"); parent != id {
		t.Errorf("parent %q, want %q", parent, id)
	}
}

// singleHandler is a configuration whose only queue sends every job to the puppet.
const singleHandler = "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\nhandler = \"puppet\"\n[admin]\nlisten = \"none\"\n"

// The same is true for a queue that sends every job to one handler, which does not know about dead letters.
func TestOnDeadOfASingleHandler(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "on_dead = \"bury\"\n"+singleHandler)
	s.Puppet("puppet")
	s.Start()
	s.SendTo("q", "puppet", "12;no such order")
	hosttest.Eventually(t, sitetest.Patience, "the dead letter's message to die", func() bool { return len(s.Dead("q")) > 1 })
	s.Idle()
	if n := len(s.Dead("q")); n != 2 {
		t.Errorf("one message left %d dead letters", n)
	}
}

// on_dead also gets the dead letters of the events queue, unless they are events.
func TestOnDeadOfTheEventsQueue(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "events = \"q\"\non_dead = \"q/bury\"\n"+singleHandler)
	s.Puppet("puppet")
	s.Start()
	s.SendTo("q", "puppet", "12;no such order")
	s.SendTo("q", events.Dead, "12;a failed event")
	buried := func() (n int) {
		for _, l := range s.Dead("q") {
			if job, _ := l.Headers.Get("Guesthand-Job"); job == "bury" {
				n++
			}
		}
		return n
	}
	hosttest.Eventually(t, sitetest.Patience, "the dead letter's message to die", func() bool { return buried() > 0 })
	s.Idle()
	if n := buried(); n != 1 {
		t.Errorf("%d messages for on_dead", n)
	}
}

// If all messages of a job fail, the log stays short. A later line says how many were left out.
func TestFailuresDoNotBuryTheLog(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\nretry = {}\n[admin]\nlisten = \"none\"\n")
	s.Puppet("puppet")
	p := s.Start()
	s.Must("send", "q", "puppet", "--payload", "12", "--count", "500")
	s.Idle()
	if n := p.Count(`"msg":"dead-lettered"`); n < 20 || n > 100 {
		t.Errorf("%d lines for 500 dead letters", n)
	}
	hosttest.Eventually(t, sitetest.Patience, "a line that tells of those left out", func() bool {
		s.Must("send", "q", "puppet", "--payload", "12")
		return p.Count(`"hidden":`) > 0
	})
}
