package plugindir_test

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// longStill is Options.Still for tests that pause while they write. A busy machine may add two seconds to a pause.
const longStill = 2500 * time.Millisecond

// slowly writes a file in place, in steps that together take longer than longStill. It pauses at each stop, where the
// part written so far is a valid module.
func (f *fixture) slowly(name string, data []byte, stops ...int) {
	f.t.Helper()
	w, err := os.Create(f.path(name))
	if err != nil {
		f.t.Fatal(err)
	}
	const steps = 80
	for at := 0; at < len(data); {
		end := min(at+max(1, len(data)/steps), len(data))
		for _, stop := range stops {
			if at < stop && stop < end {
				end = stop
			}
		}
		if _, err := w.Write(data[at:end]); err != nil {
			f.t.Fatal(err)
		}
		at = end
		time.Sleep((longStill + time.Second) / steps)
	}
	if err := w.Close(); err != nil {
		f.t.Fatal(err)
	}
}

// A new version takes over while messages run without a pause.
func TestReplace(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name    string
		replace func(f *fixture, b []byte)
	}{
		{"overwritten", func(f *fixture, b []byte) { f.write("job.wasm", b) }},
		{"renamed into place", func(f *fixture, b []byte) { f.rename("job.wasm", b) }},
		{"removed and written", func(f *fixture, b []byte) {
			f.remove("job.wasm")
			time.Sleep(150 * time.Millisecond) // a scan sees that the file is gone
			f.write("job.wasm", b)
		}},
		{"copied slowly", func(f *fixture, b []byte) {
			b = padded(b, 100_000)
			f.slowly("job.wasm", b, len(b)-(0x70-dataStart))
		}},
		{"a truncated copy that is a valid module, then the rest", func(f *fixture, b []byte) {
			f.write("job.wasm", b[:dataStart])
			time.Sleep(100 * time.Millisecond) // a scan sees the file, but it is not still yet
			f.write("job.wasm", b)
		}},
		{"with the time of the one before", func(f *fixture, b []byte) {
			then := f.modTime("job.wasm")
			f.write("job.wasm", b)
			if err := os.Chtimes(f.path("job.wasm"), then, then); err != nil {
				f.t.Fatal(err)
			}
		}},
		{"together with its sidecar", func(f *fixture, b []byte) {
			f.write("job.toml", []byte("concurrency = 7\n"))
			f.write("job.wasm", b)
		}},
		{"by a symbolic link", func(f *fixture, b []byte) {
			target := filepath.Join(f.t.TempDir(), "new")
			if err := os.WriteFile(target, b, 0o644); err != nil {
				f.t.Fatal(err)
			}
			f.symlink(target, ".job.wasm")
			if err := os.Rename(f.path(".job.wasm"), f.path("job.wasm")); err != nil {
				f.t.Fatal(err)
			}
		}},
	}
	var all sync.WaitGroup // the cases mostly wait, so more of them run at once than -parallel allows
	defer all.Wait()
	for _, tt := range tests {
		run := func(t *testing.T) {
			f := setUp(t)
			f.old("job.wasm", version(t, 'A'))
			o := f.options()
			o.Still = longStill
			f.open(o)
			f.await("job", plugindir.Loaded)
			f.serves("job", "version A")
			stop := f.traffic("job")
			defer stop()

			tt.replace(f, version(t, 'B'))

			c := f.await("job", plugindir.Loaded)
			f.serves("job", "version B")
			if s := f.status("job"); s.Digest != c.Digest || c.Old == c.Digest || s.Error != "" {
				t.Errorf("change %+v, status %+v", c, s)
			}
			f.nothing()
			for got := range stop() {
				if got != "version A" && got != "version B" {
					t.Errorf("a message got %q", got)
				}
			}
		}
		all.Go(func() { t.Run(tt.name, run) })
	}
}

// An incomplete copy can be a valid module. It does not take over, even if it has been loaded.
func TestIncompleteCopyIsLoaded(t *testing.T) {
	t.Parallel()
	f := setUp(t)
	o := f.options()
	load := o.Load
	o.Load = func(ctx context.Context, wasm []byte, c engine.Config) (*engine.Module, error) {
		m, err := load(ctx, wasm, c)
		if len(wasm) == dataStart { // the rest arrives before the file has been unchanged for long enough
			f.write("job.wasm", version(t, 'B'))
		}
		return m, err
	}
	o.Still = 2 * time.Second
	f.open(o)
	f.write("job.wasm", version(t, 'B')[:dataStart])
	f.await("job", plugindir.Loaded)
	f.serves("job", "version B")
	if n := f.loads.Load(); n < 2 {
		t.Errorf("%d loads", n)
	}
}

func (f *fixture) modTime(name string) time.Time {
	fi, err := os.Stat(f.path(name))
	if err != nil {
		f.t.Fatal(err)
	}
	return fi.ModTime()
}

// No message may run on a module with the sidecar of another version.
func TestSidecarComesWithItsModule(t *testing.T) {
	t.Parallel()
	f := setUp(t)
	f.old("job.wasm", version(t, 'A'))
	f.old("job.toml", []byte("concurrency = 1\n"))
	o := f.options()
	o.Still = longStill
	f.open(o)
	f.await("job", plugindir.Loaded)
	seen := func() (string, int) {
		p, _ := f.Acquire("job")
		defer p.Release()
		return p.Digest(), p.Handler().Concurrency
	}
	old, n := seen()
	if n != 1 {
		t.Fatalf("concurrency %d", n)
	}
	f.rename("job.wasm", version(t, 'B'))
	time.Sleep(50 * time.Millisecond)
	f.rename("job.toml", []byte("concurrency = 2\n"))
	for deadline := time.Now().Add(patience); ; time.Sleep(time.Millisecond) {
		digest, n := seen()
		if (digest == old) != (n == 1) {
			t.Fatalf("version %s with concurrency %d", digest, n)
		}
		if n == 2 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the new version does not serve")
		}
	}
}

// A version that cannot serve does not replace the one that does.
func TestRefused(t *testing.T) {
	tests := []struct {
		name  string
		spoil func(f *fixture)
		want  string // part of the error
	}{
		{"garbage", func(f *fixture) { f.rename("job.wasm", []byte("garbage")) }, "this is not a WebAssembly module"},
		{"empty", func(f *fixture) { f.write("job.wasm", nil) }, "the file is empty"},
		{"truncated", func(f *fixture) { f.rename("job.wasm", version(f.t, 'B')[:dataStart-3]) }, "incomplete or damaged"},
		{"truncated in place", func(f *fixture) {
			if err := os.Truncate(f.path("job.wasm"), dataStart-3); err != nil {
				f.t.Fatal(err)
			}
		}, "incomplete or damaged"},
		{"traps at its start", func(f *fixture) { f.rename("job.wasm", guest(f.t, "start_trap")) }, "start: "},
		{"too large", func(f *fixture) {
			if err := os.Truncate(f.path("job.wasm"), 256<<20+1); err != nil {
				f.t.Fatal(err)
			}
		}, "and may be 256MiB, an eighth of compile_memory"},
		{"a link to nothing", func(f *fixture) {
			f.symlink("nothing", ".job.wasm")
			f.reveal("job.wasm")
		}, "no such file"},
		{"a link to itself", func(f *fixture) {
			f.symlink("job.wasm", ".job.wasm")
			f.reveal("job.wasm")
		}, "too many"},
		{"no permission", func(f *fixture) {
			if os.Geteuid() == 0 || runtime.GOOS == "windows" {
				f.t.Skip("this user may read everything")
			}
			if err := os.Chmod(f.path("job.wasm"), 0); err != nil {
				f.t.Fatal(err)
			}
		}, "permission denied"},
		{"a pipe", func(f *fixture) {
			if err := mkfifo(f.path(".job.wasm")); err != nil {
				f.t.Skipf("no pipes here: %v", err)
			}
			f.reveal("job.wasm")
		}, "job.wasm is not a regular file"},
		{"a sidecar that is not TOML", func(f *fixture) { f.write("job.toml", []byte("timeout = ")) }, "job.toml"},
		{"a sidecar that grants itself something", func(f *fixture) {
			f.write("job.toml", []byte("secrets = { KEY = \"env:KEY\" }\n"))
		}, "trust_sidecars"},
		{"a sidecar that is a file elsewhere", func(f *fixture) {
			secret := filepath.Join(f.t.TempDir(), "secret")
			if err := os.WriteFile(secret, []byte("timeout = \"hunter2\"\n"), 0o600); err != nil {
				f.t.Fatal(err)
			}
			f.symlink(secret, "job.toml")
		}, "job.toml is a link out of the plug-in directory"},
		{"a sidecar with too much memory for any module", func(f *fixture) { f.write("job.toml", []byte("memory = \"5GiB\"\n")) }, "memory"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			f := start(t, map[string][]byte{"job.wasm": version(t, 'A')})
			first := f.await("job", plugindir.Loaded)
			stop := f.traffic("job")
			defer stop()

			tt.spoil(f)
			c := f.await("job", plugindir.Refused)
			if !strings.Contains(c.Err.Error(), tt.want) || c.Old != first.Digest {
				t.Errorf("change %+v, want %q in the error", c, tt.want)
			}
			s := f.status("job")
			if s.State != plugindir.Ready || s.Digest != first.Digest || s.Error != c.Err.Error() || s.RefusedDigest != c.Digest {
				t.Errorf("status %+v after %+v", s, c)
			}
			loads := f.loads.Load()
			f.nothing() // not reported again
			if n := f.loads.Load(); n != loads {
				t.Errorf("a version that was refused is compiled again")
			}
			for got := range stop() {
				if got != "version A" {
					t.Errorf("a message got %q", got)
				}
			}

			// One change at a time: if the test stands still between two, the host rightly reports each.
			if os.Remove(f.path("job.toml")) == nil { // most have none
				f.await("job", plugindir.Loaded)
				f.serves("job", "version A")
			}
			f.rename("job.wasm", version(t, 'C'))
			f.await("job", plugindir.Loaded)
			f.serves("job", "version C")
			if s := f.status("job"); s.Error != "" || s.RefusedDigest != "" {
				t.Errorf("status %+v of a repaired one", s)
			}
		})
	}
}

// A broken version is replaced by the version that still serves.
func TestFixedByTheSameVersion(t *testing.T) {
	f := start(t, map[string][]byte{"job.wasm": version(t, 'A')})
	f.await("job", plugindir.Loaded)
	f.write("job.wasm", []byte("garbage"))
	f.await("job", plugindir.Refused)
	f.rename("job.wasm", version(t, 'A'))
	f.await("job", plugindir.Loaded)
	if s := f.status("job"); s.Error != "" || f.loads.Load() != 2 {
		t.Errorf("status %+v after %d loads", s, f.loads.Load())
	}
	f.write("job.wasm", []byte("garbage"))
	f.await("job", plugindir.Refused) // reported again, since the file was good in between
}

// A Kubernetes volume is updated by replacing one link that all of its files go through.
func TestMountedFolder(t *testing.T) {
	f := setUp(t)
	version1, version2 := f.path("..2024_1"), f.path("..2024_2")
	for dir, letter := range map[string]byte{version1: 'A', version2: 'B'} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(filepath.Base(dir), "job.wasm")
		f.old(name, version(t, letter))
	}
	f.symlink(filepath.Base(version1), "..data")
	f.symlink(filepath.Join("..data", "job.wasm"), "job.wasm")
	f.open(f.options())
	f.await("job", plugindir.Loaded)
	stop := f.traffic("job")
	defer stop()

	f.symlink(filepath.Base(version2), "..data_tmp")
	if err := os.Rename(f.path("..data_tmp"), f.path("..data")); err != nil {
		t.Fatal(err)
	}
	f.await("job", plugindir.Loaded)
	f.serves("job", "version B")
	for got := range stop() {
		if got != "version A" && got != "version B" {
			t.Errorf("a message got %q", got)
		}
	}
}

// The target of a link changes, which causes no event in the directory.
func TestLinkTargetElsewhere(t *testing.T) {
	f := setUp(t)
	target := filepath.Join(t.TempDir(), "module")
	if err := os.WriteFile(target, version(t, 'A'), 0o644); err != nil {
		t.Fatal(err)
	}
	f.symlink(target, "job.wasm")
	f.open(f.options())
	f.await("job", plugindir.Loaded)
	if err := os.WriteFile(target, version(t, 'B'), 0o644); err != nil {
		t.Fatal(err)
	}
	f.await("job", plugindir.Loaded)
	f.serves("job", "version B")
}

// A link must not reveal anything about a file that its author could not read, not even a digest.
// Links within the directory, as Kubernetes makes them, work like files.
func TestLinks(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("1234"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := start(t, map[string][]byte{"job.wasm": version(t, 'A')})
	f.await("job", plugindir.Loaded)
	f.symlink(secret, "curious.wasm")
	if c := f.await("curious", plugindir.Refused); c.Digest != "" || strings.Contains(c.Err.Error(), "1234") {
		t.Errorf("told of the file: %+v", c)
	}
	keys := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte("hunter2 = 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.symlink(keys, "spy.toml")
	f.write("spy.wasm", version(t, 'S'))
	if c := f.await("spy", plugindir.Refused); strings.Contains(c.Err.Error(), "hunter2") {
		t.Errorf("told of the settings: %v", c.Err)
	}
	if err := os.Mkdir(f.path("..data"), 0o700); err != nil {
		t.Fatal(err)
	}
	f.write(filepath.Join("..data", "map.toml"), []byte("timeout = \"soon\"\n"))
	f.write(filepath.Join("..data", "map.wasm"), version(t, 'B'))
	f.symlink(filepath.Join("..data", "map.toml"), "map.toml")
	f.symlink(filepath.Join("..data", "map.wasm"), "map.wasm")
	if c := f.await("map", plugindir.Refused); !strings.Contains(c.Err.Error(), `"soon"`) {
		t.Errorf("the error does not help: %v", c.Err)
	}
	f.write(filepath.Join("..data", "map.toml"), []byte("timeout = \"5s\"\n"))
	f.await("map", plugindir.Loaded)
}
