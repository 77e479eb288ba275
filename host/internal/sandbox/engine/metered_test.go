package engine_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// cacheUsers makes engines that share a cache as processes do, and counts their work.
type cacheUsers struct {
	dir              string
	reads, compilers atomic.Int32
}

func (u *cacheUsers) engine(t *testing.T, withCompiler bool) *engine.Engine {
	o := engine.Options{CacheDir: u.dir}
	if withCompiler {
		o.Compiler = func() *exec.Cmd {
			u.compilers.Add(1)
			return compiler()
		}
	}
	e := newEngine(t, o)
	engine.CountReads(e, &u.reads)
	return e
}

func (u *cacheUsers) want(t *testing.T, when string, reads, compilers int32) {
	t.Helper()
	if r, c := u.reads.Swap(0), u.compilers.Swap(0); r != reads || c != compilers {
		t.Errorf("%s: metered %d times with %d compiler processes, want %d and %d", when, r, c, reads, compilers)
	}
}

// loadPuppet loads the puppet, and checks that it runs. It finds the names of its steps in its data segments.
func loadPuppet(t *testing.T, e *engine.Engine, cfg engine.Config) engine.ModuleInfo {
	t.Helper()
	m, err := e.Load(t.Context(), hosttest.Puppet(t), cfg)
	if err != nil {
		t.Errorf("Load() = %v, want the puppet", err)
		return engine.ModuleInfo{}
	}
	defer m.Close()
	info := m.Info()
	if r := run(m, "exit 7"); r.End.Cause != abi.Exit {
		t.Errorf("Run() = %+v, want an exit", r)
	}
	return info
}

func TestMeteredOnceForAllWhoShareACache(t *testing.T) {
	if engine.Slow() != "" {
		t.Skip("no compiler on this platform")
	}
	for name, tt := range map[string]struct{ reads, compilers int32 }{"in a compiler process": {0, 1}, "in the engine": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			u := &cacheUsers{dir: t.TempDir()}
			var engines []*engine.Engine
			for range 4 {
				engines = append(engines, u.engine(t, tt.compilers > 0))
			}
			var loads sync.WaitGroup
			for _, e := range engines {
				loads.Go(func() { loadPuppet(t, e, engine.Config{}) })
			}
			loads.Wait()
			u.want(t, "four engines at once", tt.reads, tt.compilers)

			got := loadPuppet(t, u.engine(t, tt.compilers > 0), engine.Config{})
			u.want(t, "a later engine", 0, 0)
			if want := loadPuppet(t, newEngine(t, engine.Options{}), engine.Config{}); !reflect.DeepEqual(got, want) {
				t.Errorf("Info() from the cache = %+v, want %+v", got, want)
			}
			for _, cfg := range []engine.Config{{CallDepth: 77}, {NoOptimize: true}} {
				loadPuppet(t, u.engine(t, tt.compilers > 0), cfg)
				u.want(t, "other settings", tt.reads, tt.compilers)
			}
		})
	}
}

func TestMeteredModuleHeals(t *testing.T) {
	if engine.Slow() != "" {
		t.Skip("no compiler on this platform")
	}
	u := &cacheUsers{dir: t.TempDir()}
	files := func() []string {
		found, err := filepath.Glob(filepath.Join(u.dir, "metered", "*"))
		if err != nil || len(found) != 1 {
			t.Fatalf("the cache has the metered modules %q, %v; want one", found, err)
		}
		return found
	}
	content := func() []byte {
		b, err := os.ReadFile(files()[0])
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	loadPuppet(t, u.engine(t, true), engine.Config{CallDepth: 77})
	other := content()
	if err := os.Remove(files()[0]); err != nil {
		t.Fatal(err)
	}
	loadPuppet(t, u.engine(t, true), engine.Config{})
	u.want(t, "two new modules", 0, 2)

	whole := content()
	flipped := bytes.Clone(whole)
	flipped[len(flipped)/2] ^= 1
	for name, damaged := range map[string][]byte{"empty": nil, "half": whole[:len(whole)/2], "one bit": flipped, "another's": other} {
		if err := os.WriteFile(files()[0], damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		loadPuppet(t, u.engine(t, true), engine.Config{})
		u.want(t, name, 1, 0)
		loadPuppet(t, u.engine(t, true), engine.Config{})
		u.want(t, "after "+name, 0, 0)
	}

	// Without its machine code, the module must be compiled under limits again.
	e := u.engine(t, true)
	for _, entry := range engine.CacheEntries(e) {
		if err := os.Remove(entry); err != nil {
			t.Fatal(err)
		}
	}
	loadPuppet(t, e, engine.Config{})
	u.want(t, "without machine code", 0, 1)
}

func TestMeteredModuleIsBorrowed(t *testing.T) {
	if engine.Slow() != "" {
		t.Skip("no compiler on this platform")
	}
	u := &cacheUsers{dir: filepath.Join(t.TempDir(), "cache")}
	loadPuppet(t, u.engine(t, true), engine.Config{})
	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), OtherCacheDir: u.dir, Compiler: compiler})
	engine.CountReads(e, &u.reads)
	loadPuppet(t, e, engine.Config{})
	u.want(t, "two caches", 0, 1)
}

// The lock only saves work, so a cache in which it cannot be taken still serves.
func TestCodeCacheWithoutLocks(t *testing.T) {
	dir := t.TempDir()
	e := newEngine(t, engine.Options{CacheDir: dir})
	if err := os.WriteFile(filepath.Join(dir, "locks"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	healthy(t, e)
}
