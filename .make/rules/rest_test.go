package rules_test

import (
	"regexp"
	"strings"
	"testing"
)

// withoutRest has the functions that open a host and need no check for rest, with the reason.
var withoutRest = map[string]string{
	"TestASecondStageWithWorkIsRefused": "the host does not open",
	"TestFullDisk":                      "this call of New fails, and the rig starts the test's other hosts",
	"TestOneMuteBroker":                 "the host never runs",
	"TestReplayThatWaitsIsFound":        "the host never runs",
	"TestWhatAHostAnnounces":            "the host never runs",
	"newWard":                           "it runs only some parts of a host",
}

var (
	function  = regexp.MustCompile(`(?ms)^func (?:\([^)]*\) )?(\w+)[^\n]*\{$.*?^\}$`)
	opensHost = regexp.MustCompile(`\bhost\.New\(|[ (]New\([\w.()]+, Options\{Config:`)
	watches   = regexp.MustCompile(`\.[wW]atch\(`)
)

// A test or a harness that opens a whole host gives it to the check of package resttest.
func TestEachHostOfATestEndsAtRest(t *testing.T) {
	opening := map[string]bool{}
	for _, file := range treeFiles(t) {
		isTest := strings.HasSuffix(file, "_test.go") || (strings.HasSuffix(file, ".go") && strings.Contains(file, "test/"))
		if !under(file, "host") || !isTest || strings.HasSuffix(file, "bench_test.go") || strings.HasSuffix(file, "example_test.go") {
			continue
		}
		for _, f := range function.FindAllStringSubmatch(read(t, file), -1) {
			text, name := f[0], f[1]
			if !opensHost.MatchString(text) {
				continue
			}
			opening[name] = true
			if !watches.MatchString(text) && withoutRest[name] == "" {
				t.Errorf("%s in %s opens a host; use featuretest, or give the host to resttest.Of(t).Watch", name, file)
			}
		}
	}
	for name := range withoutRest {
		if !opening[name] {
			t.Errorf("withoutRest lists %s, which opens no host", name)
		}
	}
}
