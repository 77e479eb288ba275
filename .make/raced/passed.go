package main

import (
	"encoding/json"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// readPassed returns the tests of each package that passed with all of their subtests. It does not list those subtests too.
// Nothing counts in a package that has failed or not ended.
func readPassed(log io.Reader) (map[string][]string, error) {
	whole := map[string]map[string]bool{} // by package and test
	passed := map[string][]string{}
	for events := json.NewDecoder(log); ; {
		var e struct{ Action, Package, Test string }
		if err := events.Decode(&e); err == io.EOF {
			return passed, nil
		} else if err != nil {
			return nil, err
		}
		if whole[e.Package] == nil {
			whole[e.Package] = map[string]bool{}
		}
		tests := whole[e.Package]
		switch {
		case e.Action == "pass" && e.Test == "":
			passed[e.Package] = outermost(tests)
		case e.Action == "pass":
			if _, known := tests[e.Test]; !known {
				tests[e.Test] = true
			}
		case e.Action == "skip" || e.Action == "fail":
			for name := e.Test; name != ""; name = parent(name) {
				tests[name] = false
			}
		}
	}
}

// outermost returns the tests that passed whole, unless a parent did too.
func outermost(whole map[string]bool) (tests []string) {
	for test := range whole {
		outer := parent(test)
		for outer != "" && !whole[outer] {
			outer = parent(outer)
		}
		if whole[test] && outer == "" {
			tests = append(tests, test)
		}
	}
	slices.Sort(tests)
	return tests
}

// parent returns "" for a top-level test.
func parent(test string) string { return test[:max(0, strings.LastIndex(test, "/"))] }

// pattern returns a pattern for -test.skip that matches these tests and no others. Siblings share one alternative,
// because package testing compiles every alternative again for each test.
func pattern(tests []string) string {
	siblings := map[string][]string{}
	for _, test := range tests {
		names := strings.Split(test, "/")
		path := ""
		for _, outer := range names[:len(names)-1] {
			path += "^" + regexp.QuoteMeta(outer) + "$/"
		}
		siblings[path] = append(siblings[path], regexp.QuoteMeta(names[len(names)-1]))
	}
	var alternatives []string
	for _, path := range slices.Sorted(maps.Keys(siblings)) {
		alternatives = append(alternatives, path+"^("+strings.Join(siblings[path], "|")+")$")
	}
	return strings.Join(alternatives, "|")
}
