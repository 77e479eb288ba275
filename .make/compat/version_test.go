package compat_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// version is one guesthand: its binary and its sources.
type version struct {
	name, binary, tree string

	warm sync.Mutex // held while the JavaScript runtime is compiled, so that this happens only once
}

// output is what a command printed, and its exit status.
type output struct {
	status         int
	stdout, stderr string
}

// cacheHome is the version's own cache folder. With a shared one, a version could run code that the other compiled.
func (v *version) cacheHome() string { return filepath.Join(workDir, "cache-"+v.name) }

// command returns a process of this version in dir. It sees none of the user's own settings.
func (v *version) command(ctx context.Context, dir string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, v.binary, args...)
	c.Dir = dir
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "GUESTHAND") {
			c.Env = append(c.Env, variable)
		}
	}
	c.Env = append(c.Env, "XDG_CACHE_HOME="+v.cacheHome(), "GUESTHAND_TOKEN="+secret)
	return c
}

// run runs a command to its end, whatever its exit status.
func (v *version) run(t *testing.T, dir string, args ...string) output {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var stdout, stderr bytes.Buffer
	c := v.command(ctx, dir, args...)
	c.Stdout, c.Stderr = &stdout, &stderr
	var exit *exec.ExitError
	if err := c.Run(); err != nil && (!errors.As(err, &exit) || ctx.Err() != nil) {
		t.Fatalf("%s: guesthand %q: %v\n%s", v.name, args, errors.Join(err, ctx.Err()), &stderr)
	}
	return output{c.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// must runs a command that has to succeed, and returns its standard output.
func (v *version) must(t *testing.T, dir string, args ...string) string {
	t.Helper()
	out := v.run(t, dir, args...)
	if out.status != 0 {
		t.Fatalf("%s: guesthand %q exits with %d:\n%s%s", v.name, args, out.status, out.stdout, out.stderr)
	}
	return out.stdout
}

// probe returns the module of testdata/probe.js as this version builds it. The build also puts the compiled
// JavaScript runtime into the version's cache.
func (v *version) probe(t *testing.T) []byte {
	t.Helper()
	v.warm.Lock()
	defer v.warm.Unlock()
	module := filepath.Join(workDir, "probe-"+v.name+".wasm")
	if _, err := os.Stat(module); err != nil {
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, "probe.js"), readFile(t, "testdata", "probe.js"))
		v.must(t, dir, "build", "probe.js", "-o", module)
	}
	return readFile(t, module)
}

func readFile(t *testing.T, path ...string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(path...))
	check(t, err)
	return data
}

func writeFile[T string | []byte](t *testing.T, path string, data T) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, []byte(data), 0o600))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
