// Package summary reads the output of `go test -json`. While tests run, it prints the last line of each package and the output
// of failed tests. At the end it says what was skipped, what failed, and on request what the tests have cost.
package summary

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// event is one line of `go test -json`, as documented by `go doc test2json`.
type event struct {
	Action  string
	Package string
	Test    string
	Output  string
	Elapsed float64
}

// The outcomes of a test, which are also the actions of its last event.
const (
	Pass = "pass"
	Fail = "fail"
	Skip = "skip"
)

// Result says how a test has ended. A failure without a Test is that of a package: it did not compile, or its process died.
type Result struct {
	Package string // its import path
	Test    string
	Outcome string
	Seconds float64
	Reason  string // of a skip
}

// Report collects a test run. The zero value is not usable; call New. Its methods may be called concurrently.
type Report struct {
	Results []Result
	Costs   *Costs // nil unless costs are wanted

	mu      sync.Mutex
	out     io.Writer
	printed map[testID][]string // the output so far
}

type testID struct{ pkg, test string }

// New returns a report that prints to out.
func New(out io.Writer) *Report { return &Report{out: out, printed: map[testID][]string{}} }

// Read reads a whole stream. Lines that are not JSON come from the go command itself and are printed unchanged.
func (r *Report) Read(in io.Reader) error {
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadString('\n')
		if line != "" {
			var e event
			if json.Unmarshal([]byte(line), &e) != nil || e.Action == "" {
				e = event{Action: "build-output", Output: strings.TrimRight(line, "\n") + "\n"}
			}
			r.add(e)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read test output: %w", err)
		}
	}
}

// PrintPackage prints the line with which go test ends a package, for tests that were started without it.
func (r *Report) PrintPackage(importPath string, passed bool, took time.Duration) {
	verdict := "FAIL"
	if passed {
		verdict = "ok  "
	}
	r.add(event{Action: "output", Output: fmt.Sprintf("%s\t%s\t%.3fs\n", verdict, importPath, took.Seconds())})
}

func (r *Report) add(e event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Costs != nil && r.Costs.take(e) {
		return
	}
	id := testID{e.Package, e.Test}
	result := Result{Package: e.Package, Test: e.Test, Outcome: e.Action, Seconds: e.Elapsed}
	switch {
	case e.Action == "build-output":
		fmt.Fprint(r.out, e.Output)
	case e.Action == "output" && e.Test == "":
		r.packageLine(e.Output)
	case e.Action == "output":
		r.printed[id] = append(r.printed[id], e.Output)
	case e.Action == Fail && e.Test == "":
		r.failPackage(result)
	case e.Action == Fail:
		r.show(id)
		r.Results = append(r.Results, result)
	case (e.Action == Pass || e.Action == Skip) && e.Test != "":
		if e.Action == Skip {
			result.Reason = reason(r.printed[id])
		}
		delete(r.printed, id)
		r.Results = append(r.Results, result)
	}
}

// packageLine prints a line that belongs to no test: the package's result, a panic or a data race. It
// skips PASS, which the result repeats.
func (r *Report) packageLine(line string) {
	if strings.TrimSpace(line) == "PASS" || strings.Contains(line, "[no test files]") || strings.Contains(line, "no tests to run") {
		return
	}
	fmt.Fprint(r.out, line)
}

func (r *Report) show(id testID) {
	fmt.Fprint(r.out, strings.Join(r.printed[id], ""))
	delete(r.printed, id)
}

// failPackage prints the output of tests that were running when the package's process died. It records the failure unless
// a failed test explains it.
func (r *Report) failPackage(failure Result) {
	died := false
	byName := func(a, b testID) int { return strings.Compare(a.test, b.test) }
	for _, id := range slices.SortedFunc(maps.Keys(r.printed), byName) {
		if id.pkg == failure.Package {
			r.show(id)
			died = true
		}
	}
	explains := func(t Result) bool { return t.Package == failure.Package && t.Outcome == Fail }
	if died || !slices.ContainsFunc(r.Results, explains) {
		r.Results = append(r.Results, failure)
	}
}

// location matches the file and line in front of a log line of a test.
var location = regexp.MustCompile(`^\s*[\w.-]+\.go:\d+: `)

// reason returns the argument of Skip, which is the last line that the test logged.
func reason(printed []string) string {
	for _, line := range slices.Backward(printed) {
		if at := location.FindString(line); at != "" {
			return strings.TrimSpace(line[len(at):])
		}
	}
	return "no reason given"
}

// Failures returns the failed results, without the tests that have a failed subtest.
func (r *Report) Failures() (failures []Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.Results { // a subtest ends before its parent
		isChild := func(c Result) bool { return c.Package == t.Package && strings.HasPrefix(c.Test, t.Test+"/") }
		if t.Outcome == Fail && !slices.ContainsFunc(failures, isChild) {
			failures = append(failures, t)
		}
	}
	return failures
}
