package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
)

// heapGrowth is how many bytes the heap grows by before garbage is collected. A busy host keeps a few
// megabytes and allocates a hundred each second. With Go's default, which collects whenever the heap has
// doubled, it spent a tenth of its time on collections.
const heapGrowth = 64 << 20

// spareCollector lets the heap grow by heapGrowth or by half of the live memory, whichever is more, until stop is
// called. With a thousand instances the live memory is large, and grows slowly.
// It changes nothing if the operator set GOGC or GOMEMLIMIT in the environment.
func spareCollector() (stop func()) {
	p := &pacer{percent: 100}
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		afterEachCollection(p)
	}
	return func() { p.stopped.Store(true) }
}

type pacer struct {
	percent int
	stopped atomic.Bool
}

// afterEachCollection lets the runtime call adjust after the next garbage collection.
func afterEachCollection(p *pacer) {
	// The marker needs a pointer field: the runtime puts several small objects without pointers into one
	// block, which may stay alive.
	marker := new(struct{ _ *byte })
	runtime.AddCleanup(marker, (*pacer).adjust, p)
}

func (p *pacer) adjust() {
	if p.stopped.Load() {
		return
	}
	defer afterEachCollection(p)
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return
	}
	percent := collectAt(sample[0].Value.Uint64())
	// Setting the percentage stops the world for a moment, so ignore small differences.
	if d := percent - p.percent; d*10 > p.percent || -d*10 > p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
}

// collectAt returns the growth of the heap, in percent of the live memory, at which the next collection is due.
func collectAt(live uint64) int {
	return max(50, int(heapGrowth*100/max(live, 1<<20)))
}
