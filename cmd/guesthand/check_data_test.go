package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/hosttest"
)

func TestCheckReadsTheDataDirectory(t *testing.T) {
	t.Parallel()
	s := newSite(t, "[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\n[handlers.order]\ndurable = true\n")
	hosttest.Install(t, filepath.Join(s.dir, "plugins"), "order", hosttest.Noop(t))
	s.must("check")
	s.write("data/pauses.json", "")
	s.write("data/journal.key", "")
	out, talk, status := s.do("check")
	if status != exitNotFine || !strings.Contains(out, "pauses.json does not say") || !strings.Contains(out, "journal.key is empty") {
		t.Errorf("status %d\n%s%s", status, out, talk)
	}
}
