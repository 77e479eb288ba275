package plugindir_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

// install installs a module, and returns the change that follows.
func (f *fixture) install(job string, module []byte) plugindir.Change {
	f.t.Helper()
	if err := f.Install(job, module); err != nil {
		f.t.Fatal(err)
	}
	return <-f.changes
}

// hasOnly checks that the directory has one file, with this content.
func (f *fixture) hasOnly(name string, want []byte) {
	f.t.Helper()
	files, err := os.ReadDir(f.dir)
	if err != nil || len(files) != 1 {
		f.t.Fatalf("the directory has %v (%v), want only %s", files, err, name)
	}
	if got, err := os.ReadFile(f.path(name)); err != nil || !bytes.Equal(got, want) {
		f.t.Errorf("%s has %q (%v), want %q", name, got, err, want)
	}
}

func TestRefusedInstallChangesNoFile(t *testing.T) {
	t.Parallel()
	for name, module := range map[string][]byte{"empty module": []byte("\x00asm\x01\x00\x00\x00"), "text": []byte("hello")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			good := version(t, 'A')
			f := start(t, map[string][]byte{"old.wasm": good})
			f.await("old", plugindir.Loaded)
			for i, job := range []string{"new", "old"} {
				if c := f.install(job, module); c.Kind != plugindir.Refused || c.Job != job {
					t.Fatalf("Install(%s) led to %+v, want a refusal", job, c)
				}
				s := f.Status()[i]
				if want := fmt.Sprintf("%x", sha256.Sum256(module)); s.RefusedDigest != want || s.Pending {
					t.Errorf("after Install(%s), Status() = %+v, want the refused digest %s", job, s, want)
				}
			}
			f.hasOnly("old.wasm", good)
			if _, state := f.Acquire("new"); state != plugindir.Absent {
				t.Errorf("Acquire(new) = %v, want that the job is absent", state)
			}
			if errs := f.Reconfigure(t.Context()); len(errs) > 0 {
				t.Errorf("Reconfigure() = %v, want no error", errs)
			}
		})
	}
}

func TestInstallLoadsOnceAndReplacesTheFile(t *testing.T) {
	t.Parallel()
	f := start(t, nil)
	for i, letter := range []byte("AB") {
		module := version(t, letter)
		if c := f.install("job", module); c.Kind != plugindir.Loaded {
			t.Fatalf("Install(%c) led to %+v, want that it is loaded", letter, c)
		}
		f.hasOnly("job.wasm", module)
		f.Wait(t.Context())
		if got := f.loads.Load(); got != int64(i+1) {
			t.Errorf("after %d installs, there were %d loads", i+1, got)
		}
	}
}
