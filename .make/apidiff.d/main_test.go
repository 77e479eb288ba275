package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	open   = "// Package engine is meant for users.\npackage engine\n"
	frozen = "// Package engine is kept only for compatibility.\npackage engine\n"
	alias  = "import \"example.com/m/host/internal/inner\"\ntype T = inner.Moved\n"
)

// small returns a module with the packages host/engine and host/internal/inner. It lacks the first if engine is "".
func small(t *testing.T, engine, inner string) *tree {
	files := fstest.MapFS{
		"go.mod":                       {Data: []byte("module example.com/m\n\ngo 1.26\n")},
		"host/internal/inner/inner.go": {Data: []byte("package inner\n" + inner)},
	}
	if engine != "" {
		files["host/engine/engine.go"] = &fstest.MapFile{Data: []byte(engine)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return load(dir, "./...")
}

func TestCompare(t *testing.T) {
	const (
		own    = "type T struct{ A int }"
		one    = "type Moved struct{ A int }"
		two    = "type Moved struct{ A, B int }"
		addedB = "+ ./host/engine.T.B: added\n"
	)
	for _, tc := range []struct {
		name          string
		before, after [2]string // the arguments of small
		want          string    // the end of the only line, or "" for no line
		refused       bool
	}{
		{"a new name", [2]string{open}, [2]string{open + own}, "+ ./host/engine.T: added\n", false},
		{"a new name in a frozen package", [2]string{frozen}, [2]string{frozen + own}, "+ ./host/engine.T: added\n", true},
		{"a new frozen package", [2]string{}, [2]string{frozen}, "+ package example.com/m/host/engine: added\n", true},
		{"a removed package", [2]string{frozen}, [2]string{}, "- package example.com/m/host/engine: removed\n", false},
		{"a type moves", [2]string{frozen + own}, [2]string{frozen + alias, one}, "", false},
		{"a type moves and gets a field", [2]string{open + own}, [2]string{open + alias, two}, addedB, false},
		{"a frozen type moves and gets a method", [2]string{frozen + own}, [2]string{frozen + alias, one + "\nfunc (Moved) M() {}"},
			".M: added\n", false},
		{"a new field behind a released alias", [2]string{open + alias, one}, [2]string{open + alias, two}, addedB, false},
		{"a lost field behind a released alias", [2]string{open + alias, two}, [2]string{open + alias, one},
			"- ./host/engine.T.B: removed\n", false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var out strings.Builder
			err := compare(&out, small(t, tc.before[0], tc.before[1]), small(t, tc.after[0], tc.after[1]))
			if got := out.String(); !strings.HasSuffix(got, tc.want) || strings.Count(got, "\n") != strings.Count(tc.want, "\n") {
				t.Errorf("compare() printed %q, want %q", got, tc.want)
			}
			if (err != nil) != tc.refused || (err != nil && !strings.Contains(err.Error(), "below internal")) {
				t.Errorf("compare() = %v; want an error that says what to do: %t", err, tc.refused)
			}
		})
	}
}
