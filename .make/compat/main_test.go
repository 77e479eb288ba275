// Package compat_test tries the last release against the working tree. What was written for the release must keep
// working, what it stored must open whole, and its hosts must work beside new ones.
//
// The tests use both versions as a user does: through their binaries and their HTTP API. Where they can, they take what
// is right from the release itself, so they need no change for a feature that only the tree has.
// .make/test-compat builds the binaries and runs the tests.
package compat_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

// The last release and the tree, and a folder that is removed after the tests. older is the last release whose hosts keep no
// versions of handlers.
var (
	released, current, older *version
	workDir                  string
)

func TestMain(m *testing.M) {
	loopbacktest.Confine(m) // pgtest runs the tests, so a refusal ends the process at once
	workDir = required("GUESTHAND_COMPAT_WORK")
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(2)
	}
	released = &version{name: "release", binary: required("GUESTHAND_COMPAT_OLD"), tree: required("GUESTHAND_COMPAT_TREE")}
	current = &version{name: "tree", binary: required("GUESTHAND_COMPAT_NEW"), tree: root}
	older = &version{name: "older release", binary: required("GUESTHAND_COMPAT_OLDER")}
	pgtest.Main(m)
}

func required(variable string) string {
	value := os.Getenv(variable)
	if value == "" {
		fmt.Fprintf(os.Stderr, "compat: %s is not set; run these tests with make test-compat\n", variable)
		os.Exit(2)
	}
	return value
}
