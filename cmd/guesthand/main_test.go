package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/loopbacktest"
)

const beMain = "GUESTHAND_TEST_BE_MAIN"

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	if version = os.Getenv(beMain); version != "" {
		main()
	}
	os.Exit(tests.Run())
}

// Go notes the versions of modules only in a main package, so this test is not with the others in internal/e2e.
func TestVersion(t *testing.T) {
	c := exec.CommandContext(t.Context(), os.Args[0], "version", "--json")
	c.Env = append(os.Environ(), beMain+"=v7.7")
	out, err := c.Output()
	if want := `"version":"v7.7","wazero":"v1.`; err != nil || !strings.Contains(string(out), want) {
		t.Errorf("%s (%v), want %s", out, err, want)
	}
}
