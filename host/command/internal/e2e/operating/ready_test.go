package operating_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// A host is ready while its brokers answer and each queue has a handler. Otherwise it names the problem.
func TestReadiness(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n[queues.any]\nbroker = \"b\"\nretry = {}\n"+
		"[queues.mail]\nbroker = \"b\"\nhandler = \"mail\"\nretry = {}\n[admin]\nlisten = \"none\"\n", server.URL))
	s.Start()
	says := func(reasons ...string) {
		t.Helper()
		var now struct {
			Status  string
			Reasons []string
		}
		var text string
		hosttest.Eventually(t, sitetest.Patience, fmt.Sprintf("the reasons %q", reasons), func() bool {
			var err error
			if text, err = s.Get("/readyz"); err != nil || json.Unmarshal([]byte(text), &now) != nil || len(now.Reasons) != len(reasons) {
				return false
			}
			for i, r := range reasons {
				if !strings.Contains(now.Reasons[i], r) {
					return false
				}
			}
			return true
		})
		if want := map[bool]string{true: "ready", false: "not ready"}[len(reasons) == 0]; now.Status != want {
			t.Errorf("%s, want %s", text, want)
		}
	}
	says("no handler serves", "queue mail: its handler mail is absent")
	s.Puppet("other")
	says("queue mail: its handler mail is absent")
	s.Puppet("mail")
	says()
	server.Kill()
	says("broker b does not answer")
	server.Restart()
	says()
	remove(s, "mail.wasm")
	remove(s, "other.wasm")
	says("no handler serves", "queue mail: its handler mail is absent")
}

// If a request is repeated with the same Idempotency-Key, only one message is enqueued.
func TestIdempotencyKey(t *testing.T) {
	s := sitetest.New(t, sitetest.PlainConfig)
	s.Puppet("puppet")
	s.Start()
	first := s.Posted("puppet", http.Header{"Idempotency-Key": {"order-7"}}, "0")
	for range 3 {
		s.Posted("puppet", http.Header{"Idempotency-Key": {"order-7"}}, "0")
	}
	last := s.Posted("puppet", http.Header{"Idempotency-Key": {"order-8"}}, "0")
	s.Idle()
	got := map[string]bool{}
	for _, r := range s.Runs() {
		got[r.ID] = true
	}
	if len(got) != 2 || !got[first] || !got[last] {
		t.Errorf("ran %v, want %s and %s", got, first, last)
	}
}
