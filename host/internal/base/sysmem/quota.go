package sysmem

import (
	"math"
	"sync"
)

// Quota is the tightest of the system's limits on one resource of this process.
type Quota struct {
	// Name says where an operator sets the limit. It is "" if there is no limit.
	Name  string
	Limit uint64
	// Room is the part of Limit that is left for this process.
	Room uint64
}

var noQuota = Quota{Limit: math.MaxUint64, Room: math.MaxUint64}

// tighter returns q, or the given limit if that leaves less room.
func (q Quota) tighter(name string, limit, used uint64) Quota {
	if room := limit - min(limit, used); room < q.Room {
		return Quota{name, limit, room}
	}
	return q
}

// AddressSpace returns the limit on address space, with the room that was left at the first call. Go's runtime has reserved
// more than a gigabyte by then.
var AddressSpace = sync.OnceValue(addressSpace)

// AddressesLeft returns how many bytes of address space the process can still reserve.
func AddressesLeft() uint64 {
	if AddressSpace().Name == "" {
		return math.MaxUint64
	}
	return addressSpace().Room
}

// HeapReserve is the address space that nothing else may take. Go's heap grows in steps of 64 MiB, and the process ends if
// the system refuses one.
const HeapReserve = 128 << 20

// MayReserve reports whether size bytes of address space would leave HeapReserve.
func MayReserve(size uint64) bool { return AddressesLeft() >= size+HeapReserve }
