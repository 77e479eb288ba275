package rules_test

import (
	"os/exec"
	"strings"
	"testing"
)

// With any setting of Git, a clone has the bytes that were committed.
func TestLineEndsAreFixed(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "git", "-C", "../..", "ls-files", "--eol").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		facts, file, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if !strings.Contains(facts, "eol=lf") && !strings.Contains(facts, "attr/-text") {
			t.Fatalf(".gitattributes lets Git choose the line ends of %s", file)
		}
	}
}
