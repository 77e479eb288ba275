package plugindir_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

func assignment(module []byte, sidecar string) *plugindir.Assignment {
	return &plugindir.Assignment{Read: func(context.Context) (_, _ []byte, _ error) { return module, []byte(sidecar), nil }}
}

func TestAssignmentTakesThePlaceOfFiles(t *testing.T) {
	t.Parallel()
	f := start(t, map[string][]byte{"job.wasm": version(t, 'A')})
	f.await("job", plugindir.Loaded)
	f.Assign("job", assignment(version(t, 'B'), "timeout = '7s'"))
	f.await("job", plugindir.Loaded)
	f.rename("job.wasm", version(t, 'C'))
	f.nothing()
	f.serves("job", "version B")
	if got := f.Handlers()["job"].Timeout; got != 7*time.Second {
		t.Errorf("the timeout is %s, want the sidecar's 7s", got)
	}
	f.configure("[handlers.job]\ntimeout = '9s'")
	if errs := f.Reconfigure(t.Context()); len(errs) > 0 || f.Handlers()["job"].Timeout != 9*time.Second {
		t.Errorf("Reconfigure() = %v with the timeout %s, want 9s", errs, f.Handlers()["job"].Timeout)
	}
	f.await("job", plugindir.Loaded)

	run, _ := f.Acquire("job")
	endDeploy := f.Expect("job", true) // it must not keep the ended version serving
	f.Assign("job", &plugindir.Assignment{})
	f.await("job", plugindir.Removed)
	endDeploy("", nil)
	f.nothing()
	if _, state := f.Acquire("job"); state != plugindir.Absent || f.Arrived("job") || !f.InUse("job") {
		t.Errorf("the ended job is %s, Arrived() = %v and InUse() = %v; want absent, false and true", state, f.Arrived("job"), f.InUse("job"))
	}
	run.Release()
	if f.InUse("job") {
		t.Error("InUse() = true after the last run")
	}
	f.Assign("job", nil)
	f.await("job", plugindir.Loaded)
	f.serves("job", "version C")
}

func TestAssignedSidecarIsNotTrusted(t *testing.T) {
	t.Parallel()
	f := setUp(t)
	trusting := *f.config.Load()
	trusting.TrustSidecars = true
	f.config.Store(&trusting)
	f.open(f.options())
	a := assignment(version(t, 'A'), "kv = {}")
	f.Assign("job", a)
	if c := f.await("job", plugindir.Refused); !strings.Contains(c.Err.Error(), "grants access") {
		t.Errorf("the assignment was refused with %v, want its grant", c.Err)
	}
	f.Assign("job", &plugindir.Assignment{Read: a.Read, Trusted: true})
	f.await("job", plugindir.Loaded)
}

func TestFallbackServesUntilTheAssignmentCanBeRead(t *testing.T) {
	t.Parallel()
	f := start(t, nil)
	var readable atomic.Bool
	loads, module := make(chan error, 100), version(t, 'B')
	f.Assign("job", &plugindir.Assignment{Fallback: assignment(version(t, 'A'), ""), OnLoad: func(err error) { loads <- err },
		Read: func(context.Context) (_, _ []byte, _ error) {
			if !readable.Load() {
				return nil, nil, errors.New("away")
			}
			return module, nil, nil
		}})
	if err := <-loads; !errors.Is(err, plugindir.ErrUnread) || plugindir.Cause(err).Error() != "away" {
		t.Errorf("OnLoad got %v, want ErrUnread with its cause", err)
	}
	f.serves("job", "version A")
	readable.Store(true)
	for <-loads != nil {
	}
	f.serves("job", "version B")
}

func TestUploadBringsItsSidecar(t *testing.T) {
	t.Parallel()
	f := setUp(t)
	o, notes := f.options(), make(chan any, 10)
	o.OnServe = func(_, _ string, _, _ []byte, note any) { notes <- note }
	f.open(o)
	install := func(module []byte, sidecar string) error {
		ended, err := f.InstallUpload("job", plugindir.Upload{Module: bytes.NewReader(module), Sidecar: []byte(sidecar), Note: sidecar})
		if err != nil {
			t.Fatal(err)
		}
		return <-ended
	}
	const good = "timeout = '7s'"
	if err := install(version(t, 'A'), good); err != nil || <-notes != good {
		t.Fatalf("the upload ended with %v, want nil, and its note in OnServe", err)
	}
	if err := install([]byte("no module"), "timeout = '9s'"); err == nil {
		t.Error("a damaged upload ended without an error")
	}
	if text, err := os.ReadFile(f.path("job.toml")); string(text) != good {
		t.Errorf("the sidecar has %q, %v, want %q", text, err, good)
	}
	if err := install(version(t, 'B'), ""); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(f.path("job.toml")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("looking for the sidecar after an empty one gave %v, want that it is gone", err)
	}
}
