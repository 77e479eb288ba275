package compat_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// workshop is a Go module with the release's handler sources, and with the SDKs of one version in their usual places.
type workshop struct {
	*version
	dir string
}

func newWorkshop(t *testing.T, v *version) workshop {
	t.Helper()
	dir := t.TempDir()
	copyFrom := func(v *version, folder string) error {
		return errors.Join(os.RemoveAll(filepath.Join(dir, folder)),
			os.CopyFS(filepath.Join(dir, folder), os.DirFS(filepath.Join(v.tree, folder))))
	}
	check(t, errors.Join(copyFrom(v, "abi"), copyFrom(released, conformance), copyFrom(released, "plugins/examples")))
	for _, file := range []string{"go.mod", "go.sum"} {
		writeFile(t, filepath.Join(dir, file), readFile(t, v.tree, file))
	}
	return workshop{v, dir}
}

// conformance is the folder of a handler that uses the whole SDK, in every language.
const conformance = "abi/guest/conformance"

// builders build the conformance handler as module.wasm in a folder. The keys are the folders of the languages.
var builders = map[string]func(t *testing.T, w workshop, dir string){
	"go": func(t *testing.T, _ workshop, dir string) {
		compile(t, dir, "go", "build", "-trimpath", "-buildvcs=false", "-buildmode=c-shared", "-ldflags=-s -w",
			"-o", "module.wasm", "./native")
	},
	"javascript": func(t *testing.T, w workshop, dir string) {
		w.probe(t)
		w.buildScript(t, dir, "members.js")
	},
	"python": func(t *testing.T, w workshop, dir string) { w.buildScript(t, dir, "members.py") },
	"c": func(t *testing.T, _ workshop, dir string) {
		flags := []string{"--target=wasm32-unknown-unknown", "-mbulk-memory", "-nostdlib", "-Wl,--no-entry", "-Wl,--stack-first"}
		clang := firstThatWorks(t, "clang with wasm-ld", []string{"clang-19", "clang"},
			append(flags, "-x", "c", os.DevNull, "-o", "empty.wasm"))
		compile(t, dir, clang, append(flags, "-O1", "handler.c", "-o", "module.wasm")...)
	},
	"rust": func(t *testing.T, _ workshop, dir string) {
		flags := []string{"--edition", "2021", "--crate-type", "cdylib", "--target", "wasm32-unknown-unknown", "-C", "strip=symbols"}
		rustc := firstThatWorks(t, "rustc for wasm32-unknown-unknown", []string{"rustc", "/usr/bin/rustc"},
			append(flags, "-", "-o", "empty.wasm"))
		compile(t, dir, rustc, append(flags, "native.rs", "-o", "module.wasm")...)
	},
}

// build returns the conformance handler in a language.
func (w workshop) build(t *testing.T, language string) []byte {
	t.Helper()
	dir := filepath.Join(w.dir, conformance, language)
	builders[language](t, w, dir)
	return readFile(t, dir, "module.wasm")
}

func (w workshop) buildScript(t *testing.T, dir, script string) {
	t.Helper()
	writeFile(t, filepath.Join(dir, script), readFile(t, "testdata", script))
	w.must(t, dir, "build", script, "--no-start", "-o", "module.wasm")
}

// firstThatWorks returns the first compiler that builds an empty program. It skips the test if there is none.
func firstThatWorks(t *testing.T, what string, compilers, args []string) string {
	t.Helper()
	for _, compiler := range compilers {
		c := exec.CommandContext(t.Context(), compiler, args...)
		c.Dir = t.TempDir()
		if c.Run() == nil {
			return compiler
		}
	}
	t.Skipf("no %s (tried %s)", what, strings.Join(compilers, ", "))
	return ""
}

// compile runs a compiler that has to succeed. Go compiles for WASI.
func compile(t *testing.T, dir, compiler string, args ...string) {
	t.Helper()
	c := exec.CommandContext(t.Context(), compiler, args...)
	c.Dir, c.Env = dir, append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v\n%s", compiler, args, err, out)
	}
}
