package operating_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestSubjectAfterReplayAndResend(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.EveryBroker["nats"].Start(t)+`
[admin]
listen = "none"
[ledger]
payloads = "1KiB"
[queues.q]
broker = "b"
handler = "mail"
retry = { max_attempts = 1 }
nats = { stream = "ORDERS", subject = "orders.>" }
`)
	s.Write("mail.js", `export default (m) => {
		if (m.attempt == 1 && m.text == "fails") throw new Error("away");
		return m.job + " got " + m.subject;
	}`)
	s.BuildFor("mail.js", "mail")
	s.Start()
	id := strings.TrimSpace(s.Must("send", "q", "eu.paid", "--payload", "fails"))
	hosttest.Eventually(t, sitetest.Patience, "the dead letter", func() bool { return strings.Contains(s.Must("dead", "list", "q"), id) })
	s.Says("dead show q "+id, 0, "subject       orders.eu.paid")
	s.Must("dead", "replay", "q", id)
	const want = "mail got orders.eu.paid"
	hosttest.Eventually(t, sitetest.Patience, "the second run", func() bool { return strings.Contains(s.Must("runs", "--id", id, "--json"), want) })
	s.Says("resend "+id+" --payload works --wait", 0, want)
}
