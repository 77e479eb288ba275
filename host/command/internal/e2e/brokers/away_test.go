package brokers_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// fault is a situation in which the broker goes away.
type fault struct {
	name    string
	payload string
	count   int
	ready   func(s *sitetest.Site, p *sitetest.Process) // waits until the situation is there
}

// If the broker goes away, no message and no attempt is lost. The host logs the lost connection once, and the
// new one once.
func TestBrokerGoesAway(t *testing.T) {
	t.Parallel()
	for _, f := range []fault{
		{"idle", "", 0, func(*sitetest.Site, *sitetest.Process) {}},
		{"running", "sleep 1500", 8, func(s *sitetest.Site, _ *sitetest.Process) {
			hosttest.Eventually(s.T, sitetest.Patience, "slow runs", func() bool { return s.Queue("q").InFlight == 8 })
		}},
		{"settling", "sleep 1", 500, func(s *sitetest.Site, _ *sitetest.Process) {
			hosttest.Eventually(s.T, sitetest.Patience, "short runs", func() bool { return len(s.Runs("-n", "50")) == 50 })
		}},
	} {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			server := natstest.Start(t)
			s := sitetest.New(t, fmt.Sprintf(awayConfig, server.URL))
			s.Puppet("puppet")
			p := s.Start()
			want := map[string]bool{}
			if f.count > 0 {
				for id := range strings.Lines(s.Must("send", "q", "puppet", "--payload", f.payload, "--count", fmt.Sprint(f.count))) {
					want[strings.TrimSpace(id)] = true
				}
			}
			f.ready(s, p)
			bounce(s, server, p)
			want[s.Send("0")] = true
			allSucceeded(s, p, want)
		})
	}
}

const awayConfig = `
[brokers.b]
driver = "nats"
url = %q
[queues.q]
broker = "b"
concurrency = 8
lease = "5s"
retry = { max_attempts = 3, base = "50ms" }
[admin]
listen = "none"
`

// bounce kills the server, and restarts it when the host has noticed.
func bounce(s *sitetest.Site, server *natstest.Server, p *sitetest.Process) {
	s.T.Helper()
	server.Kill()
	p.WaitFor("connection to NATS lost")
	server.Restart()
	p.WaitFor("connection to NATS is back")
}

// allSucceeded waits until the queue is empty, and checks that every message succeeded and nothing failed.
func allSucceeded(s *sitetest.Site, p *sitetest.Process, ids map[string]bool) {
	s.T.Helper()
	s.Idle()
	hosttest.Eventually(s.T, sitetest.Patience, fmt.Sprintf("a success of each of %d messages", len(ids)), func() bool {
		for _, r := range s.Runs("--outcome", "success", "-n", "1000") {
			delete(ids, r.ID)
		}
		return len(ids) == 0
	})
	for _, r := range s.Runs("-n", "1000") {
		if r.Outcome != "success" && r.Outcome != "stalled" && r.Outcome != "lease-lost" {
			s.T.Errorf("%+v", r)
		}
	}
	if dead := s.Dead("q"); len(dead) != 0 {
		s.T.Errorf("%d dead letters, the first: %+v", len(dead), dead[0])
	}
	for _, text := range []string{"connection to NATS lost", "connection to NATS is back"} {
		if n := p.Count(text); n != 1 {
			s.T.Errorf("logged %d times: %s", n, text)
		}
	}
	if n := p.Count(`"level":"ERROR"`); n != 0 {
		s.T.Errorf("%d errors logged, but there was nothing for a person to fix", n)
	}
}

// While the host receives messages, a sender loses none if it repeats unconfirmed messages with the same key.
func TestBrokerGoesAwayWhileReceiving(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	s := sitetest.New(t, fmt.Sprintf(awayConfig, server.URL))
	s.Puppet("puppet")
	p := s.Start()
	client := s.Client()
	sent, quit, ended := map[string]bool{}, make(chan struct{}), make(chan struct{})
	var repeats atomic.Int64
	go func() {
		defer close(ended)
		for i := 0; ; i++ {
			select {
			case <-quit:
				return
			case <-time.After(5 * time.Millisecond):
			}
			if len(sent) >= 600 {
				continue // try again until the server is back
			}
			id := fmt.Sprintf("stream-%d", i)
			for {
				results, err := client.Send(t.Context(), "q", []drivers.Message{{ID: id, Key: id, Job: "puppet", Payload: []byte("0")}})
				if err == nil && results[0].Err == nil {
					break
				}
				if repeats.Add(1); t.Context().Err() != nil {
					return
				}
				time.Sleep(50 * time.Millisecond)
			}
			sent[id] = true
		}
	}()
	hosttest.Eventually(t, sitetest.Patience, "the stream to flow", func() bool { return len(s.Runs("-n", "50")) == 50 })
	server.Kill()
	p.WaitFor("connection to NATS lost")
	out, stderr, status := s.Do("send", "q", "puppet", "--payload", "0")
	if status != sitetest.ExitUnreachable || out != "" || !strings.Contains(stderr, "guesthand: send to q: ") ||
		!strings.Contains(stderr, "may or may not have the last message; if you use --key") {
		t.Errorf("send while the broker is away: status %d, %q, %s", status, out, stderr)
	}
	if out, stderr, status := s.Do("queues"); status != sitetest.ExitUnreachable || len(strings.Fields(out)) != 16 || strings.Count(out, " - ") != 4 {
		t.Errorf("unknown counts: status %d, %s%s", status, out, stderr)
	}
	if text, err := s.Get("/readyz"); err == nil && !strings.Contains(text, "broker b does not answer") {
		t.Errorf("ready without a broker: %s", text)
	}
	// A send waits some seconds for a lost connection, so it could outlast the outage.
	hosttest.Eventually(t, sitetest.Patience, "a send of the stream to fail", func() bool { return repeats.Load() > 0 })
	server.Restart()
	p.WaitFor("connection to NATS is back")
	before := len(s.Runs("-n", "1000"))
	hosttest.Eventually(t, sitetest.Patience, "the stream to flow again", func() bool { return len(s.Runs("-n", "1000")) > before })
	close(quit)
	<-ended
	allSucceeded(s, p, sent)
}
