package golang

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// overlay runs the command go on a changed view of the project. The files on disk stay as they are.
type overlay struct {
	dir      string            // the folder of the package main
	temp     string            // the folder that holds the texts of the changed files
	root     string            // see build.Request.Root
	files    map[string]string // maps each changed path to the file that holds its text, or to "" if the path is hidden
	written  int
	command  string
	env      []string
	modCache string
	project  module
}

// pkg holds the fields that the builder needs from the output of `go list -json`.
type pkg struct {
	ImportPath, Name, Dir            string
	Standard                         bool
	Module                           module
	GoFiles, IgnoredGoFiles, Imports []string
	SFiles                           []string
	Error                            *struct{ Err string }
}

type module struct {
	Path, Version, Dir, GoMod string
	Main                      bool
}

func newOverlay(ctx context.Context, dir, temp, root string) (*overlay, error) {
	o := &overlay{
		dir: dir, temp: temp, root: root, files: map[string]string{},
		command: "go", env: []string{"GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0"},
	}
	if root != "" {
		if err := o.confine(ctx); err != nil {
			return nil, err
		}
	}
	out, err := o.exec(ctx, nil, "env", "-json", "GOROOT", "GOMODCACHE")
	if err != nil {
		return nil, err
	}
	var env struct{ GOROOT, GOMODCACHE string }
	if err := json.Unmarshal(out, &env); err != nil {
		return nil, err
	}
	o.modCache = env.GOMODCACHE + string(filepath.Separator)
	if strings.HasPrefix(env.GOROOT, o.modCache) {
		return o, o.linkToolchain(env.GOROOT)
	}
	return o, nil
}

// linkToolchain makes a toolchain that Go has downloaded available under a path outside the module cache. The builder
// patches the standard library, and Go refuses an overlay for files in the module cache.
func (o *overlay) linkToolchain(from string) error {
	root := filepath.Join(o.temp, "toolchain")
	o.command = filepath.Join(root, "bin", "go")
	o.env = append(o.env, "GOROOT="+root, "GOTOOLCHAIN=local")
	if os.Symlink(from, root) != nil { // Windows allows links only with a privilege
		return os.CopyFS(root, os.DirFS(from))
	}
	return nil
}

// open prepares a package for changes. Go allows no overlay for its module cache, so open replaces the package's module with
// a folder that exists only in the overlay. That folder has the same name in each build, so that Go can reuse what it has
// compiled.
func (o *overlay) open(ctx context.Context, p *pkg) error {
	if !strings.HasPrefix(p.Dir, o.modCache) {
		return nil
	}
	m := p.Module
	root := filepath.Join(o.project.Dir, ".guesthand", m.Path+"@"+m.Version)
	p.Dir = root + strings.TrimPrefix(p.Dir, m.Dir)
	if o.files[filepath.Join(root, "go.mod")] != "" {
		return nil
	}
	err := filepath.WalkDir(m.Dir, func(file string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			o.files[root+strings.TrimPrefix(file, m.Dir)] = file
		}
		return err
	})
	if err != nil {
		return err
	}
	o.files[filepath.Join(root, "go.mod")] = m.GoMod // old modules have no go.mod in their own folder
	out, err := o.exec(ctx, nil, "mod", "edit", "-print", "-replace="+m.Path+"@"+m.Version+"="+root, o.actual(o.project.GoMod))
	if err != nil {
		return err
	}
	return o.put(o.project.GoMod, string(out))
}

func (o *overlay) actual(file string) string { return cmp.Or(o.files[file], file) }

func (o *overlay) read(file string) (string, error) {
	text, err := os.ReadFile(o.actual(file))
	return string(text), err
}

// put adds or replaces a file in the overlay. The file with the new text has the same base name, because the compiler's
// errors name that file.
func (o *overlay) put(file, text string) error {
	o.written++
	dir := filepath.Join(o.temp, strconv.Itoa(o.written))
	o.files[file] = filepath.Join(dir, filepath.Base(file))
	return errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(o.files[file], []byte(text), 0o600))
}

func (o *overlay) hide(file string) { o.files[file] = "" }

// list runs `go list`. With -deps, each package comes after the packages that it imports, so the package main is last.
func (o *overlay) list(ctx context.Context, env []string, args ...string) (packages []*pkg, _ error) {
	const fields = "-json=ImportPath,Name,Dir,Standard,Module,GoFiles,IgnoredGoFiles,Imports,SFiles,Error"
	out, err := o.run(ctx, env, "list", append([]string{"-e", fields}, args...)...)
	if err != nil {
		return nil, err
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		p := &pkg{}
		if err := d.Decode(p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		packages = append(packages, p)
	}
	if len(packages) == 0 {
		return nil, fmt.Errorf("go list finds no package in %s", o.dir)
	}
	return packages, nil
}

// run runs a subcommand of go with the overlay. Before a subcommand that compiles, it checks the packages of untrusted
// source.
func (o *overlay) run(ctx context.Context, env []string, verb string, args ...string) ([]byte, error) {
	if verb == "build" || slices.Contains(args, "-export") {
		if err := o.checkPackages(ctx); err != nil {
			return nil, err
		}
	}
	file := filepath.Join(o.temp, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": o.files})
	if err := errors.Join(err, os.WriteFile(file, text, 0o600)); err != nil {
		return nil, err
	}
	return o.exec(ctx, env, append([]string{verb, "-overlay", file}, args...)...)
}

func (o *overlay) exec(ctx context.Context, env []string, args ...string) ([]byte, error) {
	c := exec.CommandContext(ctx, o.command, args...)
	c.Dir = o.dir
	// The go command would fail without the system's temporary folder. A later value of the same name wins.
	c.Env = slices.Concat([]string{"GOTMPDIR=" + o.temp}, c.Environ(), o.env, env)
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return out, nil
}
