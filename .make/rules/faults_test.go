package rules_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Each test in the table of faults exists, as a function or as a case of the conformance suite.
func TestFaultsAreTested(t *testing.T) {
	faults := read(t, "drivers/FAULTS.md")
	var code strings.Builder
	for _, pattern := range []string{root + "/drivers/*/*.go", root + "/host/command/internal/e2e/*/*_test.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			b, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			code.Write(b)
		}
	}
	names := regexp.MustCompile("`([A-Z][A-Za-z]+)`").FindAllStringSubmatch(faults, -1)
	if len(names) < 50 {
		t.Errorf("only %d tests are named", len(names))
	}
	for _, m := range names {
		if name := m[1]; !strings.Contains(code.String(), "func "+name+"(t *testing.T)") && !strings.Contains(code.String(), `{name: "`+name+`", `) {
			t.Errorf("drivers/FAULTS.md names the test %s, which does not exist", name)
		}
	}
}
