package operating_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const cancelConfig = `
events = "ops"
%s
[queues.q]
broker = "b"
concurrency = 2
lease = "2h"
retry = { max_attempts = 3, base = "10ms" }
[queues.ops]
broker = "b"
lease = "2h"
retry = {}
[handlers.slow]
timeout = "1h"
concurrency = 1
[admin]
listen = "none"
`

// A running message is stopped and then finished: it is not retried and not dead-lettered. The cancellation is
// recorded, and reaches the event queue and commands that wait for the message.
func TestCancelARun(t *testing.T) {
	t.Parallel()
	for driver, broker := range sitetest.EveryBroker {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, fmt.Sprintf(cancelConfig, broker.Start(t)))
			s.Puppet("slow")
			s.Puppet("cancelled") // runs the messages of the event queue
			p := s.Start()
			id := s.SendTo("q", "slow", "loop")
			hosttest.Eventually(t, sitetest.Patience, "a run", func() bool {
				text, err := s.Get("/metrics")
				return err == nil && strings.Contains(text, `guesthand_in_flight{queue="q"} 1`)
			})
			// This message waits for the handler's only slot.
			waits := s.SendTo("q", "slow", "loop")
			hosttest.Eventually(t, sitetest.Patience, "both to be here", func() bool { return s.Queue("q").Depth == 2 })
			s.Must("cancel", "q", id)
			rows := s.Runs("--id", id)
			if len(rows) != 1 || rows[0].Outcome != "cancelled" || rows[0].Settlement != "acked" || rows[0].Attempt != 1 {
				t.Errorf("the ledger says %+v", rows)
			}
			fate, err := s.Get("/v1/messages/" + id)
			if err != nil || !strings.Contains(fate, `"state":"cancelled"`) {
				t.Errorf("its fate: %s, %v", fate, err)
			}
			hosttest.Eventually(t, sitetest.Patience, "the other one to run, and to be cancelled", func() bool {
				_, _, status := s.Do("cancel", "q", waits)
				return status == 0
			})
			hosttest.Eventually(t, sitetest.Patience, "the events", func() bool {
				told := map[string]bool{}
				for _, r := range s.Runs("--queue", "ops", "--job", "cancelled") { // the puppet does not understand events, so they are retried
					told[r.ID] = true
				}
				return len(told) == 2
			})
			if q := s.Queue("q"); q.Depth != 0 || q.Dead != 0 {
				t.Errorf("left over: %+v", q)
			}
			p.Stop()
		})
	}
}

// finders are the drivers whose brokers can find a delayed message by its id.
var finders = map[string]bool{"memory": true, "embedded": true, "nats": true, "redis": true, "postgres": true}

// If the broker can find a waiting message, the message is dropped.
func TestCancelAWaitingMessage(t *testing.T) {
	t.Parallel()
	for driver := range finders {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, fmt.Sprintf(cancelConfig, sitetest.EveryBroker[driver].Start(t)))
			s.Restless("no handler takes the event of the cancellation")
			s.Puppet("slow")
			s.Start()
			id := strings.TrimSpace(s.Must("send", "q", "slow", "--delay", "1h"))
			hosttest.Eventually(t, sitetest.Patience, "it to wait", func() bool { return s.Queue("q").Delayed == 1 })
			_, stderr, status := s.Do("cancel", "q", id)
			if status != 0 || !strings.Contains(stderr, "cancelled 1 of 1") || strings.Contains(stderr, "note:") {
				t.Errorf("status %d: %s", status, stderr)
			}
			if rows := s.Runs("--id", id); len(rows) != 1 || rows[0].Outcome != "cancelled" || rows[0].Attempt != 0 {
				t.Errorf("the ledger says %+v", rows)
			}
			if depth := s.Queue("q").Depth; depth != 0 {
				t.Errorf("%d messages are left", depth)
			}
			if _, stderr, status := s.Do("cancel", "q", id); status != sitetest.ExitNotFine || !strings.Contains(stderr, "ended in cancelled") {
				t.Errorf("once more: status %d: %s", status, stderr)
			}
			if _, stderr, status := s.Do("cancel", "q", "nosuch"); status != sitetest.ExitNotFine || !strings.Contains(stderr, "not found") {
				t.Errorf("no such message: status %d: %s", status, stderr)
			}
			if _, stderr, status := s.Do("cancel", "nosuch", id); status != sitetest.ExitUsage || !strings.Contains(stderr, "no queue") {
				t.Errorf("no such queue: status %d: %s", status, stderr)
			}
		})
	}
}

// If the broker cannot find it, the message is marked and ends at its next delivery.
func TestCancelAtTheNextDelivery(t *testing.T) {
	t.Parallel()
	for driver, broker := range sitetest.EveryBroker {
		if finders[driver] {
			continue
		}
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			config := fmt.Sprintf(cancelConfig, broker.Start(t))
			s := sitetest.New(t, config)
			s.Restless("the delayed message stays, and no handler takes the event")
			s.Puppet("slow")
			p := s.Start()
			delayed := strings.TrimSpace(s.Must("send", "q", "slow", "--delay", "1h"))
			hosttest.Eventually(t, sitetest.Patience, "it to wait", func() bool { return s.Queue("q").Depth == 1 })
			if _, stderr, status := s.Do("cancel", "q", delayed); status != sitetest.ExitNotFine || !strings.Contains(stderr, "name a broker in [store]") {
				t.Errorf("without a store: status %d: %s", status, stderr)
			}
			if _, stderr, status := s.Do("promote", "q", delayed); status != sitetest.ExitNotFine || !strings.Contains(stderr, "runs at its own time") {
				t.Errorf("promote: status %d: %s", status, stderr)
			}
			p.Stop()
			s = sitetest.New(t, config+"[brokers.values]\ndriver = \"embedded\"\n[store]\nbroker = \"values\"\n")
			s.Puppet("slow")
			s.Start()
			// The payload loops forever, in case this machine is so slow that the message runs before it is
			// cancelled.
			id := strings.TrimSpace(s.Must("send", "q", "slow", "--delay", "3s", "--payload", "loop"))
			_, stderr, status := s.Do("cancel", "q", id)
			if status != 0 || !strings.Contains(stderr, "cancelled 1 of 1") {
				t.Errorf("status %d: %s", status, stderr)
			}
			hosttest.Eventually(t, sitetest.Patience, "its end", func() bool {
				rows := s.Runs("--id", id)
				return len(rows) == 1 && rows[0].Outcome == "cancelled" && rows[0].Settlement == "acked"
			})
			if _, stderr, status := s.Do("cancel", "q", id); status != sitetest.ExitNotFine || !strings.Contains(stderr, "ended in cancelled") {
				t.Errorf("once more: status %d: %s", status, stderr)
			}
		})
	}
}
