package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/hosttest"
)

// The commands of the manual save a sleeping durable run, and restore it into an empty directory.
func TestDocumentedBackup(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile(filepath.Join(hosttest.Root(), "docs", "backup.md"))
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`(?m)^tar -C /var/lib/guesthand .*`).FindAllString(string(manual), -1)
	if len(commands) != 2 {
		t.Fatalf("want a backup and a restore: %q", commands)
	}
	local := strings.NewReplacer("/var/lib/guesthand", "data")
	shop := newShop(t, "charge sleep=72h mail", nil)
	s := newDurableSite(t, embedded, shop, `key = "file:store.key"`, "", "[store]", "")
	p := s.start()
	id := s.sendTo("q", "order", "7")
	hosttest.Eventually(t, 5*patience, "the message to sleep", func() bool { return len(s.runs("--id", id)) == 1 })
	p.stop()
	s.shell(local.Replace(commands[0]) + "; mv data lost; mkdir data; " + local.Replace(commands[1]))
	s.shell("diff -r lost/modules data/modules; mv lost/cache data") // the cache only saves this test time

	s.shell("mv data/journal.key .")
	if out, _, status := s.do("check"); status != exitNotFine || !strings.Contains(out, "journal.key is missing") {
		t.Errorf("check without the key: status %d\n%s", status, out)
	}
	p = s.start()
	hosttest.Eventually(t, 5*patience, "check to name the key beside a running host", func() bool {
		out, _, _ := s.do("check")
		return strings.Contains(out, "journal.key is missing")
	})
	p.stop()
	s.shell("mv journal.key data")

	s.start()
	s.must("promote", "q", id)
	shop.awaitCalls(t, s, "7", "charge mail")
	shop.check(t)
}
