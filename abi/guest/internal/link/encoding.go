package link

import (
	"encoding/binary"
	"fmt"
	"math"
)

// reader decodes a part of a module. It keeps the first error, and from then on every read returns zero.
type reader struct {
	rest []byte
	err  error
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf(format, args...)
	}
	r.rest = nil
}

func (r *reader) more() bool { return len(r.rest) > 0 }

func (r *reader) take(n int) []byte {
	if n > len(r.rest) {
		r.fail("unexpected end")
		return nil
	}
	taken := r.rest[:n:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *reader) byte() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *reader) sized() []byte { return r.take(r.number()) }
func (r *reader) name() string  { return string(r.sized()) }

// number reads a size or an index.
func (r *reader) number() int {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 || v > math.MaxInt32 {
		r.fail("a number is cut off or too large")
		return 0
	}
	r.take(n)
	return int(v)
}

func (r *reader) signed() (v int64) {
	for shift := 0; shift < 64; shift += 7 {
		c := r.byte()
		v |= int64(c&0x7f) << shift
		if c < 0x80 {
			return v - int64(c&0x40)<<(shift+1)
		}
	}
	r.fail("a number is too long")
	return 0
}

// each reads the length of a vector, and yields once for each entry.
func (r *reader) each(yield func() bool) {
	for range r.number() {
		if r.err != nil || !yield() {
			return
		}
	}
}

// pick reads an index, and returns that entry of a list.
func pick[T any](r *reader, list []T) T { return entry(r, list, r.number()) }

func entry[T any](r *reader, list []T, i int) (v T) {
	if i < 0 || i >= len(list) {
		r.fail("index %d is not below %d", i, len(list))
		return v
	}
	return list[i]
}

func appendNumber(b []byte, v int) []byte { return binary.AppendUvarint(b, uint64(v)) }
func appendSized(b, data []byte) []byte   { return append(appendNumber(b, len(data)), data...) }

func appendSigned(b []byte, v int32) []byte {
	for ; v < -64 || v > 63; v >>= 7 {
		b = append(b, byte(v)|0x80)
	}
	return append(b, byte(v)&0x7f)
}

func appendConstant(b []byte, v int) []byte { return appendSigned(append(b, opConst), int32(v)) }

func vector[T any](list []T, add func([]byte, T) []byte) []byte {
	b := appendNumber(nil, len(list))
	for _, v := range list {
		b = add(b, v)
	}
	return b
}
