package manual_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The commands of the manual save a sleeping durable run, and restore it into an empty directory.
func TestDocumentedBackup(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile(filepath.Join(hosttest.Root(), "docs", "operating", "backups.md"))
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`(?m)^tar -C /var/lib/guesthand .*`).FindAllString(string(manual), -1)
	if len(commands) != 2 {
		t.Fatalf("want a backup and a restore: %q", commands)
	}
	local := strings.NewReplacer("/var/lib/guesthand", "data")
	shop := sitetest.NewShop(t, "charge sleep=72h mail", nil)
	s := sitetest.NewDurableSite(t, sitetest.Embedded, shop, `key = "file:store.key"`, "", "[store]", "")
	s.ExpectError("journal.key is missing")
	p := s.Start()
	id := s.SendTo("q", "order", "7")
	hosttest.Eventually(t, 5*sitetest.Patience, "the message to sleep", func() bool { return len(s.Runs("--id", id)) == 1 })
	p.Stop()
	s.Shell(local.Replace(commands[0]) + "; mv data lost; mkdir data; " + local.Replace(commands[1]))
	s.Shell("diff -r lost/modules data/modules; mv lost/cache data") // the cache only saves this test time

	s.Shell("mv data/journal.key .")
	if out, _, status := s.Do("check"); status != sitetest.ExitNotFine || !strings.Contains(out, "journal.key is missing") {
		t.Errorf("check without the key: status %d\n%s", status, out)
	}
	p = s.Start()
	hosttest.Eventually(t, 5*sitetest.Patience, "check to name the key beside a running host", func() bool {
		out, _, _ := s.Do("check")
		return strings.Contains(out, "journal.key is missing")
	})
	p.Stop()
	s.Shell("mv journal.key data")

	s.Start()
	s.Must("promote", "q", id)
	shop.AwaitCalls(t, s, "7", "charge mail")
	shop.Check(t)
}
