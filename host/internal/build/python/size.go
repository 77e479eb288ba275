package python

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// This file finds what makes a module large, and leaves out what the author excludes.

// The report lists at most maxParts parts, each of at least minPart bytes.
const (
	maxParts = 10
	minPart  = 1 << 20
)

// testFiles are the patterns that the report's advice names. Folders of tests never get into a module unasked.
var testFiles = []string{"test_*.py", "tests.py", "conftest.py"}

// largestParts returns the top-level packages and folders that take the most room.
func largestParts(modules []guest.PythonModule) []report.Part {
	byName := map[string]report.Part{}
	for _, m := range modules {
		if m.LeftOut != "" {
			continue
		}
		size := cmp.Or(len(m.Code), len(m.Source))
		name, _, _ := strings.Cut(strings.TrimPrefix(m.File, "/"), "/")
		part := byName[name]
		part.Name = name
		part.Size += size
		if matchesPath("static", m.File) {
			part.Static += size
		} else if slices.ContainsFunc(testFiles, func(pattern string) bool { return matchesPath(pattern, m.File) }) {
			part.Tests += size
		}
		byName[name] = part
	}
	parts := slices.SortedFunc(maps.Values(byName), func(a, b report.Part) int {
		return cmp.Or(b.Size-a.Size, strings.Compare(a.Name, b.Name))
	})
	parts = slices.DeleteFunc(parts, func(p report.Part) bool { return p.Size < minPart })
	return parts[:min(len(parts), maxParts)]
}

// matchesPath reports whether a valid pattern matches a file or one of its folders. The pattern may begin at any folder.
func matchesPath(pattern, file string) bool {
	names := strings.Split(strings.TrimPrefix(file, "/"), "/")
	n := strings.Count(pattern, "/") + 1
	for i := 0; i+n <= len(names); i++ {
		if matches, _ := path.Match(pattern, strings.Join(names[i:i+n], "/")); matches {
			return true
		}
	}
	return false
}

// exclusions applies the patterns of --exclude. A file that is left out keeps its name in the module, so that a job which
// needs the file fails, and does not take it for absent.
type exclusions struct {
	patterns []string
	used     map[string]bool // the patterns that have matched a file
}

func newExclusions(patterns []string) (exclusions, error) {
	e := exclusions{used: map[string]bool{}}
	for _, pattern := range patterns {
		clean := strings.Trim(path.Clean(pattern), "/")
		if _, err := path.Match(clean, ""); err != nil || clean == "." || clean == "" {
			return e, fmt.Errorf("--exclude %q is not a pattern; write one such as static, shop/static or 'test_*.py'", pattern)
		}
		e.patterns = append(e.patterns, clean)
	}
	return e, nil
}

// apply leaves out the content of the modules and data files that a pattern matches.
func (e exclusions) apply(modules []guest.PythonModule) {
	for i, m := range modules {
		for _, pattern := range e.patterns {
			if !m.Binary && m.Source != nil && matchesPath(pattern, m.File) {
				e.used[pattern] = true
				modules[i] = leftOut(m, "build without --exclude "+pattern)
			}
		}
	}
}

// leftOut returns a stand-in for a data file or a module. Reading or importing the stand-in fails the run.
func leftOut(m guest.PythonModule, remedy string) guest.PythonModule {
	why := fmt.Sprintf("%s was left out of the module; %s", strings.TrimPrefix(m.File, "/"), remedy)
	if m.Name == "" {
		m.LeftOut = why
	} else {
		m.Source = fmt.Appendf(nil, "__import__('_refusals').left_out(%q)\n", why)
	}
	return m
}

// warnOfUnused tells the author about each pattern that has matched no file.
func (e exclusions) warnOfUnused(n *notices) {
	for _, pattern := range e.patterns {
		if !e.used[pattern] {
			n.warn("--exclude " + pattern + " matches no file of the module")
		}
	}
}
