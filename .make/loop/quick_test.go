package main

import (
	"context"
	"strings"
	"testing"
)

func TestAffected(t *testing.T) {
	var all []*goPackage
	for folder, imports := range map[string]string{
		"host": "host/config", "host/config": "", "host/admin": "host", "host/e2e/all": "host/config", rulesFolder: "",
	} {
		all = append(all, &goPackage{ImportPath: folder, folder: folder, module: ".",
			Imports: []string{imports}, TestImports: []string{"testing"}})
	}
	(&table{Slowest: []string{"host", "host/config"}}).sortSlowestFirst(all)
	for file, want := range map[string]string{
		"host/config/load.go":         "host host/config",
		"host/config/load_test.go":    "host/config",
		"host/config/testdata/a.toml": "host host/config",
		"host/e2e/all/a_test.go":      "host/e2e/all",
		"README.md":                   rulesFolder,
	} {
		var got []string
		for _, p := range affected(all, []string{file}) {
			got = append(got, p.folder)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("affected(%s) = %q, want %s", file, got, want)
		}
	}
}

func TestQuickUsesTheCacheOfResults(t *testing.T) {
	p := newProject(t)
	p.write(".make/brokers", "#!/bin/sh\n[ \"$1\" = --find ]\n")
	p.commit()
	quick := func(r *runner, ctx context.Context) bool {
		passed, err := r.quick(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return passed
	}
	p.run("without a change", quick, true, "", "no quick test is affected")
	p.write("a/new.go", "package a\n")
	p.run("with a new file", quick, true, "main")
	p.run("again", quick, true, "", "(cached)")
}
