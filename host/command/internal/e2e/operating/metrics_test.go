package operating_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The counters match the messages that were sent. Names that producers invent do not become labels.
func TestMetrics(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\nretry = { max_attempts = 2, base = \"10ms\" }\n"+
		"unknown_job = { wait = \"10ms\", tries = 1 }\n[admin]\nlisten = \"none\"\n")
	s.Puppet("puppet")
	s.Start()
	s.Must("send", "q", "puppet", "--payload", "0", "--count", "5")
	s.Must("send", "q", "puppet", "--payload", "1|0")
	s.Must("send", "q", "puppet", "--payload", "12")
	for i := range 3 {
		s.Must("send", "q", fmt.Sprintf("made-up-%d", i))
	}
	var text string
	scraped := func(lines ...string) func() bool {
		return func() bool {
			var err error
			text, err = s.Get("/metrics")
			for _, line := range lines {
				if err != nil || !strings.Contains(text, "\n"+line+"\n") {
					return false
				}
			}
			return true
		}
	}
	defer func() {
		if t.Failed() {
			t.Log(text)
		}
	}()
	hosttest.Eventually(t, sitetest.Patience, "the metrics of what was sent", scraped(
		`guesthand_runs_total{handler="puppet",job="puppet",outcome="success",queue="q"} 6`,
		`guesthand_runs_total{handler="puppet",job="puppet",outcome="retry",queue="q"} 1`,
		`guesthand_runs_total{handler="puppet",job="puppet",outcome="permanent",queue="q"} 1`,
		`guesthand_runs_total{handler="unknown",job="unknown",outcome="permanent",queue="q"} 3`,
		`guesthand_dead_letters_total{handler="puppet",job="puppet",queue="q"} 1`,
		`guesthand_dead_letters_total{handler="unknown",job="unknown",queue="q"} 3`,
		`guesthand_run_seconds_count{handler="puppet",job="puppet",queue="q"} 8`,
		`guesthand_wait_seconds_count{handler="puppet",job="puppet",queue="q"} 7`,
		`guesthand_reloads_total{handler="puppet",job="puppet",result="ok"} 1`,
		`guesthand_in_flight{queue="q"} 0`,
		`guesthand_queue_depth{queue="q"} 0`,
		`guesthand_queue_dead_letters{queue="q"} 4`,
		`guesthand_queue_up{queue="q"} 1`,
		`guesthand_queue_oldest_seconds{queue="q"} 0`,
	))
	if strings.Contains(text, "made-up") {
		t.Errorf("a job that a producer made up is a label")
	}
}
