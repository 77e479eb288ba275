package shipping_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

func TestNewHostStartsOnlyWhatAMessageNeeds(t *testing.T) {
	t.Parallel()
	const started = "the top level runs"
	in := newInstallation(t, everyStore["redis"](t))
	crowded := []string{"[brokers.b]", "loaded = 1\n[brokers.b]", "[handlers.work]", "[plans.basic]\n[handlers.small]\nmemory = '32MiB'\n[handlers.work]"}
	first := in.join(crowded...)
	first.Write("key", "the secret")
	deploy := func(job string, flags ...string) {
		first.Write("job.js", fmt.Sprintf("console.log(%q); export default () => %q;", started, "I am "+job))
		first.Must("build", "job.js", "-o", "job.wasm", "--no-start")
		first.Must(append([]string{"deploy", "job.wasm", "--job", job}, flags...)...)
	}
	deploy("own")
	deploy("small")
	deploy("theirs", "--plan", "basic")
	first.Must("secrets", "theirs", "--secret-file", "KEY=key")
	first.process.Stop()

	crowded[3] = strings.Replace(crowded[3], "32MiB", "16MiB", 1)
	second := in.join(crowded...)
	for _, job := range []string{"own", "small", "theirs"} {
		hosttest.Eventually(t, sitetest.Patience, job+" to be ready", func() bool { return second.Handler(job).State == plugindir.Ready })
	}
	if got := second.process.Find(5, "plugin loaded"); len(got) != 1 || !strings.Contains(got[0], `"job":"small"`) {
		t.Errorf("the new host has checked %q, want only the handler whose memory it limits differently", got)
	}
	// The host can repair the store, and wake the handler without it.
	module, err := os.ReadFile(filepath.Join(first.Dir, "job.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range pieceKeys(t, module) {
		if _, err := os.Stat(filepath.Join(second.Dir, "data", "versions", "pieces", key)); err != nil {
			t.Errorf("the new host lacks a piece of a module: %v", err)
		}
	}
	if got := second.SendAndWait("theirs", "{}"); !strings.Contains(got, "I am theirs") {
		t.Errorf("the handler answers %q", got)
	}
	second.process.Stop()
	if got := second.process.Count(started); got != 2 {
		t.Errorf("the new host has started %d handlers, want the one that it has checked, and the one with a message", got)
	}
}
