package main

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

func TestEachTestHasOnePart(t *testing.T) {
	parts := []*part{
		{Name: mainPart},
		{Name: "first", Tests: map[string][]string{"split": {"TestA/x|y"}, "owned": {"TestB"}}},
		{Name: "second", Tests: map[string][]string{"split": {"TestA"}, "owned": {everyTest}}},
		{Name: "race", Beside: true, Tests: map[string][]string{"split": {"TestC"}}},
	}
	const subtests, a, b = "^(?:TestA)$/^(?:x|y)$", "^(?:TestA)$", "^(?:TestB)$"
	for folder, want := range map[string][]*selection{
		"unnamed": {{}, nil, nil, {}},
		"split":   {{Skip: subtests + "|" + a}, {Run: subtests}, {Run: a, Skip: subtests}, {Run: "^(?:TestC)$"}},
		"owned":   {nil, {Run: b}, {Skip: b}, {}},
	} {
		for i, p := range parts {
			got, ok := (&table{Parts: parts}).selection(p, folder)
			if ok != (want[i] != nil) || (ok && got != *want[i]) {
				t.Errorf("selection(%s, %s) = %+v, %t; want %+v", p.Name, folder, got, ok, want[i])
			}
		}
	}
}

func TestNoTestIsLostUnnoticed(t *testing.T) {
	p := newProject(t)
	parts := func(names ...string) func(*runner, context.Context) bool {
		return func(r *runner, ctx context.Context) bool {
			chosen, err := r.table.choose(names)
			if err != nil {
				t.Fatal(err)
			}
			return r.parts(ctx, chosen)
		}
	}
	p.run("make test", parts(), true, "main", "left to make test-all, or PART=more alone")
	p.run("make test-all", parts("all"), true, "main more")
	p.write(tableFile, strings.Replace(projectFiles[tableFile], "TestShared/more", "TestShared/renamed", 1))
	p.run("an entry that names no test", parts("all"), false, "main",
		"a TestShared/more may not be skipped in CI", "lists a TestShared/renamed, but no such test has run")
}

func TestGroups(t *testing.T) {
	var chosen []chosenPackage
	for _, folder := range []string{"host", "drivers/adriver", "host/e2e/a", "abi", "drivers/bdriver"} {
		chosen = append(chosen, chosenPackage{goPackage: &goPackage{ImportPath: folder, folder: folder}})
	}
	for want, p := range map[string]*part{
		"[[host drivers/adriver abi drivers/bdriver] [host/e2e/a]]":   {},
		"[[host abi] [drivers/adriver drivers/bdriver] [host/e2e/a]]": {DriversApart: true},
		"[[host drivers/adriver host/e2e/a abi drivers/bdriver]]":     {Name: wholePart},
	} {
		var got [][]string
		for _, group := range groups(p, chosen) {
			got = append(got, importPaths(group))
		}
		if fmt.Sprint(got) != want {
			t.Errorf("groups(%+v) = %v, want %s", p, got, want)
		}
	}
}
