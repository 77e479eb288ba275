package plugindir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func directoryOf(j *job, o Options) *Directory {
	d := newDirectory(o)
	d.jobs[j.name] = j
	return d
}

// A loaded file that cannot be read when a new configuration arrives is tried again, even though it
// looks unchanged.
func TestUnreadableIsTriedAgain(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.wasm"), []byte("module"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := stampOf(dir, "a")
	j := &job{name: "a", seen: s, tried: s, loading: true}
	d := directoryOf(j, Options{})
	d.epoch = 1
	d.finish(t.Context(), task{job: j, stamp: s, epoch: 1}, nil, "", &unreadableError{errors.New("input/output error")})
	if !d.dueLocked(j) {
		t.Error("it is given up")
	}
}

// A module that could not be compiled for lack of memory or time is tried again after a while. Any
// other refused module is tried again only when it changes.
func TestRefusedForNowIsTriedAgain(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.wasm"), []byte("module"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, temporary := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := stampOf(dir, "a")
			j := &job{name: "a", seen: s, loading: true}
			d := directoryOf(j, Options{})
			d.finish(t.Context(), task{job: j, stamp: s}, nil, "", &engine.RefusedError{Reason: "no memory", Temporary: temporary})
			if d.dueLocked(j) {
				t.Error("it is tried again at once")
			}
			time.Sleep(refusedPause)
			if d.dueLocked(j) != temporary {
				t.Errorf("after %s: due %t, want %t", refusedPause, !temporary, temporary)
			}
		})
	}
}

func TestSlowStartsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &job{name: "a"}
		d := directoryOf(j, Options{})
		for epoch := range 2 { // new settings begin anew
			for _, seconds := range []time.Duration{5, 10, 20, 40, 80, 160, 320, 320} {
				d.finish(t.Context(), task{job: j, epoch: epoch}, nil, "", errSlowStart)
				if got := time.Until(j.retryAt); got != seconds*time.Second {
					t.Errorf("the next try is in %s, want %s", got, seconds*time.Second)
				}
			}
		}
	})
}
