// Package budget counts the memory that is reserved for instances, against the limit of the whole process.
package budget

import (
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

const (
	// MeasureEvery is how long a measurement of the process's memory is valid.
	MeasureEvery = 20 * time.Millisecond
	// collectEvery is how often a shortage may force a garbage collection.
	collectEvery = time.Second
	// mappingsEach is how many of the process's mappings are counted for an instance. It takes up to four. If they were
	// all used up, the Go runtime would crash.
	mappingsEach = 6
	// mappingsUsed is how many further mappings count as one more instance.
	mappingsUsed = 4
)

// Budget keeps the process below its memory limit. It adds up the memory that is reserved for instances and the
// rest of the process. Measuring alone would notice a shortage too late, because a guest uses its memory
// only when it writes to it.
type Budget struct {
	// Max is the memory for one run, which may exceed the limit if it is the only one.
	Max uint64

	limit  uint64
	system system
	atWork chan struct{} // holds a value for each run; nil unless threads are short
	logger *slog.Logger

	mu        sync.Mutex
	instances uint64    // reserved for instances
	holders   uint64    // how many have a reservation
	mappings  int       // that instances take beyond their usual ones
	promised  uint64    // address space for instances that are being made
	images    uint64    // the memory images of all modules, which the system does not count as the process's own
	lent      uint64    // the part of the limit that a compiler process needs
	rest      uint64    // used but not reserved at the last measurement
	measured  time.Time // the zero time: never
	warned    time.Time

	resident atomic.Uint64 // really used at the last measurement; 0 if the system does not say

	collecting sync.Mutex // guards collected
	collected  time.Time
}

// New makes a budget with the limit that sysmem.Limit makes of the given one, which may be 0.
func New(limit uint64, logger *slog.Logger) *Budget { return newOn(thisSystem(), limit, logger) }

func newOn(s system, limit uint64, logger *slog.Logger) *Budget {
	b := &Budget{limit: sysmem.Limit(limit), system: s, logger: logger}
	b.Max = min(max(b.limit, sysmem.Limit(0)), s.maxSpan())
	if s.threads.Tight {
		b.atWork = make(chan struct{}, max(1, s.threads.Runs))
	}
	return b
}

// Take reserves size bytes for an instance that already holds some. It reports whether they fit below the limit. If no
// other instance holds memory, Take always succeeds, because waiting would free none.
func (b *Budget) Take(size, holds uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.take(size, holds)
}

// take is Take for a caller that holds mu.
func (b *Budget) take(size, holds uint64) bool {
	b.measure(time.Now())
	if b.instances > holds && b.rest+b.instances+size+b.lent > b.limit || holds == 0 && b.crowded() {
		return false
	}
	b.change(holds, holds+size)
	return true
}

// AddMappings counts mappings that an instance takes beyond the usual ones. A negative n gives them back.
func (b *Budget) AddMappings(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mappings += n
}

// change replaces a reservation; 0 is none. The caller holds mu.
func (b *Budget) change(from, to uint64) {
	b.instances += to - from
	b.holders += min(1, to) - min(1, from)
}

// GiveBack ends a reservation.
func (b *Budget) GiveBack(size uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.change(size, 0)
}

// Change replaces a reservation by one of another size, even if that exceeds the limit.
func (b *Budget) Change(from, to uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.change(from, to)
}

// Lend lowers the limit while another process, such as a compiler, needs memory, until the returned function is called. left is the
// machine's free memory after that process has taken its part. Instances may take three quarters of it, as with the default limit.
func (b *Budget) Lend(left uint64) (end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.measured = time.Time{}
	b.measure(time.Now())
	lent := b.limit - min(b.limit, b.rest+b.instances+left/4*3)
	b.lent += lent
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.lent -= lent
	}
}

// Reserved returns the memory that is reserved for instances.
func (b *Budget) Reserved() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.instances
}

// measure repeats a measurement that is no longer valid. The caller holds mu.
func (b *Budget) measure(now time.Time) {
	if now.Sub(b.measured) > MeasureEvery {
		b.measured = now
		own := sysmem.Resident()
		b.resident.Store(own + b.images)
		b.rest = max(sysmem.Runtime(), own-min(own, b.instances)) + b.images
	}
}

// AddImage counts an image, once for all instances that share it. It warns if the images leave no room for runs.
func (b *Budget) AddImage(size uint64, job string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.images += size
	b.measured = time.Time{}
	if b.images+sysmem.Runtime() > b.limit {
		b.logger.Warn("the host and the memory images of its modules need more than its memory limit, so only one message runs "+
			"at a time; raise memory", logkey.Job, job, "images", bytesize.Text(b.images), "limit", bytesize.Text(b.limit))
	}
}

// GrowImage counts more bytes of an image that was added before.
func (b *Budget) GrowImage(size uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.images += size
	b.measured = time.Time{}
}

// RemoveImage undoes AddImage and GrowImage.
func (b *Budget) RemoveImage(size uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.images -= size
	b.measured = time.Time{}
}

// Exceeded reports whether the process really uses more than the limit. All runs ask often, and each would occupy a thread
// while it waits. So if the budget is busy, the answer is that of the last measurement.
func (b *Budget) Exceeded(now time.Time) bool {
	if b.mu.TryLock() {
		b.measure(now)
		b.mu.Unlock()
	}
	return b.resident.Load() > b.limit
}

// Share returns the part of the limit that is used or reserved. It is 1 if the address space is nearly used up, because an image takes
// much more of that than of memory.
func (b *Budget) Share() float64 {
	if b.system.addresses.Name != "" && b.system.addressesLeft() < 3*sysmem.HeapReserve {
		return 1
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.measure(time.Now())
	return float64(b.rest+b.instances) / float64(b.limit)
}

// Collect gives garbage back to the system, unless it did so a moment ago.
func (b *Budget) Collect() {
	b.collecting.Lock()
	defer b.collecting.Unlock()
	if time.Since(b.collected) < collectEvery {
		return
	}
	debug.FreeOSMemory()
	b.collected = time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.measured = time.Time{}
}

// Warn logs that messages wait for an instance whose memory may grow to span bytes, at most once a minute.
func (b *Budget) Warn(span uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !b.warningIsDue():
	case b.crowded():
		b.logger.Warn(noMore+"vm.max_map_count", "instances", b.holders)
	case b.lacksAddresses(span):
		b.logger.Warn(noMore+b.system.addressText(), "instances", b.holders)
	default:
		b.logger.Warn("the host is near its memory limit, messages wait until others have ended", "limit", bytesize.Text(b.limit))
	}
}

const noMore = "the system allows no more instances, messages wait until others have ended; raise "

// warningIsDue reports true once a minute. The caller holds mu.
func (b *Budget) warningIsDue() bool {
	due := time.Since(b.warned) > time.Minute
	if due {
		b.warned = time.Now()
	}
	return due
}

// Text is the error text of a run for which there was no more memory.
func (b *Budget) Text() string {
	return "the host has reached its memory limit of " + bytesize.Text(b.limit)
}
