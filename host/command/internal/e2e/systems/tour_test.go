//go:build linux

package systems_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func readme(t *testing.T) string { return string(sitetest.TreeFile(t, "README.md")) }

// Without a feature of Linux, the tour works as with it. inspect, check and the log say that fresh memory is slower, and why.
func TestTourWithSlowMemory(t *testing.T) {
	for name, c := range map[string]struct {
		before []string
		why    string
	}{
		"no pagemap": {[]string{"unshare", "-Urm", "sh", "-c", `mount --bind /dev/null /proc/$$/pagemap && exec "$@"`, "sh"}, "pagemap"},
		"no memfd":   {[]string{os.Args[0], withoutMemfd}, "memfd_create"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			needs(t, c.before...)
			s, host := sitetest.Tour(t, readme(t), append(c.before, os.Args[0])...)
			for command, says := range map[string]string{
				"inspect": s.Shell("bin/guesthand inspect hello/hello.wasm | grep ^instances"),
				"check":   s.Shell("bin/guesthand check | grep '^warning  *system .*slower way'"),
				"run":     strings.Join(host.Find(1, "slower way"), ""),
			} {
				if !strings.Contains(says, c.why) {
					t.Errorf("%s says %q, want the cause %s", command, says, c.why)
				}
			}
		})
	}
}

func TestTourOnArm64(t *testing.T) {
	longForm(t)
	program := filepath.Join(t.TempDir(), "guesthand")
	crossBuild(t, program, "GOARCH=arm64")
	// The processor of Graviton 2. The emulator's default has features that make it many times slower.
	sitetest.Tour(t, readme(t), tool(t, "GUESTHAND_TEST_QEMU"), "-cpu", "neoverse-n1", program)
}
