package summary

import (
	"fmt"
	"strings"
	"testing"
)

func TestSkipsFitTheScreen(t *testing.T) {
	e := Ending{Results: []Result{{Outcome: Pass}}, Left: []string{"left: a", "left: b"}, Details: "FOLDER"}
	skip := func(reason string) {
		e.Results = append(e.Results, Result{Test: "TestA", Outcome: Skip, Reason: reason})
	}
	for i := range 40 {
		skip(fmt.Sprint("no tool ", i))
		skip(fmt.Sprint("not Caps.Ability", i))
		skip("make soak runs it")
	}
	skip("no Chromium; make test-all sets it")
	skip("no Chromium; make test-all sets it")
	var out strings.Builder
	e.Print(&out)
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != maxSkipLines+1 {
		t.Fatalf("printed %d lines, want %d and the verdict:\n%s", len(lines), maxSkipLines, &out)
	}
	for i, want := range map[int]string{
		0:  "skipped 2, such as TestA: no Chromium; make test-all sets it",
		10: "skipped for 31 more reasons: see FOLDER",
		11: "skipped 40: they do not apply",
		12: "skipped 40: they are soaks",
		14: "left: b",
		15: "PASS: 1 passed, 0 failed, 122 skipped",
	} {
		if !strings.HasPrefix(lines[i], want) {
			t.Errorf("line %d is %q, want %q", i, lines[i], want)
		}
	}
}

func TestOnlyKnownReasonsMakeASkipUsual(t *testing.T) {
	for reason, want := range map[string]bool{
		"No wat2wasm":                               true,
		"no reason given":                           true,
		"no Chromium; make test-all sets it":        true,
		"no C compiler, which make test-race needs": true,
		"not Caps.Priorities":                       false,
		"does not apply: it reads /proc":            false,
		"only Linux has images":                     false,
		"this user may read everything":             false,
		"make soak-swarm runs this":                 false,
		"takes minutes: make test-native":           false,
		"-short: it only computes":                  false,
	} {
		if got := (Result{Outcome: Skip, Reason: reason}).IsUnusualSkip(); got != want {
			t.Errorf("IsUnusualSkip() of %q = %t, want %t", reason, got, want)
		}
	}
}

func TestARunWithoutATestFailsUnlessItIsVouchedFor(t *testing.T) {
	for _, tc := range []struct {
		ending Ending
		want   bool
	}{{Ending{}, false}, {Ending{Vouched: true}, true}, {Ending{Vouched: true, Failures: []Failure{{What: "check"}}}, false}} {
		var out strings.Builder
		if got := tc.ending.Print(&out); got != tc.want {
			t.Errorf("%+v has passed: %t, want %t\n%s", tc.ending, got, tc.want, &out)
		}
	}
}
