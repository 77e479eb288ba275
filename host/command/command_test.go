package command

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const module = "github.com/guesthand/guesthand"

const outsideMain = `package main

import (
	"example.com/outside/memdriver"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command"
)

func main() { command.Main(command.Options{Drivers: []*drivers.Kind{&memdriver.Kind}, Version: "outside"}) }
`

const outsideConfig = `
[brokers.b]
driver = "mine"
[queues.q]
broker = "b"
retry = {}
[admin]
listen = "none"
`

// outsideModule writes a module that has its own copy of the memory driver, under the name "mine", and returns its folder.
func outsideModule(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	root := os.DirFS(hosttest.Root())
	write := func(name, text string) {
		t.Helper()
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	read := func(name string) string {
		t.Helper()
		text, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	// The memory driver uses some small internal packages, which the copy takes along.
	own := strings.NewReplacer(module+"/drivers/internal", "example.com/outside/internal", `Name: "memory"`, `Name: "mine"`)
	for _, pattern := range []string{"drivers/memdriver/*.go", "drivers/internal/*/*.go"} {
		files, err := fs.Glob(root, pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			write(strings.TrimPrefix(file, "drivers/"), own.Replace(read(file)))
		}
	}
	write("main.go", outsideMain)
	write("config.toml", outsideConfig)
	write("plugins/job.wasm", string(hosttest.Puppet(t)))
	write("go.sum", read("go.sum"))
	write("go.mod", strings.Replace(read("go.mod"), module, "example.com/outside", 1)+
		fmt.Sprintf("\nrequire %s v0.0.0\nreplace %[1]s => %q\n", module, hosttest.Root()))
	return dir
}

func TestProgramWithItsOwnDriver(t *testing.T) {
	dir := outsideModule(t)
	program := filepath.Join(dir, "outside")
	in := func(name string, args ...string) *exec.Cmd {
		c := exec.CommandContext(t.Context(), name, args...)
		c.Dir = dir
		return c
	}
	if out, err := in("go", "build", "-buildvcs=false", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	var log strings.Builder
	host := in(program, "run")
	host.Stderr = &log
	if err := host.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // the test's context has ended the host by now
		if err := host.Wait(); t.Failed() {
			t.Logf("the host ended with %v:\n%s", err, &log)
		}
	})
	hosttest.Eventually(t, time.Minute, "the host's socket", func() bool {
		_, err := admin.DialSocket(t.Context(), filepath.Join(dir, "data", "guesthand.sock"))
		return err == nil
	})
	for args, want := range map[string]string{
		"send q job --payload 0 --wait": "attempt 1",
		"queues --json":                 `"driver":"mine"`,
		"version":                       "guesthand outside",
	} {
		out, err := in(program, strings.Fields(args)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s printed %q with the error %v, want %q", args, out, err, want)
		}
	}
}

func TestDriversAreChecked(t *testing.T) {
	for want, kinds := range map[string][]*drivers.Kind{
		"Drivers[0] needs a Name":    {nil},
		"Drivers[1] needs a Name":    {&memdriver.Kind, {Open: memdriver.Kind.Open}},
		"and an Open function":       {{Name: "mine"}},
		`two drivers named "memory"`: {&memdriver.Kind, &memdriver.Kind},
	} {
		if err := checkDrivers(kinds); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("checkDrivers() = %v, want an error with %q", err, want)
		}
	}
}
