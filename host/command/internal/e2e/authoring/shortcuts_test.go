package authoring_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func TestShortcutsAsInNode(t *testing.T) {
	t.Parallel()
	sitetest.Provided(t, "GUESTHAND_TEST_TCP_NPM") // so there is Node
	n := npmSite{dir: sitetest.New(t, sitetest.Quiet+"[handlers.script]\ntimeout = \"5m\"\n").Dir}
	handler, node := n.results(t, "use.mjs", string(sitetest.Testdata(t, "javascript/shortcuts.js")))
	wantSameLines(t, handler, node)
}

func wantSameLines(t *testing.T, handler, node string) {
	t.Helper()
	got, want := strings.Split(handler, "\n"), strings.Split(node, "\n")
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("line %d is\n%s, and in Node\n%s", i+1, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Errorf("the handler returns %d lines, and Node %d", len(got), len(want))
	}
}
