//go:build !linux

package sysmem

import "math"

// machineFree is the physical memory that the runtime does not have. macOS and Windows keep little memory free, and make room
// when a process needs it.
func machineFree() uint64 {
	all, ok := physical()
	if !ok {
		return math.MaxUint64
	}
	return all - min(all, Runtime())
}

func addressSpace() Quota { return noQuota }
func threadQuota() Quota  { return noQuota }
