// Package hosttest is for tests of a whole host. It has small handlers that do what their payload
// says, such as the puppet, and waits for conditions.
package hosttest

import (
	_ "embed"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/programtest"
)

//go:embed puppet/puppet.wasm
var puppet string

// Puppet returns the module of puppet/puppet.c.
func Puppet(testing.TB) []byte { return []byte(puppet) }

// Shop returns the module of the handler in shop. If discountOver is not "", it is another version, in which orders
// over that total cost less.
func Shop(t testing.TB, discountOver string) []byte {
	t.Helper()
	shop := filepath.Join(Root(), "host", "internal", "base", "hosttest", "shop")
	wasm, err := programtest.Guest(shop, programtest.Library, "-ldflags=-X main.discountOver="+discountOver)
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

// ShareCache creates a data directory whose compile cache all tests share, because it takes long to
// compile a Go guest.
func ShareCache(t testing.TB, data string) {
	t.Helper()
	root := os.Getenv("GUESTHAND_CACHE") // set by loopbacktest.Confine
	if root == "" {
		root = t.TempDir()
	}
	shared := filepath.Join(root, "compiled")
	if err := os.MkdirAll(shared, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(shared, filepath.Join(data, "cache")); err != nil {
		t.Fatal(err)
	}
}

// Root returns the repository's directory.
func Root() string {
	_, file, _, _ := runtime.Caller(0)
	return filepath.Join(filepath.Dir(file), "..", "..", "..", "..")
}

// Eventually waits until ok returns true. After the time within the test fails, so that it never
// hangs. Choose a long time: no test may depend on the machine's speed.
//
// The longer it has waited, and the longer ok takes, the less often it asks. So it leaves the processors to what it
// waits for. It may miss a state that passes by itself.
func Eventually(t testing.TB, within time.Duration, what string, ok func() bool) {
	t.Helper()
	began := time.Now()
	for asked := began; !ok(); asked = time.Now() {
		if asked.Sub(began) > within {
			t.Fatalf("not within %s: %s", within, what)
		}
		forWaiting := min(time.Since(began)/20, 100*time.Millisecond)
		forAsking := min(3*time.Since(asked), 500*time.Millisecond)
		time.Sleep(max(5*time.Millisecond, forWaiting, forAsking))
	}
}

// Install puts a module into a plug-in directory in one step. The file's time is a minute ago, so
// that the host loads it at once.
func Install(t testing.TB, dir, job string, wasm []byte) {
	t.Helper()
	tmp := filepath.Join(dir, "."+job+".tmp")
	if err := os.WriteFile(tmp, wasm, 0o600); err != nil {
		t.Fatal(err)
	}
	old := time.Now().Add(-time.Minute)
	if err := os.Chtimes(tmp, old, old); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(tmp, filepath.Join(dir, job+".wasm")); err != nil {
		t.Fatal(err)
	}
}

// Noop returns a native module that reads its payload and succeeds.
func Noop(t testing.TB) []byte { return committed(t, "noop.wasm") }

// committed returns a module from the engine's test data.
func committed(t testing.TB, name string) []byte {
	t.Helper()
	wasm, err := os.ReadFile(filepath.Join(Root(), "host", "internal", "sandbox", "engine", "testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}
