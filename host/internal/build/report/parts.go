package report

import (
	"fmt"
	"strings"
)

// Part is a package or a folder that takes much room in the module. Sizes are in bytes.
type Part struct {
	Name   string `json:"name"`
	Size   int    `json:"size"`
	Static int    `json:"static,omitempty"` // how much of Size is in folders named static, which hold files for browsers
	Tests  int    `json:"tests,omitempty"`  // how much of Size is tests
}

const (
	// largeModule is the size of all parts together from which the text shows them.
	largeModule = 16 << 20
	// worthExcluding is the size from which the text names a part's static files or tests.
	worthExcluding = 256 << 10
)

func partsText(parts []Part) string {
	var b strings.Builder
	var all Part
	for _, p := range parts {
		fmt.Fprintf(&b, "  %s: %s%s%s\n", p.Name, mebibytes(p.Size), share(", %s for browsers", p.Static), share(", %s of tests", p.Tests))
		all.Size += p.Size
		all.Static += p.Static
		all.Tests += p.Tests
	}
	if all.Size < largeModule {
		return ""
	}
	return "what makes the module large:\n" + b.String() +
		share("  if no job reads the files for browsers, --exclude static saves %s\n", all.Static) +
		share("  --exclude 'test_*.py' --exclude tests.py --exclude conftest.py saves %s\n", all.Tests) + "\n"
}

func mebibytes(size int) string { return fmt.Sprintf("%.1f MiB", float64(size)/(1<<20)) }

func share(format string, size int) string {
	if size < worthExcluding {
		return ""
	}
	return fmt.Sprintf(format, mebibytes(size))
}
