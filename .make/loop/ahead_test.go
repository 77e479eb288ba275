package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCompileAheadGivesGoOnlyFlagsOfBuilds(t *testing.T) {
	p := newProject(t)
	p.write(filepath.Join(p.outside, "go"), "#!/bin/sh\necho $GIVEN \"$@\" >>$LOG\n")
	t.Setenv("PATH", p.outside+string(os.PathListSeparator)+os.Getenv("PATH"))
	compileAhead(t.Context(), []*part{
		{Flags: []string{"-parallel=8"}, Packages: "echo ./other"},
		{Flags: []string{"-race", "-short", "-gcflags=a=-N"}, Packages: "echo ./a |\n cat; echo ./b", Env: []string{"GIVEN=yes"},
			Tests: map[string][]string{"c": {"TestC"}}},
	})
	const want = "yes list -p 1 -export -test -race -gcflags=a=-N ./c ./a ./b\n"
	if got, err := os.ReadFile(os.Getenv("LOG")); string(got) != want {
		t.Errorf("go got %q (%v), want %q", got, err, want)
	}
}
