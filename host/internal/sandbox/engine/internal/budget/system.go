package budget

import (
	"fmt"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

// Besides memory, the system may limit a process's mappings, threads and address space. Each bounds the number of instances.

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
	if b.holders > 0 && b.lacksAddresses(span) {
		b.refusedBy = b.system.addressText()
		return false
	}
	if !b.take(size, 0) {
		return false
	}
	b.promised += span
	return true
}

// Made says that the system now counts the address space of an admitted instance, if there is one.
func (b *Budget) Made(span uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.promised -= span
}

// IsCrowded reports whether one of the system's limits has refused the latest instance.
func (b *Budget) IsCrowded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.refusedBy != ""
}

// lacksAddresses reports whether another instance would take address space that the heap may need. The caller holds mu.
func (b *Budget) lacksAddresses(span uint64) bool {
	return b.system.addresses.Name != "" && b.system.addressesLeft() < b.promised+span+forHeap(b.limit)
}

// forHeap is the address space by which the rest of the process may still grow under a memory limit.
func forHeap(limit uint64) uint64 {
	return max(limit-min(limit, sysmem.Runtime()), 2*sysmem.HeapReserve)
}

// crowdedBy names the limit that allows no further instance, or returns "". The caller holds mu.
func (b *Budget) crowdedBy() string {
	switch {
	case b.holders == 0:
	case b.holders+uint64(b.mappings/mappingsUsed) >= b.system.mappings/mappingsEach:
		return "the limit on mappings (vm.max_map_count)"
	case b.holders >= b.system.threads.Runs:
		return b.system.threadText()
	}
	return ""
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
		if fit := (room - min(room, forHeap(memory))) / max(1, span); fit < runs {
			runs, limit = fit, s.addressText()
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
