package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

const tableFile = ".make/parts.toml"

// mainPart is the part of make test. It has every test that no part of make test-all lists.
const mainPart = "test"

// wholePart has all tests, and runs each module in one call of go test. A profile of the coverage needs that.
const wholePart = "whole"

// table is the content of tableFile, which explains its keys.
type table struct {
	Packages []string
	Modules  []string
	Slowest  []string
	Harmless map[string][]string
	Parts    []*part `toml:"part"`
}

type part struct {
	Name    string
	About   string
	Needs   []string
	Prepare string
	Tests   map[string][]string

	// Of a part that has packages of its own, or repeats the tests of others.
	Beside       bool
	Packages     string
	Flags        []string
	Env          []string
	NewCache     bool `toml:"new_cache"`
	DriversApart bool `toml:"drivers_apart"`
}

// everyTest in a list of tests stands for the whole package.
const everyTest = "*"

func readTable() (*table, error) {
	var t table
	meta, err := toml.DecodeFile(tableFile, &t)
	switch {
	case err != nil:
		return nil, err
	case len(meta.Undecoded()) > 0:
		return nil, fmt.Errorf("%s: unknown key %s", tableFile, meta.Undecoded()[0])
	case len(t.Parts) == 0 || t.Parts[0].Name != mainPart:
		return nil, fmt.Errorf("%s: the first part must be %q", tableFile, mainPart)
	}
	return &t, nil
}

// testAll returns the parts of make test-all. The first is mainPart.
func (t *table) testAll() []*part {
	return slices.DeleteFunc(slices.Clone(t.Parts), func(p *part) bool { return p.Beside })
}

// rest returns the parts that make test-all adds to make test.
func (t *table) rest() []*part { return t.testAll()[1:] }

// choose returns the parts that the command line names.
func (t *table) choose(names []string) (parts []*part, _ error) {
	all := t.testAll()
	switch strings.Join(names, " ") {
	case "":
		return all[:1], nil
	case "all":
		return all, nil
	case wholePart:
		whole := &part{Name: wholePart, About: "all tests of make test-all", Beside: true}
		for _, p := range all {
			whole.Needs = append(whole.Needs, p.Needs...)
		}
		return []*part{whole}, nil
	}
	var known []string
	for _, p := range t.Parts {
		known = append(known, p.Name)
	}
	for _, name := range names {
		i := slices.Index(known, name)
		if i < 0 {
			return nil, fmt.Errorf("there is no part %q, only: %s", name, strings.Join(known, ", "))
		}
		parts = append(parts, t.Parts[i])
	}
	return parts, nil
}

// selection is the values of -test.run and -test.skip for one package.
type selection struct{ Run, Skip string }

// selection says which tests of a package a part runs. It returns false for none. Each test runs in one part of make test-all:
// in the first that names it, else in the one that has the whole package, and else in mainPart. A test runs in several only
// for the sake of its subtests.
func (t *table) selection(p *part, folder string) (selection, bool) {
	own := p.Tests[folder]
	if p.Beside {
		return selection{Run: expression(own)}, true
	}
	var earlier, named []string
	heir := t.Parts[0] // gets the tests that no part names
	for _, other := range t.testAll() {
		if other == p {
			earlier = slices.Clone(named)
		}
		if tests := other.Tests[folder]; slices.Contains(tests, everyTest) {
			heir = other
		} else {
			named = append(named, tests...)
		}
	}
	if p == heir {
		return selection{Skip: expression(named)}, true
	}
	return selection{Run: expression(own), Skip: expression(earlier)}, len(own) > 0
}

// expression joins tests for -run or -skip. A test is a regular expression for a whole name at each level, such as
// TestA/(x|y). It returns "" for everyTest.
func expression(tests []string) string {
	if slices.Contains(tests, everyTest) {
		return ""
	}
	var each []string
	for _, test := range tests {
		each = append(each, "^(?:"+strings.ReplaceAll(test, "/", ")$/^(?:")+")$")
	}
	return strings.Join(each, "|")
}
