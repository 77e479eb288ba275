//go:build linux

package systems_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func readme(t *testing.T) string { return string(sitetest.TreeFile(t, "README.md")) }

// Without a feature of Linux, the tour works as with it. inspect, check and the log say that fresh memory is slower, and why.
func TestTourWithSlowMemory(t *testing.T) {
	for why, takeAway := range map[string]func(*testing.T) (before []string){"pagemap": hidePagemap, "memfd_create": refuseMemfd} {
		t.Run(why, func(t *testing.T) {
			t.Parallel()
			s, host := sitetest.Tour(t, readme(t), append(takeAway(t), os.Args[0])...)
			for command, says := range map[string]string{
				"inspect": s.Shell("bin/guesthand inspect hello/hello.wasm | grep ^instances"),
				"check":   s.Shell("bin/guesthand check | grep '^warning  *system .*slower way'"),
				"run":     strings.Join(host.Find(1, "slower way"), ""),
			} {
				if !strings.Contains(says, why) {
					t.Errorf("%s says %q, want the cause %s", command, says, why)
				}
			}
		})
	}
}

// hidePagemap returns the words before a program that hide the file from it.
func hidePagemap(t *testing.T) []string {
	line := []string{"unshare", "-Urm", "sh", "-c", `mount --bind /dev/null /proc/$$/pagemap && exec "$@"`, "sh"}
	needs(t, line...)
	return line
}

// refuseMemfd needs no such words, because the test's processes inherit the filter.
func refuseMemfd(t *testing.T) []string {
	if err := hosttest.RefuseMemfd(); err != nil {
		t.Skipf("does not apply: this machine has no seccomp: %v", err)
	}
	return nil
}

func TestTourOnArm64(t *testing.T) {
	longForm(t)
	program := filepath.Join(t.TempDir(), "guesthand")
	crossBuild(t, program, "GOARCH=arm64")
	// The processor of Graviton 2. The emulator's default has features that make it many times slower.
	sitetest.Tour(t, readme(t), tool(t, "GUESTHAND_TEST_QEMU"), "-cpu", "neoverse-n1", program)
}
