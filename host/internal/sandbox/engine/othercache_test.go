package engine_test

import (
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Code comes from another cache only if it is whole, and if no other user could write there.
func TestOtherCache(t *testing.T) {
	if engine.Slow() != "" || runtime.GOOS == "windows" {
		t.Skip("it needs machine code, and the modes of Unix")
	}
	for name, spoil := range map[string]func(dir, entry string) error{
		"good":        nil,
		"cut off":     func(_, entry string) error { return os.Truncate(entry, 60) },
		"open":        func(dir, _ string) error { return os.Chmod(dir, 0o777) },
		"open parent": func(dir, _ string) error { return os.Chmod(dir+"/..", 0o777) },
	} {
		t.Run(name, func(t *testing.T) {
			other := t.TempDir() + "/cache"
			first := newEngine(t, engine.Options{CacheDir: other, Compiler: compiler})
			healthy(t, first)
			if spoil != nil {
				if err := spoil(other, engine.CacheEntries(first)[0]); err != nil {
					t.Fatal(err)
				}
			}
			compiled := false
			healthy(t, newEngine(t, engine.Options{CacheDir: t.TempDir(), OtherCacheDir: other, Compiler: func() *exec.Cmd {
				compiled = true
				return compiler()
			}}))
			if compiled != (spoil != nil) {
				t.Errorf("compiled again: %t, want the opposite", compiled)
			}
		})
	}
}
