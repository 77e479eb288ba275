package budget

import (
	"fmt"
	"math"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

// Besides memory, the system may limit a process's mappings, threads and address space. Each bounds the runs at a time.

// system has those limits. Tests change them.
type system struct {
	mappings      uint64
	threads       sysmem.Threads
	addresses     sysmem.Quota
	addressesLeft func() uint64
}

func thisSystem() system {
	return system{sysmem.Mappings(), sysmem.ThreadShares(), sysmem.AddressSpace(), sysmem.AddressesLeft}
}

// Admit is Take for a new instance, whose memory may grow to span bytes. The caller must call Made when it has made the instance,
// or has failed to.
func (b *Budget) Admit(size, span uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lacksAddresses(span) || !b.take(size, 0) {
		return false
	}
	b.promised += span
	return true
}

// AdmitStart promises address space to the start of a module, if there is enough or if waiting would free none. A start is short,
// so it may take what instances leave to the heap. After true, the caller must call Made.
func (b *Budget) AdmitStart(span uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lacks(span + 2*sysmem.HeapReserve) {
		return false
	}
	b.promised += span
	return true
}

// Made ends a promise of address space. The system now counts the instance, if there is one.
func (b *Budget) Made(span uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.promised -= span
}

// lacksAddresses reports whether another instance would take address space that the heap may need. The caller holds mu.
func (b *Budget) lacksAddresses(span uint64) bool { return b.lacks(span + forHeap(b.limit)) }

// lacks reports whether others have left less than size bytes of address space. The caller holds mu.
func (b *Budget) lacks(size uint64) bool {
	return b.system.addresses.Name != "" && b.holders+b.promised > 0 && b.system.addressesLeft() < b.promised+size
}

// maxSpan is the highest memory limit of a handler that leaves address space for its start. It is never below a handler's default.
func (s system) maxSpan() uint64 {
	if s.addresses.Name == "" {
		return math.MaxUint64
	}
	return max(s.addresses.Room/3, 64<<20)
}

// WhyMax says why a handler gets no more than Max.
func (b *Budget) WhyMax() string {
	if b.system.addresses.Name != "" && b.Max == b.system.maxSpan() {
		return b.system.addressText() + " leaves less memory than the handler may use"
	}
	return "the machine has less free memory than the handler may use"
}

// forHeap is the address space by which the rest of the process may still grow under a memory limit.
func forHeap(limit uint64) uint64 {
	return max(limit-min(limit, sysmem.Runtime()), 2*sysmem.HeapReserve)
}

// crowded reports whether the process may have no mappings for another instance. The caller holds mu.
func (b *Budget) crowded() bool {
	return b.holders > 0 && b.holders+uint64(b.mappings/mappingsUsed) >= b.system.mappings/mappingsEach
}

// LimitsRuns reports whether each run must call AwaitThread.
func (b *Budget) LimitsRuns() bool { return b.atWork != nil }

// AwaitThread waits until the system has a thread for another run, or until the run is stopped. The run must call leave at its end.
func (b *Budget) AwaitThread(stopped <-chan struct{}) (leave func()) {
	if len(b.atWork) == cap(b.atWork) {
		b.mu.Lock()
		if b.warningIsDue() {
			b.logger.Warn(noMore+b.system.threadText(), "instances", cap(b.atWork))
		}
		b.mu.Unlock()
	}
	select {
	case b.atWork <- struct{}{}:
		return func() { <-b.atWork }
	case <-stopped:
		return func() {}
	}
}

func (s system) threadText() string {
	return fmt.Sprintf("the limit of %d threads (%s)", s.threads.Limit, s.threads.Name)
}

func (s system) addressText() string {
	return fmt.Sprintf("the limit of %s on address space (%s)", bytesize.Text(s.addresses.Limit), s.addresses.Name)
}

// Tight describes the system's limit that lets a host run fewer messages at once than it has slots, or returns "". memory is
// the host's setting, and span the memory limit of a handler.
func Tight(memory, span uint64, slots int) string {
	return thisSystem().tight(sysmem.Limit(memory), span, slots)
}

func (s system) tight(memory, span uint64, slots int) string {
	runs, limit := s.threads.Runs, s.threadText()
	if s.addresses.Name != "" {
		room := s.addresses.Room
		span = max(1, min(span, s.maxSpan()))
		if fit := (room - min(room, forHeap(memory))) / span; fit < runs {
			runs, limit = fit, s.addressText()+", with "+bytesize.Text(span)+" for each run,"
		}
	}
	switch {
	case runs == 0:
		return limit + " seems too low for even one run, so the host runs one message at a time, and may crash; raise that limit"
	case runs < uint64(slots):
		return fmt.Sprintf("%s lets about %d messages run at once, and the queues have %d slots; raise that limit", limit, runs, slots)
	}
	return ""
}
