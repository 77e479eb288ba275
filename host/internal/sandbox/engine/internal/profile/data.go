package profile

import (
	"bytes"
	"encoding/binary"
	"strings"
)

// data is a part of a guest's memory. The guest may have written anything, so what lies outside reads as zeros.
type data []byte

// maxText is the length at which a text is cut, in bytes.
const maxText = 64 << 10

func (d data) from(at uint64) data { return d[min(at, uint64(len(d))):] }

func (d data) u64(at uint64) uint64 {
	var word [8]byte
	copy(word[:], d.from(at))
	return binary.LittleEndian.Uint64(word[:])
}

func (d data) u32(at uint64) uint64 { return uint64(uint32(d.u64(at))) }

// text returns a text that ends with a zero byte.
func (d data) text(at uint64) string {
	rest := d.from(at)
	text, _, _ := bytes.Cut(rest[:min(len(rest), maxText)], []byte{0})
	return strings.ToValidUTF8(string(text), "\ufffd")
}
