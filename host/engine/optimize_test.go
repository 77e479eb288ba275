package engine_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine"
)

// The optimizer runs once for a module, again if its result was damaged, and not at all if it is switched off.
func TestOptimizedCodeIsKept(t *testing.T) {
	const nop = 1
	wasm := assemble(section(1, signature(nil, []byte{typeI64})), section(3, []byte{0}), section(5, []byte{0, 1}),
		section(7, exported("memory", 2, 0), exported("handle", 0, 0)),
		section(10, function(nil, many(4000, nop), []byte{opI64Const, 0})))
	dir := t.TempDir()
	start := func(cfg engine.Config) (kept []string) {
		e := newEngine(t, engine.Options{CacheDir: dir, Compiler: compiler})
		r := run(load(t, e, wasm, cfg), "")
		kept, err := filepath.Glob(filepath.Join(dir, "optimized", "*"))
		if r.End.Cause != abi.Returned || err != nil {
			t.Fatalf("%+v, %v", r.End, err)
		}
		return kept
	}
	if kept := start(engine.Config{NoOptimize: true}); len(kept) != 0 {
		t.Fatalf("optimized although it is off: %q", kept)
	}
	kept := start(engine.Config{})
	if len(kept) != 1 {
		t.Fatalf("kept %q", kept)
	}
	written := time.Now().Add(-time.Minute).Truncate(time.Second)
	if err := os.Chtimes(kept[0], written, written); err != nil {
		t.Fatal(err)
	}
	start(engine.Config{})
	if info, err := os.Stat(kept[0]); err != nil || !info.ModTime().Equal(written) {
		t.Errorf("optimized again: %v", err)
	}
	whole, err := os.ReadFile(kept[0])
	if err != nil {
		t.Fatal(err)
	}
	trapping := bytes.Replace(whole, []byte{nop, nop, nop}, []byte{nop, 0, nop}, 1)
	for _, damaged := range [][]byte{nil, whole[:100], trapping} {
		if err := os.WriteFile(kept[0], damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		start(engine.Config{})
		if healed, err := os.ReadFile(kept[0]); err != nil || !bytes.Equal(healed, whole) {
			t.Errorf("%d damaged bytes were not replaced: %v", len(damaged), err)
		}
	}
}
