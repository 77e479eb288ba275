package components_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

const (
	sources          = "testdata/components"
	wasmtimeVariable = "GUESTHAND_TEST_WASMTIME"
)

// output runs a command that must succeed.
func output(t *testing.T, c *exec.Cmd) string {
	t.Helper()
	var out, stderr bytes.Buffer
	c.Stdout, c.Stderr = &out, &stderr
	if err := c.Run(); err != nil {
		t.Fatalf("%s: %v\n%.3000s%.5000s", c, err, &out, &stderr)
	}
	return out.String()
}

func read(t *testing.T, file string) []byte {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// rustProgram returns a program of the workspace. cargo lets one test build, and the others wait.
func rustProgram(t *testing.T, name string) []byte {
	t.Helper()
	cargo, target := sitetest.Cargo(t, filepath.Join(sources, "rust"), "build", "--locked", "--quiet")
	output(t, cargo)
	return read(t, filepath.Join(target, "wasm32-wasip2", "debug", name+".wasm"))
}

// inWasmtime runs a command component in the reference, and returns what it has printed, and what went wrong.
func inWasmtime(t *testing.T, component []byte, input string) string {
	t.Helper()
	python := filepath.Join(sitetest.Provided(t, wasmtimeVariable), "bin", "python")
	file := filepath.Join(t.TempDir(), "component.wasm")
	if err := os.WriteFile(file, component, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*sitetest.Patience)
	defer cancel()
	c := exec.CommandContext(ctx, python, filepath.Join(sources, "wasmtime", "run.py"), file)
	c.Stdin = strings.NewReader(input)
	printed, err := c.CombinedOutput()
	if err != nil {
		return string(printed) + err.Error()
	}
	return string(printed)
}

// handlerConfig ends in the settings of the job "program". The limits leave room for a busy machine.
const handlerConfig = sitetest.TCPQueue + `
[handlers.program]
timeout = "5m"
`

// hostWith starts a host whose job "program" is the component. settings continues the job's table.
func hostWith(t *testing.T, component []byte, settings string) (*sitetest.Site, *sitetest.Process) {
	t.Helper()
	s := sitetest.New(t, handlerConfig+settings)
	s.Put("program.wasm", component)
	host := s.Start()
	s.AwaitLoaded("program")
	return s, host
}

// scene is a new server for one run of a program.
type scene struct {
	input, grant string
	// traces returns what the run has left on the server, without what differs by chance, such as ports.
	traces func() string
}

// sameAsInWasmtime runs a command component in a host and in wasmtime, each with a server of its own. Both must print
// what is wanted, and leave the same traces. The host must also be able to replay the run from its record.
func sameAsInWasmtime(t *testing.T, component []byte, prepare func(*testing.T) scene, want string) {
	t.Helper()
	sitetest.Provided(t, wasmtimeVariable)
	own := prepare(t)
	s, host := hostWith(t, component, "record = { share = 1 }\n"+own.grant)
	if got := s.SendAndWait("program", own.input); got != want {
		t.Fatalf("the result is\n%s\nwant\n%s", got, want)
	}
	host.Stop()
	s.ReplaysAlike("program", 1)
	traces := own.traces()
	if traces == "" {
		t.Fatal("the run has left no traces")
	}

	reference := prepare(t)
	if got := inWasmtime(t, component, reference.input); got != want {
		t.Errorf("wasmtime printed\n%.3000s\nwant\n%s", got, want)
	} else if wantTraces := reference.traces(); traces != wantTraces {
		t.Errorf("the server has\n%.5000s\nbut after wasmtime\n%.5000s", traces, wantTraces)
	}
}
