package operating_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

const waitingConfig = `
[brokers.b]
driver = %q
[queues.q]
broker = "b"
concurrency = 4
retry = { max_attempts = 9, backoff = "fixed", delay = "1h" }
[handlers.busy]
concurrency = 1
timeout = "1h"
[admin]
listen = "none"
`

// Waiting messages are listed with the reason and the time. Running messages and messages that have ended are
// not.
func TestWaiting(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"embedded", "memory"} {
		t.Run(driver, func(t *testing.T) {
			s := sitetest.New(t, fmt.Sprintf(waitingConfig, driver))
			s.Restless("delayed messages stay")
			for _, job := range []string{"puppet", "busy", "other"} {
				s.Puppet(job)
			}
			s.Start()
			began := time.Now()
			retried := s.SendTo("q", "puppet", "1;upstream said 503")
			later := s.SendTo("q", "puppet", "10 7200000;wait")
			delayed := s.SendTo("q", "other", "11 1800000")
			s.SendTo("q", "puppet", "0")
			s.SendTo("q", "puppet", "12")
			running := s.SendTo("q", "busy", "loop")
			hosttest.Eventually(t, sitetest.Patience, "a run", func() bool {
				text, err := s.Get("/metrics")
				return err == nil && strings.Contains(text, `guesthand_in_flight{queue="q"} 1`)
			})
			turn := s.SendTo("q", "busy", "0")
			var all []worker.Waiting
			why := func(id string) (w worker.Waiting) {
				for _, one := range all {
					if one.ID == id {
						return one
					}
				}
				return w
			}
			hosttest.Eventually(t, sitetest.Patience, "all four to wait", func() bool {
				all = s.Waiting()
				// A message that came before its handler was loaded is listed before its run, too.
				return len(all) == 4 && why(turn).Here && why(retried).Attempt+why(later).Attempt+why(delayed).Attempt == 3
			})
			for id, want := range map[string]struct {
				why   worker.Why
				until time.Duration
			}{retried: {worker.WhyRetry, time.Hour}, later: {worker.WhyRetry, 2 * time.Hour}, delayed: {worker.WhyDelayed, 30 * time.Minute}, turn: {worker.WhyTurn, 0}} {
				w := why(id)
				if w.Why != want.why || w.Until.IsZero() != (want.until == 0) ||
					want.until > 0 && (w.Until.Before(began.Add(want.until)) || w.Until.After(time.Now().Add(want.until))) {
					t.Errorf("%s %s from now: %+v", want.why, want.until, w)
				}
			}
			if w := why(retried); w.Attempt != 1 || !strings.Contains(w.Error, "503") || w.Job != "puppet" || w.Queue != "q" {
				t.Errorf("%+v", w)
			}
			if why(running).ID != "" {
				t.Error("a running message is listed as waiting")
			}

			// Now one message waits for the end of a pause, and the other for its removed handler.
			s.Must("pause", "q/puppet", "--for", "3h")
			remove(s, "other.wasm")
			hosttest.Eventually(t, sitetest.Patience, "the reasons to change", func() bool {
				all = s.Waiting()
				return why(retried).Why == worker.WhyPaused && time.Until(why(retried).Until) > 2*time.Hour && why(delayed).Why == worker.WhyNoHandler
			})
			if w := why(retried); w.WhySince.Before(w.Since) {
				t.Errorf("it was paused after its run: %+v", w)
			}
			if some := s.Waiting("--job", "other"); len(some) != 1 || some[0].ID != delayed {
				t.Errorf("of one job: %+v", some)
			}
			if some := s.Waiting("--id", retried); len(some) != 1 || some[0].ID != retried {
				t.Errorf("of one id: %+v", some)
			}
			if some := s.Waiting("-n", "1"); len(some) != 1 {
				t.Errorf("%d with a limit of 1", len(some))
			}
			table := s.Must("runs", "--waiting")
			for _, text := range []string{"UNTIL", "no-handler", "paused", "upstream said 503"} {
				if !strings.Contains(table, text) {
					t.Errorf("no %q in\n%s", text, table)
				}
			}
			var list struct{ Items []worker.Waiting }
			answer, err := s.Get("/v1/waiting?queue=q&limit=2")
			if err == nil {
				err = json.Unmarshal([]byte(answer), &list)
			}
			if err != nil || len(list.Items) != 2 {
				t.Errorf("%s, %v", answer, err)
			}
			if _, stderr, status := s.Do("runs", "--waiting", "--follow"); status != sitetest.ExitUsage || !strings.Contains(stderr, "no outcome yet") {
				t.Errorf("with --follow: status %d, %s", status, stderr)
			}
			s.Must("cancel", "q", running)
		})
	}
}

// A message is also listed before its first run if this host cannot run it.
func TestWaitingForTheFirstRun(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"embedded", "memory"} {
		t.Run(driver, func(t *testing.T) {
			s := sitetest.New(t, fmt.Sprintf(waitingConfig, driver))
			s.Restless("a delayed message stays")
			s.Puppet("puppet")
			s.Start()
			misnamed := s.SendTo("q", "pupet", "0")
			s.Must("pause", "q/puppet")
			paused := s.SendTo("q", "puppet", "0")
			reasons := func() map[string]worker.Why {
				why := map[string]worker.Why{}
				for _, w := range s.Waiting() {
					why[w.ID] = w.Why
				}
				return why
			}
			hosttest.Eventually(t, sitetest.Patience, "both to be listed", func() bool {
				why := reasons()
				return why[misnamed] == worker.WhyNoHandler && why[paused] == worker.WhyPaused
			})
			s.Must("resume", "q/puppet")
			hosttest.Eventually(t, sitetest.Patience, "the paused one to run", func() bool { return len(s.Runs("--id", paused)) == 1 })
			if why := reasons(); len(why) != 1 || why[misnamed] != worker.WhyNoHandler {
				t.Errorf("then there wait %v", why)
			}
		})
	}
}
