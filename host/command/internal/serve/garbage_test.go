package serve

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

var garbage []byte

func TestSmallHeapIsCollectedSeldom(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(77))
	percent := func() int {
		p := debug.SetGCPercent(100)
		debug.SetGCPercent(p)
		return p
	}
	t.Setenv("GOGC", "77")
	defer SpareCollector(1 << 30)()
	runtime.GC()
	runtime.GC()
	if p := percent(); p != 77 {
		t.Errorf("the operator's GOGC=77 became %d", p)
	}
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	defer SpareCollector(1 << 30)()
	runtime.GC()
	hosttest.Eventually(t, time.Minute, "another goal for the heap", func() bool { return percent() > 150 })
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	const allocate = 1 << 30
	for range allocate / 4096 {
		garbage = make([]byte, 4096)
	}
	runtime.ReadMemStats(&after)
	// With a heap of 64 MiB, allocating 1 GiB takes about 20 collections. With a heap that starts at 4 MiB, it
	// takes about 250.
	if n := after.NumGC - before.NumGC; n > 60 {
		t.Errorf("%d collections while 1 GiB was allocated", n)
	}
}

// The percentage of a small heap must not apply to a heap that has grown before the pacer noticed it.
func TestSuddenGrowthOfTheHeap(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	runtime.GC()
	p := &pacer{percent: 100, limit: 1 << 40, growth: heapGrowth}
	defer p.stop()
	p.adjust()
	p.mu.Lock() // the next adjust is late
	defer p.mu.Unlock()
	held := make([]byte, 2*heapGrowth)
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	if m.NextGC > m.HeapAlloc*9/4 {
		t.Errorf("a heap of %d MiB may grow to %d MiB", m.HeapAlloc>>20, m.NextGC>>20)
	}
	runtime.KeepAlive(held)
}

// A small host has less room for garbage.
func TestGarbageOfASmallHost(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	held := make([]byte, 32<<20)
	defer SpareCollector(64 << 20)()
	hosttest.Eventually(t, time.Minute, "a collection after half of the live memory", func() bool {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.NextGC < m.HeapAlloc*7/4
	})
	runtime.KeepAlive(held)
}

func TestCeiling(t *testing.T) {
	p := &pacer{limit: 256 << 20, growth: 32 << 20}
	for _, tt := range []struct{ live, instances, want uint64 }{{20, 0, 256}, {20, 100, 156}, {20, 300, 46}, {400, 0, 460}} {
		if got := p.ceiling(tt.live<<20, 10<<20, tt.instances<<20); got != int64(tt.want<<20) {
			t.Errorf("with %d MiB live and %d in instances, ceiling() = %d MiB, want %d", tt.live, tt.instances, got>>20, tt.want)
		}
	}
}

func TestCollectAt(t *testing.T) {
	for _, tt := range []struct {
		live uint64
		want int
	}{
		{0, 6400}, {1 << 20, 6400}, {4 << 20, 1600}, {16 << 20, 400}, {64 << 20, 100}, {1 << 30, 50},
	} {
		if got := collectAt(tt.live, heapGrowth); got != tt.want {
			t.Errorf("collectAt(%d MiB) = %d, want %d", tt.live>>20, got, tt.want)
		}
	}
}
