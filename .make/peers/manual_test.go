package peers_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The printed report is for maintainers. The manual has one figure for each question, and no targets.
var (
	reportSections = []string{"## A queue drained: NATS", "## Many servers"}
	reportColumns  = []string{"target", "target ratios", "last release", "gain"}
	reportRemark   = regexp.MustCompile(` \(target: [^)]*\)`)
)

// forManual removes from a report what only maintainers need.
func forManual(report string) string {
	var out strings.Builder
	var head []string
	skipping := false
	for line := range strings.Lines(reportRemark.ReplaceAllString(report, "")) {
		if strings.HasPrefix(line, "## ") {
			skipping = slices.Contains(reportSections, strings.TrimSpace(line))
		}
		if skipping || strings.HasPrefix(line, "| target |") {
			continue
		}
		if !strings.HasPrefix(line, "|") {
			head = nil
			out.WriteString(line)
			continue
		}
		cells := strings.SplitAfter(line, "|")
		if head == nil {
			head = cells
		}
		for i, cell := range cells {
			if i >= len(head) || !slices.Contains(reportColumns, strings.Trim(head[i], " |")) {
				out.WriteString(cell)
			}
		}
	}
	return out.String()
}

func TestForManual(t *testing.T) {
	const report = "## Many servers\n\ntext\n## Kept\n| a | target | b |\n| 1 (target: 2) | 3 | 4 |\n| target | | 5 |\n\n| c | d |\n"
	if got, want := forManual(report), "## Kept\n| a | b |\n| 1 | 4 |\n\n| c | d |\n"; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
