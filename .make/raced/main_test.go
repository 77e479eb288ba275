package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const passes = `package p

import "testing"

func TestMain(m *testing.M) { m.Run() }
func TestA(t *testing.T)    { t.Run("a", func(*testing.T) {}) }
`

const mixed = passes + `
func long(t *testing.T) {
	if testing.Short() {
		t.Skip()
	}
}

func TestAB(t *testing.T)         { long(t) }
func TestFilteredOut(*testing.T) {}
func TestParts(t *testing.T) {
	for _, name := range []string{"twice", "go", "a.c", "x|y (z", "ä [b", "one/two"} {
		t.Run(name, func(t *testing.T) { t.Run("row", func(*testing.T) {}) })
	}
	for _, name := range []string{"twice", "go/command", "abc", "x", "TestA"} {
		t.Run(name, long)
	}
}
`

// The go command itself runs the tests twice, as the two targets do.
func TestSecondRunDoesTheRest(t *testing.T) {
	module, folder := filepath.Join(t.TempDir(), "a module"), t.TempDir()
	write(t, filepath.Join(module, "go.mod"), "module m\n")
	for pkg, source := range map[string]string{
		"passes": passes, "mixed": mixed, "unraced": passes, "filtered": passes + "func TestFilteredOut(*testing.T) {}",
	} {
		write(t, filepath.Join(module, pkg, "p_test.go"), source)
	}
	log := filepath.Join(t.TempDir(), "log")
	write(t, log, string(goIn(t, module, "test", "-json", "-vet=off", "-short", "-skip=FilteredOut", "./passes", "./mixed", "./filtered")))

	var left strings.Builder
	if err := run(log, folder, bytes.NewReader(goIn(t, module, "list", "-f", "{{.ImportPath}} {{.Dir}}", "./...")), &left); err != nil {
		t.Fatal(err)
	}
	if want := "m/filtered\nm/mixed\nm/unraced\n"; left.String() != want {
		t.Errorf("left are %q, want %q", &left, want)
	}
	script, err := filepath.Abs("skip")
	if err != nil {
		t.Fatal(err)
	}
	second := append([]string{"test", "-json", "-vet=off", "-exec", "'" + script + "' " + folder}, strings.Fields(left.String())...)
	var ran []string
	for line := range bytes.Lines(goIn(t, module, second...)) {
		var e struct{ Action, Package, Test string }
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatal(err)
		}
		if e.Action == "pass" && e.Test != "" {
			ran = append(ran, e.Package+" "+e.Test)
		}
	}
	slices.Sort(ran)
	want := []string{
		"m/filtered TestFilteredOut", "m/mixed TestAB", "m/mixed TestFilteredOut", "m/mixed TestParts", "m/mixed TestParts/TestA",
		"m/mixed TestParts/abc", "m/mixed TestParts/go", "m/mixed TestParts/go/command", "m/mixed TestParts/twice#01",
		"m/mixed TestParts/x", "m/unraced TestA", "m/unraced TestA/a",
	}
	if !slices.Equal(ran, want) {
		t.Errorf("the second run passed\n%q, want\n%q", ran, want)
	}
}

func TestOnlyAPassedPackageCounts(t *testing.T) {
	passed, err := readPassed(strings.NewReader(`{"Action":"pass","Package":"failed","Test":"TestA"}
{"Action":"fail","Package":"failed"}
{"Action":"pass","Package":"killed","Test":"TestA"}`))
	if err != nil || len(passed) > 0 {
		t.Errorf("passed: %v, %v", passed, err)
	}
}

func TestOtherLogIsRefused(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	write(t, log, "ok  \tm\t0.1s\n")
	var left strings.Builder
	if err := run(log, t.TempDir(), strings.NewReader("m .\n"), &left); err == nil || !strings.Contains(err.Error(), "go test -json") {
		t.Errorf("left are %q, the error is %v", &left, err)
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func goIn(t *testing.T, dir string, args ...string) []byte {
	t.Helper()
	c := exec.CommandContext(t.Context(), "go", args...)
	c.Dir, c.Stderr = dir, t.Output()
	out, err := c.Output()
	if err != nil {
		t.Fatalf("go %s: %v\n%s", args[0], err, out)
	}
	return out
}
