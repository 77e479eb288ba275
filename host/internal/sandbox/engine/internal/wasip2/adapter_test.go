package wasip2_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestAdapterExportsAllOfWASI(t *testing.T) {
	runtime := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer runtime.Close(t.Context())
	adapter, err := runtime.CompileModule(t.Context(), built(t, "adapter.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	names := func(types []api.ValueType) (all []string) {
		for _, one := range types {
			all = append(all, api.ValueTypeName(one))
		}
		return all
	}
	exports := map[string]bool{}
	for name, f := range adapter.ExportedFunctions() {
		if strings.HasPrefix(name, "wasi:") {
			exports[fmt.Sprintln(name, names(f.ParamTypes()), names(f.ResultTypes()))] = true
		}
	}
	imports, err := os.ReadFile("testdata/imports.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(imports)) {
		if !strings.HasPrefix(line, "#") && !exports[line] {
			t.Errorf("the adapter lacks %s", line)
		}
		delete(exports, line)
	}
	for line := range exports {
		t.Errorf("WASI has no %s", line)
	}
}

func TestCommand(t *testing.T) {
	h := load(t, "command", engine.Config{Values: map[string]string{"COLOUR": "a=b"}})
	h.run("say hello").wantResult("hello")
	long := strings.Repeat("x", 200_000)
	h.run("say %s", long).wantResult(long)
	h.run("environment COLOUR").wantResult(`["probe"] Some("a=b")`)
	h.run("environment GUESTHAND_ATTEMPT").wantResult(`["probe"] Some("1")`)
	h.run("sleep 20").wantResult("true")
}

func TestUnusualHeadersInTheEnvironment(t *testing.T) {
	h := load(t, "command", engine.Config{})
	for value, want := range map[string]string{"": `""`, "Zürich=\n": `"Zürich=\n"`, "a\xffb": "\"a\ufffdb\""} {
		in := engine.Input{Job: "probe", Payload: []byte("environment GUESTHAND_HEADER_A"), Headers: drivers.Header{"A": {value, "second"}}}
		h.runInput(in).wantResult(`["probe"] Some(` + want + ")")
	}
}

func TestExitCodes(t *testing.T) {
	h := load(t, "command", engine.Config{})
	h.run("exit 0").wantResult("")
	h.run("exit 12").wantOutcome(abi.Permanent)
	h.run("return 12").wantOutcome(abi.Permanent)
	h.run("exit 256").wantOutcome(abi.Retry, "delay bits")
	if r := h.run("exit %d", 10|30<<8).wantOutcome(abi.RetryAfter); r.End.Outcome.Delay != 30*time.Second {
		t.Errorf("the delay is %v, want 30s", r.End.Outcome.Delay)
	}
	h.run("err").wantOutcome(abi.Retry, "the last line (WASI 0.2 passed no exit code", "exit-with-code")
	if r := h.run("read /missing").wantOutcome(abi.Retry, "NotFound"); strings.Contains(r.End.Text, "no exit code") {
		t.Errorf("the error text is %q, although main has returned 1", r.End.Text)
	}
	h.run("other").wantCause(abi.Trap, "panicked at", "unknown payload")
}

func TestExitOfANativeHandlerIsAFailure(t *testing.T) {
	h := load(t, "native", engine.Config{Instances: engine.Reuse})
	h.run("exit 0").wantCause(abi.Exit, "proc_exit(0)")
	r := h.run("err")
	r.wantCause(abi.Exit, "proc_exit(1)")
	if strings.Contains(r.End.Text, "exit-with-code") {
		t.Errorf("the error text is %q, want no advice that only helps a command", r.End.Text)
	}
}

func TestLimitsEndAComponent(t *testing.T) {
	load(t, "command", engine.Config{Timeout: 100 * time.Millisecond}).run("loop").wantCause(abi.Timeout)
	h := load(t, "command", engine.Config{Memory: 8 << 20, Result: 100})
	h.run("allocate").wantCause(abi.Memory)
	h.run("say %s", strings.Repeat("x", 101)).wantCause(abi.Limit, "result limit")
}

func TestFaultsOfTheGuest(t *testing.T) {
	h := load(t, "command", engine.Config{})
	h.run("misuse").wantCause(abi.Trap, "the handle 1 is not an open pollable")
	h.run("overwrite").wantCause(abi.Trap, "its allocator takes memory that it has not grown")
}

func TestHashMapInAConstructorKeepsTheImage(t *testing.T) {
	h := load(t, "native", engine.Config{Values: map[string]string{"COLOUR": "red"}})
	if info := h.Info(); info.Image == nil {
		t.Errorf("the module has no image: %s", info.NoImage)
	}
	for range 2 {
		r := h.run("environment COLOUR").wantResult(`1 ["probe"] Some("red")`)
		r.wantIn("log", r.log, []string{"handling"})
	}
}

func TestReusedInstances(t *testing.T) {
	native := load(t, "native", engine.Config{Instances: engine.Reuse})
	native.run("say a").wantResult("1 a")
	native.run("say a").wantResult("2 a")
	web := load(t, "web", engine.Config{Instances: engine.Reuse})
	web.run("status 200 leave").wantOutcome(abi.Retry)
	web.run("status 200").wantResult("the body")
}

func TestWorkerInstancesAreRefused(t *testing.T) {
	m, err := shared.Load(t.Context(), built(t, "testdata/web.wasm"), engine.Config{Instances: engine.Worker})
	if err == nil {
		defer m.Close()
		err = m.Start(t.Context())
	}
	if err == nil || !strings.Contains(err.Error(), `instances = "worker" needs`) {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestFiles(t *testing.T) {
	const want = "one TWO three fou, 86400, 400, NotFound AlreadyExists DirectoryNotEmpty NotADirectory IsADirectory " +
		"NotADirectory NotADirectory NotADirectory DirectoryNotEmpty IsADirectory ok ok"
	granted, other := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(other, "private"), []byte("private"), 0o600); err != nil {
		t.Fatal(err)
	}
	h := load(t, "command", engine.Config{Grants: map[string]drivers.Settings{
		"folders": {"write": []string{"/media=" + granted}, "written": "1GiB"}}})
	h.run("files /tmp").wantResult(want)
	h.run("files /media").wantResult(want)
	if got, err := os.ReadFile(filepath.Join(granted, "b")); string(got) != "one TWO three fou" {
		t.Errorf("the granted folder has %q, %v, want what the handler wrote", got, err)
	}
	h.run("read %s/private", other).wantOutcome(abi.Retry, "NotFound")
	h.run("read /media/../%s/private", filepath.Base(other)).wantOutcome(abi.Retry)
	load(t, "command", engine.Config{}).run("read %s/b", granted).wantOutcome(abi.Retry, "NotFound")
}

func TestLinks(t *testing.T) {
	granted := t.TempDir()
	if err := os.Symlink("a", filepath.Join(granted, "given")); err != nil {
		t.Skipf("this machine has no symbolic links: %v", err)
	}
	h := load(t, "command", engine.Config{Grants: map[string]drivers.Settings{
		"folders": {"write": []string{"/media=" + granted}, "written": "1GiB"}}})
	h.run("links /media").wantResult("Unsupported Unsupported, a true one") // no handler can make a link
}
