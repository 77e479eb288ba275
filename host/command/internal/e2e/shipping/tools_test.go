package shipping_test

import (
	"os"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Commands that read the plug-in directory also find a version that only the store has brought.
func TestToolsFindDeployedVersions(t *testing.T) {
	t.Parallel()
	s, process := startWithOneTry(t, "handler = \"job\"\n[handlers.job]\nrecord = { share = 1.0 }")
	process.Stop() // check cannot look at the queue of a running host's embedded broker
	if out := s.Must("check"); !strings.Contains(out, "until this host has got its handler job") {
		t.Errorf("before the first deploy, check said\n%s\nwant a warning about the handler", out)
	}
	process = s.Start()
	s.Write("job.wasm", string(sitetest.Lettered(t, 'A')))
	s.Must("deploy", "job.wasm")
	id := s.SendTo("q", "job", "x")
	s.Ran(id)
	process.Stop()
	if err := os.Remove(s.Plugin("")); err != nil {
		t.Fatal(err)
	}
	s.Write("next.wasm", string(hosttest.Noop(t)))
	for command, want := range map[string]string{
		"check":                       "job (deployed)",
		"replay " + id:                "version A",
		"compare next.wasm --job job": "1 of 1 messages differ",
		"__complete send q j":         "job\n",
	} {
		if out, stderr, _ := s.Do(strings.Fields(command)...); !strings.Contains(out, want) || strings.Contains(out, "error") {
			t.Errorf("%s said\n%s%s\nwant %q", command, out, stderr, want)
		}
	}
}
