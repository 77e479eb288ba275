//go:build linux

// These tests run the whole program on stand-ins for other systems, and under the system's limits.
package systems_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { sitetest.Main(loopbacktest.Confine(m)) }

// longForm skips a test that first builds the program for another system, which takes minutes.
func longForm(t *testing.T) {
	t.Helper()
	if !sitetest.Soak() {
		t.Skip("it is a soak: make test-systems runs it")
	}
}

// tool returns the program that a variable of .make/brokers names.
func tool(t *testing.T, variable string) string {
	t.Helper()
	path := os.Getenv(variable)
	if path == "" {
		t.Fatalf("%s is not set; make test-systems sets it", variable)
	}
	return path
}

// crossBuild builds guesthand with a variable such as GOOS=windows.
func crossBuild(t *testing.T, file, system string) {
	t.Helper()
	c := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", file, filepath.Join(hosttest.Root(), "cmd", "guesthand"))
	c.Env = append(os.Environ(), system, "CGO_ENABLED=0", "GOGC=400")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", c, err, out)
	}
}

// needs skips the test unless this machine lets a command line start another program.
func needs(t *testing.T, line ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), line[0], append(line[1:], "/bin/true")...).CombinedOutput(); err != nil {
		t.Skipf("does not apply: this machine refuses %s: %v %s", line, err, out)
	}
}
