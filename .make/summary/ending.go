package summary

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
)

// Failure is something that has failed, and the command that repeats it.
type Failure struct{ What, Repeat string }

// Ending is what the last lines of a run tell.
type Ending struct {
	Results  []Result
	Failures []Failure
	Left     []string // a line for each part that the run has left to another target
	Vouched  bool     // the run may pass without a test: it has used passes, or was to run only the checks
	Details  string   // where all results are listed, with the reason for each skip
}

// maxSkipLines keeps the verdict on the screen, and with it the lines that a reader can act on.
const maxSkipLines = 15

// Print prints what was skipped, what failed, and the verdict. It reports whether the run has passed. A run without a test
// has not, so that a broken pipe or a mistyped name does not look like a success.
func (e Ending) Print(out io.Writer) bool {
	count := map[string]int{}
	for _, r := range e.Results {
		count[r.Outcome]++
	}
	fmt.Fprintln(out)
	for _, line := range append(e.skipLines(maxSkipLines-len(e.Left)), e.Left...) {
		fmt.Fprintln(out, line)
	}
	for _, f := range e.Failures {
		fmt.Fprintf(out, "failed: %s\n    %s\n", f.What, f.Repeat)
	}
	tested := count[Pass] > 0 || e.Vouched
	if !tested && len(e.Failures) == 0 {
		fmt.Fprintln(out, "no test ran")
	}
	passed := len(e.Failures) == 0 && tested
	verdict := "FAIL"
	if passed {
		verdict = "PASS"
	}
	fmt.Fprintf(out, "%s: %d passed, %d failed, %d skipped\n", verdict, count[Pass], len(e.Failures), count[Skip])
	return passed
}

// usualSkips are the kinds of skips that no installed tool would prevent. Each kind gets one line, whatever its reasons are.
// CI reuses the pass of a package with such skips, so an expression must never match the reason for a missing tool.
var usualSkips = []struct {
	reasons *regexp.Regexp
	line    string
}{
	{regexp.MustCompile(`\b(Caps|Kind|Harness|Info|drivers)\.[A-Z]|only come from Send|^the broker |` +
		`drops dead letters by age|^does not apply:|^only (Linux|root) |^this user may read everything$`),
		"they do not apply to their broker, case or system"},
	{regexp.MustCompile(`make (test-(arm64|go|large|mongodb|native|npm|pip|python)\b|soak|bench)|\.make/bench|_SOAK|\bsoak\b`),
		"they are soaks, benchmarks or large suites; make help-all lists their targets"},
	{regexp.MustCompile(`^-short\b|^it compiles Python's interpreter$`), "-short leaves them out"},
}

// IsUnusualSkip reports whether a test was skipped for a reason that is not known to be harmless, such as a missing tool.
func (r Result) IsUnusualSkip() bool {
	for _, kind := range usualSkips {
		if kind.reasons.MatchString(r.Reason) {
			return false
		}
	}
	return r.Outcome == Skip
}

// skipLines returns a line for each reason, the most frequent first, and then those of usualSkips. There are at most maximum lines.
func (e Ending) skipLines(maximum int) (lines []string) {
	byReason := map[string][]Result{}
	usual := make([]int, len(usualSkips))
skips:
	for _, r := range e.Results {
		if r.Outcome != Skip {
			continue
		}
		for i, kind := range usualSkips {
			if kind.reasons.MatchString(r.Reason) {
				usual[i]++
				continue skips
			}
		}
		byReason[r.Reason] = append(byReason[r.Reason], r)
	}
	var last []string
	for i, n := range usual {
		if n > 0 {
			last = append(last, fmt.Sprintf("skipped %d: %s", n, usualSkips[i].line))
		}
	}
	byCount := func(a, b string) int { return cmp.Or(len(byReason[b])-len(byReason[a]), cmp.Compare(a, b)) }
	for _, reason := range slices.SortedFunc(maps.Keys(byReason), byCount) {
		tests := byReason[reason]
		lines = append(lines, fmt.Sprintf("skipped %d, such as %s: %s", len(tests), tests[0].Test, reason))
	}
	if room := maximum - len(last); len(lines) > room {
		shown := max(room-1, 0)
		lines = append(lines[:shown], fmt.Sprintf("skipped for %d more reasons: see %s", len(lines)-shown, e.Details))
	}
	return append(lines, last...)
}
