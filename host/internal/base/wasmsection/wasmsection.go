// Package wasmsection writes the custom sections of WebAssembly modules.
package wasmsection

import "encoding/binary"

// customID is the section id that the binary format gives to all custom sections.
const customID = 0

// Append adds a custom section at the end of a module. Like the built-in append, it may write to the spare capacity of
// wasm.
func Append(wasm []byte, name string, data []byte) []byte {
	header := append(binary.AppendUvarint(nil, uint64(len(name))), name...)
	wasm = binary.AppendUvarint(append(wasm, customID), uint64(len(header)+len(data)))
	return append(append(wasm, header...), data...)
}
