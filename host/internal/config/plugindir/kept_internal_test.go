package plugindir

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

// A module that could not be kept, for example on a full disk, is loaded again until that works.
func TestUnkeptIsTriedAgain(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "a.wasm")
	if err := os.WriteFile(file, []byte("module"), 0o600); err != nil {
		t.Fatal(err)
	}
	for kept, again := range map[string]bool{file: true, dir: false} { // no directory can be made below a file
		synctest.Test(t, func(t *testing.T) {
			s, p := stampOf(dir, "a"), &Plugin{version: &version{}}
			j := &job{name: "a", seen: s, loading: true, serving: p}
			d := directoryOf(j, Options{Kept: kept, Logger: slog.New(slog.DiscardHandler)})
			d.keep(p.version, config.Handler{Job: "a", Durable: &config.Durable{Keep: time.Hour}}, "digest", []byte("module"))
			d.finish(t.Context(), task{job: j, stamp: s}, p, "", nil)
			time.Sleep(refusedPause)
			if d.dueLocked(j) != again {
				t.Errorf("kept in %s: due %t", kept, !again)
			}
		})
	}
}
