package engine_test

import (
	"bytes"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

const opNop = 1

// manyNops returns a module that is large enough for the cache to keep its optimized code.
func manyNops() []byte {
	return assemble(section(1, signature(nil, []byte{typeI64})), section(3, []byte{0}), section(5, []byte{0, 1}),
		section(7, exported("memory", 2, 0), exported("handle", 0, 0)),
		section(10, function(nil, many(4000, opNop), []byte{opI64Const, 0})))
}

// A module that fails only when it is optimized runs as it is. A script stands in for the first compiler process.
func TestFallsBackToUnoptimized(t *testing.T) {
	for _, tt := range []struct {
		why, script string
		kept        bool // the next start needs no trial
	}{
		{"of memory", `printf '\002'; exec cat`, true},
		{"of processor time", `printf '\003'; exec cat`, true},
		{"the compiler fails on it", "exit 2", false},
		{"was killed", "kill -9 $$", false},
	} {
		t.Run(tt.why, func(t *testing.T) {
			dir, started := t.TempDir(), 0
			failFirst := func() *exec.Cmd {
				if started++; started == 1 {
					return exec.Command("sh", "-c", tt.script)
				}
				return compiler()
			}
			start := func() {
				var log bytes.Buffer
				logger := slog.New(slog.NewTextHandler(&log, nil))
				e := newEngine(t, engine.Options{CacheDir: dir, Compiler: failFirst, Logger: logger})
				r := run(load(t, e, manyNops(), engine.Config{Job: "old", CompileMemory: 256 << 20}), "")
				patches, err := filepath.Glob(filepath.Join(dir, "optimized", "*"))
				if r.End.Cause != abi.Returned || started != 2 || len(patches) > 0 || err != nil {
					t.Errorf("%+v after %d processes; optimized: %q, %v", r.End, started, patches, err)
				}
				if s := log.String(); !strings.Contains(s, `as it is" job=old`) || !strings.Contains(s, tt.why) {
					t.Errorf("the log has %q", s)
				}
			}
			start()
			if tt.kept && engine.Slow() == "" {
				start()
			}
		})
	}
}

// The optimizer runs once for a module, again if its result was damaged, and not at all if it is switched off.
func TestOptimizedCodeIsKept(t *testing.T) {
	wasm := manyNops()
	dir := t.TempDir()
	start := func(cfg engine.Config) (kept []string) {
		// Only a module without a metered form needs the optimized code, such as a version with other constants.
		if err := os.RemoveAll(filepath.Join(dir, "metered")); err != nil {
			t.Fatal(err)
		}
		e := newEngine(t, engine.Options{CacheDir: dir, Compiler: compiler})
		r := run(load(t, e, wasm, cfg), "")
		kept, err := filepath.Glob(filepath.Join(dir, "optimized", "*"))
		if r.End.Cause != abi.Returned || err != nil {
			t.Fatalf("Run() = %+v with the error %v, want a return and no error", r.End, err)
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
	trapping := bytes.Replace(whole, []byte{opNop, opNop, opNop}, []byte{opNop, 0, opNop}, 1)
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
