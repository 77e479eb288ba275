package lambda

import (
	"crypto/md5"
	"encoding/hex"
	"unsafe"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// texts holds the strings of one event side by side. A fresh run pays for each page that it writes, and Go's allocator
// writes several for each size of string. Strings that do not fit are allocated as usual.
type texts struct{ free []byte }

// textRoom is the room for an instance's first event. Later ones get none: a string that is kept would keep all of it.
const textRoom = 4096

// take returns the first n free bytes as a string.
func (t *texts) take(n int) string {
	s := unsafe.String(unsafe.SliceData(t.free), n)
	t.free = t.free[n:]
	return s
}

// attribute returns prefix, followed by an attribute of the message.
func (t *texts) attribute(prefix, name string) string {
	if len(prefix) < len(t.free) {
		if n := copy(t.free, prefix) + readAttribute(name, t.free[len(prefix):]); n <= len(t.free) {
			return t.take(n)
		}
	}
	value, _ := guesthand.Attribute(name)
	return prefix + value
}

func (t *texts) payload(m *guesthand.Message) string {
	if n := readPayload(m, t.free); n < len(t.free) {
		return t.take(n)
	}
	return string(m.Payload())
}

// sum returns SQS's checksum of s.
func (t *texts) sum(s string) string {
	sum := md5.Sum(unsafe.Slice(unsafe.StringData(s), len(s)))
	if hex.EncodedLen(len(sum)) <= len(t.free) {
		return t.take(hex.Encode(t.free, sum[:]))
	}
	return hex.EncodeToString(sum[:])
}
