package python

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBuildsWaitForOneCompilation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cache(t.TempDir())
		var compiled atomic.Int32
		get := func() {
			got, err := c.get(t.Context(), []byte("source"), func() ([]byte, error) {
				compiled.Add(1)
				time.Sleep(time.Second) // the others arrive meanwhile
				return []byte("bytecode"), nil
			})
			if string(got) != "bytecode" || err != nil {
				t.Errorf("get() = %q, %v; want the bytecode", got, err)
			}
		}
		var builds sync.WaitGroup
		for range 4 {
			builds.Go(get)
		}
		builds.Wait()
		if n := compiled.Swap(0); n != 1 {
			t.Errorf("four builds have compiled %d times, want once", n)
		}

		entries, err := filepath.Glob(filepath.Join(string(c), "*"))
		if err != nil || len(entries) != 1 {
			t.Fatalf("the cache has %q, %v; want one entry", entries, err)
		}
		for _, damaged := range []string{"", "byte", "bytecodf\x00\x00\x00\x00"} {
			if err := os.WriteFile(entries[0], []byte(damaged), 0o600); err != nil {
				t.Fatal(err)
			}
			get()
			get()
			if n := compiled.Swap(0); n != 1 {
				t.Errorf("compiled %d times after the damage %q, want once", n, damaged)
			}
		}
	})
}
