// Package programtest builds the Go programs and guests that tests run. Tests of all packages get the same file, which go build
// writes again only after a change of its sources. Go's own cache keeps compiled packages, but would link them for each test.
package programtest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/filelock"
	"github.com/guesthand/guesthand/host/internal/base/usercache"
)

// Library is the flag of Guest for a native handler, which exports a function instead of running main.
const Library = "-buildmode=c-shared"

// Guest builds a package for WASI. The package is a folder or a file, absolute or from the working directory.
func Guest(pkg string, flags ...string) ([]byte, error) {
	// With -trimpath, as in make run, all guests share one compiled standard library, and every clone gets the same module.
	return build(pkg, []string{"GOOS=wasip1", "GOARCH=wasm"}, append([]string{"-trimpath"}, flags...))
}

// Install writes the program guesthand, as make builds it, to a file.
func Install(file string) error {
	program, err := build(filepath.Join(root(), "cmd", "guesthand"), nil, []string{"-ldflags=-s -w"})
	if err != nil {
		return err
	}
	return os.WriteFile(file, program, 0o755)
}

func root() string {
	_, file, _, _ := runtime.Caller(0)
	return filepath.Join(filepath.Dir(file), "..", "..", "..", "..")
}

func build(pkg string, env, flags []string) ([]byte, error) {
	pkg, err := filepath.Abs(pkg)
	if err != nil {
		return nil, err
	}
	dir, target := pkg, "."
	if filepath.Ext(pkg) == ".go" {
		dir, target = filepath.Split(pkg)
	}
	if _, err := os.ReadDir(dir); err != nil { // Go's cache of results only sees what the test's own process reads
		return nil, err
	}
	name, err := filepath.Rel(root(), pkg)
	if err != nil {
		return nil, err
	}
	// In tests this cache is their own; see loopbacktest.
	cache := cmp.Or(usercache.Dir("built"), filepath.Join(os.TempDir(), "guesthand-built"))
	out := filepath.Join(cache, fmt.Sprintf("%s-%.8x", filepath.Base(pkg), sha256.Sum256(fmt.Appendln(nil, name, env, flags))))
	release, err := filelock.Acquire(context.Background(), out+".lock")
	if err != nil {
		return nil, fmt.Errorf("wait for another build of %s: %w", name, err)
	}
	defer release()
	c := exec.Command("go", slices.Concat([]string{"build", "-buildvcs=false", "-o", out}, flags, []string{target})...)
	c.Dir = dir
	c.Env = slices.Concat(c.Environ(), env, []string{"CGO_ENABLED=0", "GOFLAGS=", "GOGC=400"}) // GOGC saves a fifth of the time
	if text, err := c.CombinedOutput(); err != nil {
		return nil, errors.Join(fmt.Errorf("build %s: %w", name, err), errors.New(string(text)))
	}
	return os.ReadFile(out)
}
