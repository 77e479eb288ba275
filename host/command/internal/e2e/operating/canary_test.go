package operating_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// beginCanary starts a deploy with a canary that gets all messages, and waits until the host has loaded the canary.
func (s *shipSite) beginCanary(module string, flags ...string) *sitetest.Process {
	s.t.Helper()
	deploy := s.Launch(s.Command(append([]string{"deploy", module, "--job", "hello", "--canary", "100%"}, flags...)...))
	deploy.WaitFor("gets 100% of the messages")
	s.awaitLoads()
	return deploy
}

func (s *shipSite) awaitLoads() {
	s.t.Helper()
	hosttest.Eventually(s.t, sitetest.Patience, "the host's loads", func() bool { return s.versions().Hosts[0].State == shipping.Ready })
}

// sendSome sends messages with the ids PREFIX-0 and so on, and waits until they have ended.
func (s *shipSite) sendSome(prefix string, n int, payload string) {
	s.t.Helper()
	for i := range n {
		s.SendAll("q", []drivers.Message{{ID: fmt.Sprint(prefix, "-", i), Job: "hello", Payload: []byte(payload)}})
		hosttest.Eventually(s.t, sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
	}
}

func (s *shipSite) expectEnd(what string, p *sitetest.Process, status int, parts ...string) {
	s.t.Helper()
	got := p.Wait()
	for _, part := range parts {
		if got != status || !strings.Contains(p.All(), part) {
			s.t.Errorf("%s: status %d, want %d and %q in\n%s", what, got, status, part, p.All())
		}
	}
	if strings.ContainsAny(p.All(), "\r\x1b") {
		s.t.Errorf("%s has written control codes to a pipe: %q", what, p.All())
	}
}

func TestCanaryIsDecidedByItsMessages(t *testing.T) {
	withAndWithoutStore(t, "", func(t *testing.T, s *shipSite) {
		deploy := s.beginCanary("puppet.wasm", "--failures", "2")
		s.Says("deploy C.wasm --job hello --canary 5%", sitetest.ExitNotFine, "runs as a canary")
		s.Says("deploy C.wasm --job hello", sitetest.ExitNotFine, "runs as a canary")
		s.Says("versions hello", 0, "2        canary", "0 of 100 succeeded, 0 of 2 failed")
		s.sendSome("order", 2, "12;out of \x1btea")
		s.expectEnd("a broken canary", deploy, sitetest.ExitNotFine, "was rolled back: 2 messages failed", "message order-1: ", "out of ·tea")
		if dead := s.Dead("q"); len(dead) != 0 {
			t.Errorf("a broken canary has left the dead letters %+v, want none", dead)
		}
		s.expectServes("a broken canary", 'A')
		for token, seesError := range map[string]bool{"reader": true, "ci": false, "tenant": false} {
			out, status := s.as(token, "canary hello")
			shown := strings.Contains(out, "tea") || strings.Contains(out, "order-1")
			if status != sitetest.ExitNotFine || !strings.Contains(out, "2 messages failed") || shown != seesError {
				t.Errorf("canary with token %s: status %d, want 1, the reason, and the message's error = %v, in %s", token, status, seesError, out)
			}
		}

		deploy = s.beginCanary("B.wasm", "--successes", "3")
		s.sendSome("before", 2, "0")
		deploy.WaitFor("2 of 3 succeeded")
		s.restart()
		s.awaitLoads()
		s.sendSome("after", 1, "0")
		s.expectEnd("a canary across a restart", deploy, 0, "was accepted: 3 messages succeeded")
		s.expectServes("an accepted canary", 'B')
		s.changes("canary hello", 'B')
		s.Says("deploy B.wasm --job hello --canary 0.5%", 0, "serves already", "hello serves "+s.short('B'))
		s.changes("rollback hello", 'A')
	})
}

func TestCanaryIsDecidedByHand(t *testing.T) {
	withAndWithoutStore(t, "", func(t *testing.T, s *shipSite) {
		deploy := s.beginCanary("B.wasm")
		s.changes("canary hello --reject", 'A')
		s.expectEnd("a rejected canary", deploy, sitetest.ExitNotFine, "was rolled back: decided by [socket]")
		s.Says("canary hello --accept", sitetest.ExitNotFine, "has ended already")

		deploy = s.beginCanary("B.wasm")
		deploy.Signal(syscall.SIGINT)
		s.expectEnd("an interrupted deploy", deploy, sitetest.ExitNotFine, "goes on", "guesthand canary hello")
		s.Says("canary hello --timeout 1ms", sitetest.ExitNotFine, "after 1ms", "goes on")
		s.changes("canary hello --accept", 'B')

		deploy = s.beginCanary("C.wasm")
		s.changes("rollback hello", 'B')
		s.expectEnd("a canary before a rollback", deploy, sitetest.ExitNotFine, "was rolled back")

		if !s.shared { // otherwise the file is ignored
			deploy = s.beginCanary("C.wasm")
			s.Rename("hello.wasm", sitetest.Lettered(t, 'D'))
			s.expectEnd("a canary before a new file", deploy, sitetest.ExitNotFine, "replaced the job's file")
			s.expectServes("a new file", 'D')
		}
	})
}
