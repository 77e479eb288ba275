//go:build wasip1

package guesthand

import "runtime"

// settle precedes a warm image. If the samples left the heap just below its goal, every message would collect.
//
//go:wasmexport guesthand_settle
func settle() { runtime.GC() }
