package brokers_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const cloudflareBroker = `[brokers.b]
driver = "cloudflare"
url = %q
account = %q
token = "env:CLOUDFLARE_TOKEN"
`

func cloudflareSite(t *testing.T, rest string) (*sitetest.Site, *cftest.Server) {
	t.Helper()
	server := cftest.Start(t)
	return sitetest.New(t, fmt.Sprintf(cloudflareBroker, server.URL, cftest.Account)+rest), server
}

// A lease that cannot be renewed must cover the longest run and its settlement. Otherwise check and run refuse
// the configuration, with the numbers and a value that works.
func TestCloudflareLeaseMustCoverTheRun(t *testing.T) {
	t.Parallel()
	const config = `
[queues.q]
broker = "b"
lease = "%s"
retry = {}
[handlers.puppet]
timeout = "30s"
`
	s, _ := cloudflareSite(t, fmt.Sprintf(config, "69s"))
	s.Puppet("puppet")
	for _, command := range []string{"check", "run"} {
		out, stderr, status := s.Do(command)
		if text := out + stderr; status == 0 || !strings.Contains(text, "timeout + 40s") || !strings.Contains(text, `set lease = "70s"`) {
			t.Errorf("%s: status %d\n%s", command, status, text)
		}
	}
	s, server := cloudflareSite(t, fmt.Sprintf(config, "70s"))
	s.Puppet("puppet")
	server.Add(cftest.Queue{Name: "guesthand-q", Consumer: "http_pull", MaxRetries: 2})
	out := s.Must("check")
	for _, want := range []string{"max_retries = 2 of queue guesthand-q", "has no dead_letter_queue"} {
		if !strings.Contains(out, want) {
			t.Errorf("check does not say %q:\n%s", want, out)
		}
	}
}

// Every outcome except reject, as a user sees it. Dead letters can be replayed. A rejected message only returns
// when its lease has expired, which takes too long here.
func TestCloudflareOutcomesAndReplay(t *testing.T) {
	t.Parallel()
	s, server := cloudflareSite(t, `
[queues.q]
broker = "b"
lease = "1m"
retry = { max_attempts = 2, base = "10ms", max_delays = 2 }
[handlers.puppet]
timeout = "400ms"
[admin]
listen = "none"
`)
	s.Puppet("puppet")
	p := s.Start()
	digest := s.Digest("puppet")
	var all []sitetest.End
	var ids []string
	for _, e := range sitetest.Ends {
		if !strings.HasPrefix(e.Payload, "13") {
			all, ids = append(all, e), append(ids, s.Send(e.Payload))
		}
	}
	// The queue's depth may be some seconds old, so the test waits for the server and the ledger.
	idle := func() {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, "all messages to end", func() bool {
			return len(server.Messages("guesthand-q")) == 0 &&
				!slices.ContainsFunc(ids, func(id string) bool { rows := s.Runs("--id", id); return len(rows) == 0 || !rows[0].Final() })
		})
	}
	idle()
	letters := s.Dead("q")
	for i, e := range all {
		e.Check(t, s.Runs("--id", ids[i]), sitetest.Of(letters, ids[i]), digest, 1)
	}
	s.Must("dead", "replay", "q", "--all")
	idle()
	again := s.Dead("q")
	for i, e := range all {
		if e.Reason != "" {
			e.Check(t, s.Runs("--id", ids[i]), sitetest.Of(again, ids[i]), digest, e.Runs+1)
		}
	}
	s.Must("dead", "drop", "q", "--all")
	if left := server.Messages("dead-guesthand-q"); len(left) != 0 {
		t.Errorf("%d dead letters are left", len(left))
	}
	p.Stop()
}
