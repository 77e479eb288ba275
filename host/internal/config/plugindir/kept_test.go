package plugindir_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

// keeping returns a directory that serves version A of a durable handler, and the file in which it is kept.
func keeping(t *testing.T) (f *fixture, o plugindir.Options, file string) {
	f = setUp(t)
	f.configure("[handlers.a]\ndurable = true\n")
	f.old("a.wasm", version(t, 'A'))
	o = f.options()
	o.Kept = t.TempDir()
	f.open(o)
	return f, o, filepath.Join(o.Kept, "a", f.await("a", plugindir.Loaded).Digest+".wasm")
}

func TestDamagedKeptModuleIsRepaired(t *testing.T) {
	t.Parallel()
	f, o, file := keeping(t)
	module := version(t, 'A')
	for when, repair := range map[string]func(){
		"a reload": func() {
			if err := errors.Join(f.Reconfigure(t.Context())...); err != nil {
				t.Fatal(err)
			}
		},
		"a start": func() { f.stop(); f.open(o) },
	} {
		for _, damaged := range [][]byte{nil, module[:len(module)/2], make([]byte, len(module))} {
			if err := os.WriteFile(file, damaged, 0o600); err != nil {
				t.Fatal(err)
			}
			repair()
			if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, module) {
				t.Errorf("after %s, a file of %d bytes is still damaged: %v", when, len(damaged), err)
			}
		}
	}
}

// A damaged file may still be a valid module, but it would not repeat what the message has done.
func TestDamagedKeptModuleIsNotRun(t *testing.T) {
	t.Parallel()
	f, _, file := keeping(t)
	f.old("a.wasm", version(t, 'B'))
	f.await("a", plugindir.Loaded)
	if err := os.WriteFile(file, version(t, 'C'), 0o600); err != nil {
		t.Fatal(err)
	}
	current, _ := f.Acquire("a")
	defer current.Release()
	p, err := f.Earlier(t.Context(), current, strings.TrimSuffix(filepath.Base(file), ".wasm"))
	if err == nil {
		p.Release()
	}
	if err == nil || errors.Is(err, plugindir.ErrNoVersion) || !strings.Contains(err.Error(), file+" is damaged") {
		t.Errorf("the error is %v", err)
	}
}
