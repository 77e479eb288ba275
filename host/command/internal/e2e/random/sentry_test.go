package random_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func TestSentryDropsNoInterval(t *testing.T) {
	s := sitetest.New(t, sitetest.TCPQueue)
	packages := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_RANDOM_NPM"), "node_modules")
	if err := os.Symlink(packages, filepath.Join(s.Dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	s.Write("job.js", `import * as Sentry from "@sentry/node";
		Sentry.init({ dsn: "http://key@127.0.0.1:1/1" });
		setInterval(() => {}, 1234).unref();
		export default () => {};`)
	s.Must("build", "job.js", "-o", "job.wasm", "--no-start")
	stdout, stderr, status := s.Do("invoke", "job.wasm", "--payload", "{}")
	if log := stdout + stderr; status != 0 || strings.Count(log, "was dropped") != 1 || !strings.Contains(log, "1234 ms") {
		t.Errorf("status %d; want a success, and a warning only of the job's own interval:\n%s", status, log)
	}
}
