package operating_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestCheckReadsTheDataDirectory(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\n[handlers.order]\ndurable = true\n")
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "order", hosttest.Noop(t))
	s.Must("check")
	s.Write("data/pauses.json", "")
	s.Write("data/journal.key", "")
	out, stderr, status := s.Do("check")
	if status != sitetest.ExitNotFine || !strings.Contains(out, "pauses.json does not say") || !strings.Contains(out, "journal.key is empty") {
		t.Errorf("status %d\n%s%s", status, out, stderr)
	}
}
