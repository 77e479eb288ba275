package engine_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestComponentIsFlattenedOnce(t *testing.T) {
	dir, wasm := t.TempDir(), wat(t, "components/flat")
	works := func(start func() *exec.Cmd) {
		t.Helper()
		m := load(t, newEngine(t, engine.Options{CacheDir: dir, Compiler: start}), wasm, engine.Config{})
		if r := run(m, ""); r.End.Cause != abi.Returned || string(r.Output) != "flat" {
			t.Errorf("%+v, result %q", r.End, r.Output)
		}
		info := m.Info()
		if info.Digest != fmt.Sprintf("%x", sha256.Sum256(wasm)) || info.Size != len(wasm) || info.Flattened != "wasi:cli/run" ||
			!slices.Contains(info.Imports, "wasi:cli/stdout.get-stdout") {
			t.Errorf("it does not describe the file: %+v", info)
		}
	}
	kept := func() map[string]time.Time {
		t.Helper()
		files := map[string]time.Time{}
		names, _ := filepath.Glob(filepath.Join(dir, "optimized", "*"))
		for _, name := range names {
			info, err := os.Stat(name)
			if err != nil {
				t.Fatal(err)
			}
			files[name] = info.ModTime()
		}
		return files
	}
	works(compiler)
	before := kept()
	if len(before) != 2 {
		t.Fatalf("the cache has %v, want the flattened module and its optimized code", before)
	}
	works(func() *exec.Cmd {
		t.Error("flattened or compiled again")
		return compiler()
	})
	if after := kept(); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("the cache was written again: %v, before %v", after, before)
	}
	for name := range before {
		if err := os.WriteFile(name, []byte("\x00asm damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	works(compiler)
}

func TestFlatteningHasTheLimitsOfCompiling(t *testing.T) {
	const resources = 900_000
	items := append(binary.AppendUvarint(nil, resources), bytes.Repeat([]byte{2, 0}, resources)...)
	wasm := slices.Concat(wat(t, "components/flat"), binary.AppendUvarint([]byte{8}, uint64(len(items))), items)
	started := 0
	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: func() *exec.Cmd {
		started++
		return compiler()
	}})
	for range 2 {
		_, err := e.Load(t.Context(), wasm, engine.Config{CompileMemory: 64 << 20})
		if !strings.Contains(fmt.Sprint(err), "raise compile_memory") || started != 1 {
			t.Errorf("%v, after %d processes", err, started)
		}
	}
	if r := run(load(t, e, wasm, engine.Config{}), ""); string(r.Output) != "flat" {
		t.Errorf("with the default limits: %+v", r.End)
	}
}

func TestCutOffAfterTheCode(t *testing.T) {
	e := newEngine(t, engine.Options{})
	for _, name := range []string{"c", "c-command", "rust", "rust-nostd", "rust-command", "zig"} {
		wasm, err := os.ReadFile("../../../../abi/guest/conformance/" + name + ".wasm")
		if err != nil {
			t.Fatal(err)
		}
		cut := slices.Clone(wasmsection.BeforeData(wasm))
		if info, err := e.Inspect(cut); err != nil || !strings.Contains(info.Warning, "incomplete") {
			t.Errorf("%s: the warning is %q, and the error %v; want only a warning", name, info.Warning, err)
		}
		if info, _ := e.Inspect(wasmsection.Append(cut, "producers", nil)); info.Warning != "" {
			t.Errorf("%s with a section at its end: %s", name, info.Warning)
		}
	}
}
