// Package wasmsection writes the custom sections of WebAssembly modules, and finds their data.
package wasmsection

import "encoding/binary"

// The binary format's ids of sections, and the size of what precedes the first one.
const (
	customID = 0
	dataID   = 11
	header   = 8
)

// BeforeData returns the bytes of a module before its data section, or nil if it has none.
func BeforeData(wasm []byte) []byte {
	for at := header; at < len(wasm); {
		if wasm[at] == dataID {
			return wasm[:at]
		}
		size, n := binary.Uvarint(wasm[at+1:])
		if n <= 0 || size > uint64(len(wasm)) {
			break
		}
		at += 1 + n + int(size)
	}
	return nil
}

// Append adds a custom section at the end of a module. Like the built-in append, it may write to the spare capacity of
// wasm.
func Append(wasm []byte, name string, data []byte) []byte {
	header := append(binary.AppendUvarint(nil, uint64(len(name))), name...)
	wasm = binary.AppendUvarint(append(wasm, customID), uint64(len(header)+len(data)))
	return append(append(wasm, header...), data...)
}
