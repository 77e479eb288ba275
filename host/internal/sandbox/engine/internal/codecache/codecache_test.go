package codecache

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/base/disk"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// Code of old versions does not fill the disk of a host that runs for a long time.
func TestCodeCacheIsBounded(t *testing.T) {
	dropped := 0
	gauge := &probe.Probe{OnDropped: func(n int) { dropped += n }}
	c := Open(t.TempDir(), slog.New(slog.DiscardHandler), gauge)
	r := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfig().WithCompilationCache(c.Wazero()))
	defer func() {
		if err := errors.Join(r.Close(t.Context()), c.Close()); err != nil {
			t.Error(err)
		}
	}()
	compile := func(n byte) { // a module with one function, which returns n
		const head = rewrite.Header + "\x01\x05\x01\x60\x00\x01\x7f" + "\x03\x02\x01\x00" + "\x0a\x06\x01\x04\x00\x41"
		if _, err := c.Compile(r, append([]byte(head), n, 0x0b)); err != nil {
			t.Fatal(err)
		}
	}
	compile(1)
	entries := c.Entries()
	if len(entries) == 0 {
		t.Skip("no compiler on this platform")
	}
	old := filepath.Join(filepath.Dir(entries[0].Path), "old")
	if err := os.WriteFile(old, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// A sparse file takes no space on the disk.
	if err := errors.Join(os.Truncate(old, 3<<30), os.Chtimes(old, time.Time{}, time.Unix(1, 0))); err != nil {
		t.Fatal(err)
	}
	compile(2)
	if _, err := os.Stat(old); err != nil {
		t.Errorf("the cache was pruned too early: %v", err)
	}
	c.pruned = time.Time{}
	compile(3)
	if _, err := os.Stat(old); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the cache is over its limit, but still has the oldest code: %v", err)
	}
	if n := len(c.Entries()); n != 3 {
		t.Errorf("%d entries, want 3, one for each module", n)
	}
	if used, bound := gauge.Get(); used == 0 || used >= bound || dropped != 1 {
		t.Errorf("the gauge has %d of %d bytes and %d dropped entries, want some bytes and one entry", used, bound, dropped)
	}
}

func TestMeteredModulesCountTowardsTheBound(t *testing.T) {
	dir := t.TempDir()
	c := Open(dir, slog.New(slog.DiscardHandler), nil)
	c.KeepMetered("old", []byte("module"))
	old := filepath.Join(dir, meteredDir, "old")
	if err := errors.Join(os.Truncate(old, 3<<30), c.Close(), Open(dir, c.logger, nil).Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(old); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the cache is over its limit, but still has the metered module: %v", err)
	}
}

func TestCoreOfAKnownFileIsNotHashedAgain(t *testing.T) {
	c := Open(t.TempDir(), slog.New(slog.DiscardHandler), nil)
	defer c.Close()
	core := make([]byte, largeCore)
	want := sha256.Sum256(core)
	first := c.CoreDigest([sha256.Size]byte{1}, core)
	core[0]++ // shows whether the core is hashed
	again, other := c.CoreDigest([sha256.Size]byte{1}, core), c.CoreDigest([sha256.Size]byte{2}, core)
	if first != want || again != want || other != sha256.Sum256(core) {
		t.Errorf("CoreDigest() = %.4x, then %.4x, and %.4x for another file; want %.4x twice, then another", first, again, other, want)
	}
}

func TestRoomOnAFullDiskCostsTheOldestFiles(t *testing.T) {
	c := &Cache{dir: t.TempDir(), logger: slog.New(slog.DiscardHandler)}
	order := []string{meteredDir + "/old", "wazero-1/code", patchDir + "/new", trialDir + "/last"}
	for i, name := range order {
		written := time.Now().Add(time.Duration(i%3-3) * time.Hour)
		if err := errors.Join(c.keep(name, nil), os.Chtimes(filepath.Join(c.dir, name), written, written)); err != nil {
			t.Fatal(err)
		}
	}
	for kept := len(order); kept >= 0; kept-- {
		c.makeRoom(errors.New("full"), func(string) (disk.Space, error) {
			if len(c.files("*/*")) > kept {
				return disk.Space{Total: 1 << 30}, nil
			}
			return disk.Space{Free: 1 << 30, Total: 1 << 30, Files: 1000}, nil
		})
		for i, name := range order {
			if _, err := os.Stat(filepath.Join(c.dir, name)); (err == nil) != (i >= len(order)-kept) {
				t.Errorf("with room for %d files, looking for %s gives %v", kept, name, err)
			}
		}
	}
}
