package processortest

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// moduleEnv names a file with the generated module, so that both processors must give the same results.
const moduleEnv = "GUESTHAND_TEST_GENERATED"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestGeneratedFunctions(t *testing.T) {
	var wasm []byte
	if file := os.Getenv(moduleEnv); file != "" {
		wasm = must(os.ReadFile(file))
	} else {
		wasm = generate(t)
	}
	t.Run("optimized", func(t *testing.T) { succeeds(t, wasm, false) })
	t.Run("not optimized", func(t *testing.T) { succeeds(t, wasm, true) })
	t.Run("component", func(t *testing.T) { succeeds(t, asComponent(wasm), false) })
	t.Run("not understood", func(t *testing.T) { succeedsUnread(t, wasm) })
}

func succeeds(t *testing.T, wasm []byte, noOptimize bool) {
	e := must(engine.New(engine.Options{}))
	defer e.Close(t.Context())
	if err := runInEngine(t, e, wasm, noOptimize); err != nil {
		t.Errorf("on %s, a result differs from the interpreter's: %v", runtime.GOARCH, err)
	}
}

func runInEngine(t *testing.T, e *engine.Engine, wasm []byte, noOptimize bool) error {
	m, err := e.Load(t.Context(), wasm, engine.Config{NoOptimize: noOptimize, Timeout: 5 * time.Minute})
	if err != nil {
		return err
	}
	defer m.Close()
	if r := m.Run(&engine.Call{}); r.End.Cause != abi.Returned || r.End.Outcome.Kind != abi.Success {
		return fmt.Errorf("%+v", r.End)
	}
	return nil
}

// succeedsUnread takes the way of a module that wazero accepts, but the rewriter cannot read.
func succeedsUnread(t *testing.T, wasm []byte) {
	cache := codecache.Open("", slog.Default(), nil)
	codes := must(compile.NewStore(compile.Host{}, cache, slog.Default()))
	defer codes.Close()
	codes.Read = func([]byte) (*rewrite.Module, error) { return nil, rewrite.ErrUnknown }
	m := must(check.Split(wasm))
	source := compile.Source{Module: m, Digest: sha256.Sum256(m.Core), Accept: m.Read}
	code := must(compile.Load(t.Context(), codes, compile.NewProcesses(nil, cache, slog.Default()), source, compile.Settings{}))
	instance := must(code.Machine.Runtime.InstantiateModule(t.Context(), code.Compiled, wazero.NewModuleConfig()))
	if _, err := instance.ExportedFunction("run").Call(t.Context()); err != nil {
		t.Errorf("on %s, a result differs from the interpreter's: %v", runtime.GOARCH, err)
	}
}

// onArm64 runs the go command, which builds a program for arm64, and returns the command line that runs this program.
func onArm64(t *testing.T, build ...string) []string {
	t.Helper()
	qemu := os.Getenv("GUESTHAND_TEST_QEMU")
	if runtime.GOOS != "linux" || runtime.GOARCH == "arm64" {
		t.Skip("does not apply: the emulator is for Linux on other processors than arm64")
	} else if qemu == "" {
		t.Skip("GUESTHAND_TEST_QEMU names no emulator for arm64; make test-all sets it")
	}
	program := filepath.Join(t.TempDir(), "arm64")
	c := exec.CommandContext(t.Context(), "go", append([]string{build[0], "-buildvcs=false", "-o", program}, build[1:]...)...)
	c.Env = append(os.Environ(), "GOARCH=arm64", "CGO_ENABLED=0", "GOGC=400")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", c, err, out)
	}
	// The processor of Graviton 2. The emulator's default has features that make it many times slower.
	return []string{qemu, "-cpu", "neoverse-n1", program}
}

func TestGeneratedFunctionsOnArm64(t *testing.T) {
	line := append(onArm64(t, "test", "-c", "-vet=off", "."), "-test.v", "-test.short", "-test.run=^TestGenerated(Functions|Programs)$")
	file := filepath.Join(t.TempDir(), "generated.wasm")
	if err := os.WriteFile(file, generate(t), 0o644); err != nil {
		t.Fatal(err)
	}
	c := exec.CommandContext(t.Context(), line[0], line[1:]...)
	c.Env = append(os.Environ(), moduleEnv+"="+file)
	if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: TestGeneratedFunctions ") {
		t.Errorf("under the emulator: %v\n%s", err, out)
	}
}
