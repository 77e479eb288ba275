package serve

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

// heapGrowth is how many bytes the heap grows by before garbage is collected, or less on a small host. A busy host keeps a few
// megabytes and allocates a hundred each second. With Go's default, which collects whenever the heap has
// doubled, it spent a tenth of its time on collections.
const heapGrowth = 64 << 20

// garbagePart is the divisor of a host's memory that bounds heapGrowth.
const garbagePart = 8

// SpareCollector lets the heap grow by heapGrowth or by half of the live memory, whichever is more, until stop is
// called. With a thousand instances the live memory is large, and grows slowly. Near the limit that the setting memory gives, it grows less.
// It changes nothing if the operator set GOGC or GOMEMLIMIT in the environment.
func SpareCollector(memory uint64) (stop func()) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	limit := sysmem.Limit(memory)
	p := &pacer{percent: 100, limit: limit, growth: min(heapGrowth, limit/garbagePart)}
	afterEachCollection(p)
	return p.stop
}

type pacer struct {
	limit  uint64 // of the whole process
	growth uint64

	mu      sync.Mutex
	percent int
	stopped bool
}

// stop removes the memory limit, which would no longer follow the heap.
func (p *pacer) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
	debug.SetMemoryLimit(math.MaxInt64)
}

// afterEachCollection lets the runtime call adjust after the next garbage collection.
func afterEachCollection(p *pacer) {
	// The marker needs a pointer field: the runtime puts several small objects without pointers into one
	// block, which may stay alive.
	marker := new(struct{ _ *byte })
	runtime.AddCleanup(marker, (*pacer).adjust, p)
}

func (p *pacer) adjust() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return
	}
	defer afterEachCollection(p)
	live, fixed := heapSizes()
	percent := collectAt(live, p.growth)
	own, mapped := sysmem.ResidentParts()
	outside := own - min(own, sysmem.Runtime()) + mapped
	debug.SetMemoryLimit(min(backstop(live, fixed, p.growth), p.ceiling(live, fixed, outside)))
	// Setting the percentage stops the world for a moment, so ignore small differences.
	if d := percent - p.percent; d*10 > p.percent || -d*10 > p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
}

// collectAt returns the growth of the heap, in percent of the live memory, at which the next collection is due.
func collectAt(live, growth uint64) int {
	return max(50, int(growth*100/max(live, 1<<20)))
}

// backstop returns the runtime's memory limit until the next call of adjust. A small heap has a high GOGC, and in
// a busy process adjust comes late. Without the limit, a heap that suddenly holds 60 MiB could grow to a gigabyte.
func backstop(live, fixed, growth uint64) int64 {
	if live >= growth {
		return math.MaxInt64
	}
	return int64(fixed + live + 2*growth)
}

// ceiling returns the runtime's memory limit that leaves room for what the process has outside the runtime, such as instances. It
// allows some growth in any case, or the process would only collect garbage.
func (p *pacer) ceiling(live, fixed, outside uint64) int64 {
	minimum := fixed + live + max(p.growth/2, live/8)
	return int64(min(max(minimum, p.limit-min(p.limit, outside)), math.MaxInt64))
}

// heapSizes returns the bytes of live objects, and the bytes of the rest of the runtime, such as stacks.
func heapSizes() (live, fixed uint64) {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	fixed = s[1].Value.Uint64()
	for _, heap := range s[2:] {
		fixed -= heap.Value.Uint64()
	}
	return s[0].Value.Uint64(), fixed
}
