package operating_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// After a send that may have failed, the hint recommends no key to a queue that would refuse it.
func TestSendHintWithoutKeys(t *testing.T) {
	t.Parallel()
	sqstest.Credentials()
	sqs := sqstest.Start(t)
	sqs.Fault(func(action string, _ int) *sqstest.Fault {
		if action == "SendMessageBatch" {
			return &sqstest.Fault{LoseAnswer: true}
		}
		return nil
	})
	s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = \"sqs\"\nregion = \"eu-central-1\"\nurl = %q\n[queues.q]\nbroker = \"b\"\n", sqs.URL))
	_, stderr, status := s.Do("send", "q", "job")
	if status != sitetest.ExitUnreachable || !strings.Contains(stderr, "may run twice") || strings.Contains(stderr, "--key") {
		t.Errorf("status %d: %s", status, stderr)
	}
}
