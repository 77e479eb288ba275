package plugindir_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

// Messages of several earlier versions wake together. Each version is loaded once, unless there are too many.
func TestEarlierVersionsStayLoaded(t *testing.T) {
	f := setUp(t)
	f.configure("[handlers.a]\ndurable = true\n")
	o := f.options()
	o.Kept = t.TempDir()
	f.open(o)
	var digests []string
	for _, letter := range []byte("ABCDEFGHI") {
		f.rename("a.wasm", version(t, letter))
		digests = append(digests, f.await("a", plugindir.Loaded).Digest)
	}
	current, _ := f.Acquire("a")
	defer current.Release()
	loadsFor := func(digests []string) int64 {
		before := f.loads.Load()
		for _, digest := range digests {
			p, err := f.Earlier(t.Context(), current, digest)
			if err != nil || p.Digest() != digest {
				t.Fatalf("%s: %v", digest, err)
			}
			p.Release()
		}
		return f.loads.Load() - before
	}
	if first, second := loadsFor(digests[:8]), loadsFor(digests[:8]); first != 8 || second != 0 {
		t.Errorf("%d loads, then %d", first, second)
	}
	if ninth, first := loadsFor(digests[8:]), loadsFor(digests[:1]); ninth != 1 || first != 1 {
		t.Errorf("%d loads for a ninth version, then %d for the first", ninth, first)
	}
}
