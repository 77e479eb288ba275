package operating_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

func fate(s *sitetest.Site, id, query string) (f admin.Fate) {
	s.T.Helper()
	text, err := s.Get("/v1/messages/" + id + query)
	if err == nil {
		err = json.Unmarshal([]byte(text), &f)
	}
	if err != nil {
		s.T.Fatalf("%s: %v", text, err)
	}
	return f
}

// A message is found at every stage: while it is delayed, after it was promoted, and at its end. Requests that
// wait for the end get an answer.
func TestMessageFromSendingToItsEnd(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"memory", "embedded"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			testMessageToItsEnd(t, driver)
		})
	}
}

func testMessageToItsEnd(t *testing.T, driver string) {
	s := sitetest.New(t, fmt.Sprintf(waitingConfig, driver))
	s.Puppet("busy")
	p := s.Start()
	p.WaitFor("plugin loaded") // until then, the message waits for its handler
	id := strings.TrimSpace(s.Must("send", "q", "busy", "--delay", "1h", "--payload", "1;busy|loop"))
	if f := fate(s, id, ""); f.State != "waiting" || f.Now.Why != worker.WhyDelayed || f.Now.Until.IsZero() || f.Now.Queue != "q" {
		t.Errorf("after sending: %+v, %+v", f, f.Now)
	}
	s.Must("promote", "q", id)
	hosttest.Eventually(t, sitetest.Patience, "its first run", func() bool { return len(s.Runs("--id", id)) == 1 })
	if f := fate(s, id, ""); f.State != "waiting" || f.Now.Why != worker.WhyRetry || f.Now.Failures != 1 || f.Runs[0].Failures != 1 {
		t.Errorf("after its first run: %+v, %+v", f, f.Now)
	}
	s.Must("promote", "q", id)
	hosttest.Eventually(t, sitetest.Patience, "its second run", func() bool { return fate(s, id, "").State == "running" })
	if f := fate(s, id, "?wait=10ms"); f.State != "running" || f.Now.Attempt != 2 || f.Now.Worker == "" || f.Now.Since.IsZero() {
		t.Errorf("while it runs: %+v, %+v", f, f.Now)
	}
	listed := s.Must("runs", "--unfinished")
	if !strings.Contains(listed, id) || !strings.Contains(listed, "running") || strings.Contains(s.Must("runs", "--waiting"), id) {
		t.Errorf("the running message is not listed:\n%s", listed)
	}
	ended := make(chan string, 2)
	go func() { ended <- fate(s, id, "?wait=1m").State }()
	go func() {
		_, stderr, status := s.Do("runs", "--id", id, "--queue", "q", "--wait")
		ended <- fmt.Sprint(status, " ", stderr)
	}()
	s.Must("cancel", "q", id)
	for range 2 {
		if text := <-ended; text != "cancelled" && !strings.HasPrefix(text, "1 ") {
			t.Errorf("a request that waited for the end got %q", text)
		}
	}
	if _, stderr, status := s.Do("promote", "q", id); status != sitetest.ExitNotFine || !strings.Contains(stderr, "not found") {
		t.Errorf("promote a message that has ended: status %d, %s", status, stderr)
	}
	if _, stderr, status := s.Do("runs", "--wait"); status != sitetest.ExitUsage || !strings.Contains(stderr, "--id") {
		t.Errorf("--wait without an id: status %d, %s", status, stderr)
	}
	p.Stop()
	if _, stderr, status := s.Do("runs", "--id", id, "--wait"); status != sitetest.ExitNotFine || !strings.Contains(stderr, "ended as cancelled") {
		t.Errorf("without a host: status %d, %s", status, stderr)
	}
	if _, stderr, status := s.Do("runs", "--id", "other", "--wait"); status != sitetest.ExitUnreachable || !strings.Contains(stderr, "no host is running here") {
		t.Errorf("an unknown one without a host: status %d, %s", status, stderr)
	}
}

// If two queues have a message with the same id, --queue says which one to wait for. Any host can answer.
func TestWaitInOneQueue(t *testing.T) {
	t.Parallel()
	config := fmt.Sprintf(sitetest.FleetConfig, sitetest.EveryBroker["nats"].Start(t)) +
		"[queues.other]\nbroker = \"b\"\nretry = { max_attempts = 3, backoff = \"fixed\", delay = \"1h\" }\n"
	busy, idle := sitetest.New(t, config), sitetest.New(t, config)
	busy.Restless("delayed messages stay")
	busy.Puppet("slow")
	p := busy.Start()
	p.WaitFor("plugin loaded")
	c, err := admin.DialSocket(t.Context(), cli.SocketPath(filepath.Join(busy.Dir, "data")))
	if err != nil {
		t.Fatal(err)
	}
	const succeeds, waits = "0", "1"
	for _, m := range []struct{ queue, id, payload string }{
		{"q", "first", succeeds}, {"other", "first", waits},
		{"other", "last", waits}, {"q", "last", succeeds},
	} {
		sent, err := c.Send(t.Context(), m.queue, []drivers.Message{{ID: m.id, Job: "slow", Payload: []byte(m.payload)}})
		if err != nil || sent[0].Err != nil {
			t.Fatal(sent, err)
		}
		hosttest.Eventually(t, sitetest.Patience, "its run", func() bool { return len(busy.Runs("--id", m.id, "--queue", m.queue)) == 1 })
	}
	idle.Start()
	idle.AwaitHosts(2)
	ask := func(name string, s *sitetest.Site) {
		out, stderr, status := s.Do("runs", "--id", "first", "--queue", "q", "--wait", "--timeout", "20s", "--json")
		if status != 0 || sitetest.Lines[ledger.Row](t, out)[0].Queue != "q" {
			t.Errorf("%s, the message that has ended: status %d, %s%s", name, status, out, stderr)
		}
		out, stderr, status = s.Do("runs", "--id", "last", "--queue", "other", "--wait", "--timeout", "2s", "--json")
		if status != sitetest.ExitUnreachable || !strings.Contains(stderr, "has not ended") {
			t.Errorf("%s, the message that waits: status %d, %s%s", name, status, out, stderr)
		}
	}
	ask("its own host", busy)
	ask("another host", idle)
	p.Stop()
	ask("no host", busy)
}

// After a replay, --wait waits for the new outcome. A death stands while its letter is there, and after it was dropped.
func TestWaitAfterReplay(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\nretry = {}\n[admin]\nlisten = \"none\"\n")
	s.Puppet("puppet")
	p := s.Start()
	kept, dropped, replayed := s.Send("12;broken"), s.Send("12;broken"), s.Send("12;broken")
	hosttest.Eventually(t, sitetest.Patience, "three deaths", func() bool { return len(s.Runs()) == 3 })
	s.Must("pause", "q")
	s.Must("dead", "drop", "q", dropped)
	s.Must("dead", "replay", "q", replayed)
	expect := func(id, timeout string, want int, text string) {
		t.Helper()
		if _, stderr, status := s.Do("runs", "--id", id, "--wait", "--timeout", timeout); status != want || !strings.Contains(stderr, text) {
			t.Errorf("status %d, want %d and %q: %s", status, want, text, stderr)
		}
	}
	expect(kept, "1m", sitetest.ExitNotFine, "became a dead letter")
	expect(dropped, "1m", sitetest.ExitNotFine, "became a dead letter")
	expect(replayed, "1s", sitetest.ExitUnreachable, "has not ended within")
	p.Stop()
	expect(dropped, "1m", sitetest.ExitNotFine, "became a dead letter")
	expect(replayed, "1m", sitetest.ExitUnreachable, "no host is running here")

	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "puppet", hosttest.Noop(t))
	s.Start()
	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() { expect(replayed, "1m", 0, "") })
	s.Must("resume", "q")
}
