package draws

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
)

// This file knows the draws of Rust that only seed hash tables.

// HashKeysSize is the size of the keys of Rust's hash tables: two numbers of 64 bits.
const HashKeysSize = 16

// FindHashKeys returns the addresses from which Rust's library takes the keys for its next hash table. It returns nil unless the
// draw has become those keys.
//
// The library draws once, gives each table a copy, and then adds 1 to the first number. So the copies with the highest count belong
// to no table, and new random bytes may replace them. Some crates make their random numbers from new keys, which needs that.
func FindHashKeys(memory []byte, d Draw) (addresses []uint32) {
	if len(d.Bytes) != HashKeysSize || d.Site != nil || !bytes.Contains(memory, []byte("library/std/src")) {
		return nil
	}
	const half, mostTables, mostCopies = HashKeysSize / 2, 1 << 32, 32
	first := binary.LittleEndian.Uint64(d.Bytes)
	highest := uint64(1)
	for at := 0; at+half < len(memory); at++ {
		next := bytes.Index(memory[at+half:], d.Bytes[half:])
		if next < 0 {
			break
		}
		at += next
		count := binary.LittleEndian.Uint64(memory[at:]) - first
		if count < highest || count >= mostTables {
			continue
		}
		if count > highest {
			highest, addresses = count, nil
		}
		if addresses = append(addresses, uint32(at)); len(addresses) > mostCopies { // each message pays for them
			return nil
		}
	}
	return addresses
}

// SeedsAHash reports whether a draw is the one with which the crate ahash seeds all its tables. The compiler usually inlines ahash's
// functions. Then only the OnceBox that keeps the seed is left of them, and the name of ahash's file among the module's data.
func SeedsAHash(memory []byte, d Draw) bool {
	const size = 64
	drawer := slices.IndexFunc(d.Site, func(f Frame) bool { return f.Package != "getrandom" })
	if len(d.Bytes) != size || drawer < 0 {
		return false
	}
	function := d.Site[drawer].Place
	isInlined := strings.Contains(function, "once_cell::race::") && bytes.Contains(memory, []byte("ahash-")) &&
		bytes.Contains(memory, []byte("random_state.rs"))
	return isInlined || strings.Contains(function, "ahash::random_state::")
}
