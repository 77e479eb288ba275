package operating_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The command begins when the host has created its ledger, and long before the host has its socket.
func TestCommandBesideTheFirstStart(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n")
	s.Put("job.wasm", sitetest.Lettered(t, 'A'))
	s.Launch(s.Command("run"))
	hosttest.Eventually(t, sitetest.Patience, "the ledger's file", func() bool {
		_, err := os.Stat(filepath.Join(s.Dir, "data", "ledger.db"))
		return err == nil
	})
	s.Says("send q job --wait", 0, "A")
}
