package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	esbuild "github.com/evanw/esbuild/pkg/api"
)

// workshop builds the programs and modules that are measured.
type workshop struct {
	dir, sources string
	cache        string // of compiled code; guesthand build uses it too
	// For current and released: the source tree, and where the binaries guesthand and runner are or will be.
	trees, guesthands, runners [2]string
}

func newWorkshop(dir string) (*workshop, error) {
	root, rootErr := os.Getwd()
	cache, cacheErr := os.UserCacheDir()
	tree, treeErr := output(".make/released-tree")
	if err := errors.Join(rootErr, cacheErr, treeErr); err != nil {
		return nil, err
	}
	kept := filepath.Dir(tree)
	w := &workshop{
		dir: dir, sources: root + "/.make/compute/testdata", cache: cache + "/guesthand/compiled",
		trees:      [2]string{root, tree},
		guesthands: [2]string{dir + "/guesthand", kept + "/guesthand-" + runtime.Version()}, // as in .make/test-compat
		runners:    [2]string{dir + "/runner", kept + "/runner"},
	}
	for way := range w.trees {
		if err := w.goBuild(way, w.runners[way], w.sources+"/runner/main.go"); err != nil {
			return nil, err
		}
	}
	return w, nil
}

func output(line ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

func execute(line ...string) error {
	_, err := output(line...)
	return err
}

func (w *workshop) goBuild(way int, out, source string) error {
	return execute("go", "build", "-C", w.trees[way], "-buildvcs=false", "-o", out, source)
}

// ifInstalled returns a command line, or nil if its program is missing.
func ifInstalled(line ...string) []string {
	if _, err := exec.LookPath(line[0]); err != nil {
		log.Printf("%s is not installed, and is left out", line[0])
		return nil
	}
	return line
}

func (w *workshop) node(file string) []string {
	return ifInstalled("node", "--no-warnings", w.sources+"/node.mjs", file)
}

func (w *workshop) commands(module, releasedModule string, nativeLine []string) commands {
	return commands{
		current:  {w.runners[current], w.cache, module},
		released: {w.runners[released], w.cache, releasedModule},
		native:   nativeLine,
		onNode:   w.node(module),
	}
}

// golang builds one module for both engines, with the SDK of the last release.
func (w *workshop) golang() (commands, error) {
	module, program := w.dir+"/go.wasm", w.dir+"/go"
	return w.commands(module, module, []string{program}), errors.Join(
		execute("env", "GOOS=wasip1", "GOARCH=wasm", "go", "build", "-C", w.trees[released], "-buildmode=c-shared",
			"-ldflags=-s -w", "-o", module, w.sources+"/go/jobs.go", w.sources+"/go/handler.go"),
		w.goBuild(current, program, w.sources+"/go"))
}

// script lets each version of guesthand build a script with its own interpreter and libraries.
func (w *workshop) script(name string, nativeLine []string) (commands, error) {
	var modules [2]string
	for way, guesthand := range w.guesthands {
		if _, err := os.Stat(guesthand); err != nil {
			if err := w.goBuild(way, guesthand, "./cmd/guesthand"); err != nil {
				return commands{}, err
			}
		}
		modules[way] = fmt.Sprintf("%s/%s-%d.wasm", w.dir, filepath.Ext(name)[1:], way)
		if err := execute(guesthand, "build", w.sources+"/"+name, "-o", modules[way]); err != nil {
			return commands{}, err
		}
	}
	return w.commands(modules[current], modules[released], nativeLine), nil
}

func (w *workshop) typescript() (commands, error) {
	plain := w.dir + "/jobs.mjs"
	built := esbuild.Build(esbuild.BuildOptions{
		EntryPoints: []string{w.sources + "/jobs.ts"}, Outfile: plain, Write: true,
	})
	if len(built.Errors) > 0 {
		return commands{}, errors.New(built.Errors[0].Text)
	}
	return w.script("jobs.ts", w.node(plain))
}

func (w *workshop) python() (commands, error) {
	const serve = "import runpy, sys\nwork = runpy.run_path(sys.argv[1])['work']\nfor line in sys.stdin: print(work(line))"
	return w.script("jobs.py", ifInstalled("python3", "-u", "-c", serve, w.sources+"/jobs.py"))
}

func (w *workshop) rust() (commands, error) {
	const target = "--target=wasm32-unknown-unknown"
	module, program, source := w.dir+"/rust.wasm", w.dir+"/rust", w.sources+"/jobs.rs"
	for _, rustc := range []string{"rustc", "/usr/bin/rustc"} { // PATH may have a rustup without the target
		lib, err := output(rustc, "--print=target-libdir", target)
		if _, statErr := os.Stat(lib); err == nil && statErr == nil {
			return w.commands(module, module, []string{program}), errors.Join(
				execute(rustc, "--edition=2021", "-O", "--crate-type=cdylib", target, "-o", module, source),
				execute(rustc, "--edition=2021", "-O", "-o", program, source))
		}
	}
	log.Print("rustc for wasm32-unknown-unknown is not installed, and is left out")
	return commands{}, nil
}
