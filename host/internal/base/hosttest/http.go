package hosttest

import (
	"encoding/binary"
	"testing"
)

// HTTP returns a small native module that sends the HTTP request in its payload. Asking makes the payload.
func HTTP(t testing.TB) []byte { return committed(t, "http.wasm") }

// Asking returns a payload for HTTP. The module calls http_send that many times with this head and
// body, and reads the header from the last response.
func Asking(times byte, head, header, body string) string {
	out := binary.LittleEndian.AppendUint16([]byte{times}, uint16(len(head)))
	out = binary.LittleEndian.AppendUint16(out, uint16(len(header)))
	return string(out) + head + header + body
}

// Answer is the result of HTTP.
type Answer struct {
	Status       int32 // or an error code
	HeaderSize   int32 // bytes of the header's value, or an error code
	Size         int32 // bytes of the body, or an error code
	Header, Body string
}

// Answered decodes a result of HTTP. ok is false if output is something else.
func Answered(output []byte) (a Answer, ok bool) {
	if len(output) < 12 {
		return a, false
	}
	number := func(at int) int32 { return int32(binary.LittleEndian.Uint32(output[at:])) }
	a.Status, a.HeaderSize, a.Size = number(0), number(4), number(8)
	n := min(max(int(a.HeaderSize), 0), len(output)-12)
	a.Header, a.Body = string(output[12:12+n]), string(output[12+n:])
	return a, true
}
