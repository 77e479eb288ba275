package rewrite_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/gohash"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// These tests run Go's own tests on optimized code. They know the runtime's rare ways better than any handler does.

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func goSources() string {
	return filepath.Join(strings.TrimSpace(string(must(exec.Command("go", "env", "GOROOT").Output()))), "src")
}

func buildTests(t *testing.T, what ...string) []byte {
	t.Helper()
	out := filepath.Join(t.TempDir(), "tests.wasm")
	cmd := exec.Command("go", append([]string{"test", "-c", "-trimpath", "-vet=off", "-o", out}, what...)...)
	cmd.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	wasm := must(os.ReadFile(out))
	if rewrite.LevelOf(wasm) != rewrite.GoCode {
		t.Fatal("this version of Go is not in goVersions; add it, and keep it if make test-go passes")
	}
	return wasm
}

// buildQuickTests builds some files of Go's tests as one package. They need nothing internal, so the standard
// library is not compiled again for them.
func buildQuickTests(t *testing.T) []byte {
	files := []string{"testdata/gotests/hashes_test.go", "testdata/gotests/helpers_test.go"}
	src, dir := goSources(), t.TempDir()
	for _, name := range []string{"runtime/defer", "runtime/chanbarrier", "sync/cond", "sync/once", "sync/rwmutex",
		"reflect/iter"} {
		files = append(files, filepath.Join(src, name+"_test.go"))
	}
	for i, file := range files {
		files[i] = filepath.Join(dir, filepath.Base(file))
		text := regexp.MustCompile(`(?m)^package \w+$`).ReplaceAll(must(os.ReadFile(file)), []byte("package quick"))
		if err := os.WriteFile(files[i], text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return buildTests(t, files...)
}

func TestGoQuickTests(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles a Go module")
	}
	wasm := buildQuickTests(t)
	t.Run("functions", func(t *testing.T) { testFunctions(t, wasm) })
	var log bytes.Buffer
	e := must(engine.New(engine.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}))
	defer e.Close(context.Background())
	m := must(e.Load(t.Context(), wasm, engine.Config{Memory: 1 << 30, Timeout: 10 * time.Minute}))
	r := m.Run(&engine.Call{})
	if !bytes.HasSuffix(r.Output, []byte("PASS\n")) || strings.Contains(log.String(), "could not optimize") {
		t.Fatalf("%+v\n%s\n%s", r.End, r.Output, &log)
	}
	for which := crypto.MD5; which <= crypto.SHA512; which++ {
		h := which.New()
		h.Write(bytes.Repeat([]byte("abc"), 1+21+43+100_000))
		if want := fmt.Sprintf("%s %x\n", which, h.Sum(nil)); !strings.Contains(string(r.Output), want) {
			t.Errorf("want %sin:\n%s", want, r.Output)
		}
	}
}

// testFunctions makes sure that the tests do not pass because the optimizer gave up.
func testFunctions(t *testing.T, wasm []byte) {
	core, sections, err := rewrite.Strip(wasm)
	if err != nil {
		t.Fatal(err)
	}
	memory := make([]byte, must(rewrite.ReadOutline(core)).Memory.Min)
	for _, d := range must(rewrite.Read(core)).Facts().Data {
		copy(memory[d.Offset:], d.Init)
	}
	var others []string
	hashes := 0
	for _, f := range must(rewrite.GoFunctions(core)) {
		name := rewrite.FunctionName(sections["name"], f.Index)
		switch {
		case !f.Understood:
			others = append(others, name)
		case f.Hash != 0:
			hashes++
			testBlocks(t, memory, f)
		case strings.HasSuffix(name, ".blockGeneric"):
			t.Errorf("blockFunctions lacks %s: %d, %q", name, f.Steps, f.Fingerprint)
		}
	}
	if hashes != 4 || len(others) > 160 { // about 130 are assembly, or call an import
		t.Errorf("found %d block functions, and did not understand %q", hashes, others)
	}
}

// testBlocks checks when the host does the work of a block function, and that it yields meanwhile.
func testBlocks(t *testing.T, memory []byte, f rewrite.GoFunction) {
	size, yields := uint64(len(memory)), 0
	try := func(table, state, data, length uint64) bool {
		must(binary.Encode(memory, binary.LittleEndian, []uint64{state, data, length}))
		return gohash.Blocks(memory, f.Hash, table, 0, func() { yields++ })
	}
	if !try(f.Table, 64, 128, 1<<20) || yields != 16 {
		t.Errorf("%s: refused, or %d yields", f.Hash, yields)
	}
	if try(f.Table, size-8, 128, 128) || try(f.Table, 64, size-64, 128) || try(f.Table, 64, 128, 1<<64-64) ||
		f.Table != 0 && try(f.Table+8, 64, 128, 128) || gohash.Blocks(memory, f.Hash, f.Table, size-8, nil) {
		t.Errorf("%s: accepted a range outside the memory, or other constants", f.Hash)
	}
}

// TestGoPackages runs the tests of whole packages. They need files and flags, so they run without the engine.
func TestGoPackages(t *testing.T) {
	packages := strings.Fields(os.Getenv("GUESTHAND_TEST_GO"))
	if len(packages) == 0 {
		t.Skip("GUESTHAND_TEST_GO is not set: make test-go runs this")
	}
	for _, name := range packages {
		t.Run(name, func(t *testing.T) { testPackage(t, name) })
	}
}

func testPackage(t *testing.T, name string) {
	core, hashes := optimized(t, buildTests(t, name), rewrite.GoCode)
	r := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfig())
	defer r.Close(context.Background())
	wasi_snapshot_preview1.MustInstantiate(t.Context(), r)
	hash := func(_ context.Context, m api.Module, which, table, arguments uint32) uint32 {
		memory, _ := m.Memory().Read(0, m.Memory().Size())
		if !gohash.Blocks(memory, crypto.Hash(which), uint64(table), uint64(arguments), func() {}) {
			panic("the host refused to hash")
		}
		return 1
	}
	must(r.NewHostModuleBuilder(rewrite.YieldModule).
		NewFunctionBuilder().WithGoFunction(api.GoFunc(func(context.Context, []uint64) {}), nil, nil).Export(rewrite.YieldName).
		NewFunctionBuilder().WithFunc(hash).Export(rewrite.HashName).Instantiate(t.Context()))
	var out strings.Builder
	root := filepath.Dir(goSources())
	_, err := r.InstantiateWithConfig(t.Context(), meter(t, core, rewrite.Options{LazyTable: 1, Hashes: hashes}),
		wazero.NewModuleConfig().WithArgs("tests", "-test.short", "-test.v").WithStdout(&out).WithStderr(&out).
			WithFSConfig(wazero.NewFSConfig().WithDirMount(t.TempDir(), "/tmp").WithReadOnlyDirMount(root, root)).
			WithEnv("PWD", filepath.Join(root, "src", name)).WithEnv("PATH", "/bin").
			WithSysNanotime().WithSysWalltime().WithSysNanosleep().WithRandSource(rand.Reader))
	passed := strings.Count(out.String(), "\n--- PASS")
	t.Logf("%d tests passed, %d were skipped", passed, strings.Count(out.String(), "\n--- SKIP"))
	if err != nil || passed == 0 {
		t.Errorf("%v\n%s", err, out.String())
	}
}
