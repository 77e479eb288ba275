// Package gunzip reads gzip (RFC 1952) as Node does. compress/gzip refuses a name or comment of over 511 bytes, and zeros
// after the data. The errors are those of compress/gzip.
package gunzip

import (
	"compress/flate"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"io"
)

// Magic is the first byte of gzip.
const Magic = 0x1f

// The flags of a header.
const (
	hasSum = 2 << iota
	hasExtra
	hasName
	hasComment
)

// Source has the compressed bytes. A bufio.Reader is one.
type Source interface {
	flate.Reader
	Peek(n int) ([]byte, error)
}

// Reader reads members that follow each other. A zero after one of them begins padding, which it leaves unread.
type Reader struct {
	source    Source
	plain     io.Reader // nil before the first member
	within    bool      // a member has begun, and not ended
	sum, size uint32    // of that member so far
	err       error
}

// NewReader returns a Reader that has not read anything yet.
func NewReader(source Source) *Reader { return &Reader{source: source} }

// Read implements io.Reader. An empty member gives no bytes and no error.
func (r *Reader) Read(p []byte) (n int, err error) {
	if r.err == nil && !r.within {
		r.err = r.begin()
	}
	if r.err != nil {
		return 0, r.err
	}
	n, r.err = r.plain.Read(p)
	r.sum = crc32.Update(r.sum, crc32.IEEETable, p[:n])
	r.size += uint32(n)
	if r.err == io.EOF {
		r.err = r.end()
	}
	return n, r.err
}

// begin returns io.EOF after the last member.
func (r *Reader) begin() error {
	first := r.plain == nil
	switch next, err := r.source.Peek(1); {
	case err != nil && first:
		return unexpected(err)
	case err != nil:
		return err
	case next[0] == 0 && !first:
		return io.EOF
	case next[0] != Magic:
		return gzip.ErrHeader
	}
	if err := skipHeader(r.source); err != nil {
		return unexpected(err)
	}
	r.within = true
	r.sum, r.size = 0, 0
	if first {
		r.plain = flate.NewReader(r.source)
		return nil
	}
	return r.plain.(flate.Resetter).Reset(r.source, nil)
}

func (r *Reader) end() error {
	r.within = false
	var trailer [8]byte
	if _, err := io.ReadFull(r.source, trailer[:]); err != nil {
		return unexpected(err)
	}
	if binary.LittleEndian.Uint32(trailer[:]) != r.sum || binary.LittleEndian.Uint32(trailer[4:]) != r.size {
		return gzip.ErrChecksum
	}
	return nil
}

func skipHeader(source io.Reader) error {
	sum := crc32.NewIEEE()
	source = io.TeeReader(source, sum)
	var fixed [10]byte
	if _, err := io.ReadFull(source, fixed[:]); err != nil {
		return err
	}
	if string(fixed[:3]) != "\x1f\x8b\x08" {
		return gzip.ErrHeader
	}
	flags := fixed[3]
	if flags&hasExtra != 0 {
		var size uint16
		if err := binary.Read(source, binary.LittleEndian, &size); err != nil {
			return err
		}
		if _, err := io.CopyN(io.Discard, source, int64(size)); err != nil {
			return err
		}
	}
	for _, text := range []byte{hasName, hasComment} {
		if flags&text == 0 {
			continue
		}
		if err := skipText(source); err != nil {
			return err
		}
	}
	if flags&hasSum == 0 {
		return nil
	}
	want := uint16(sum.Sum32())
	var stated uint16
	if err := binary.Read(source, binary.LittleEndian, &stated); err != nil || stated == want {
		return err
	}
	return gzip.ErrHeader
}

// skipText reads up to a zero.
func skipText(source io.Reader) error {
	var letter [1]byte
	for {
		if _, err := io.ReadFull(source, letter[:]); err != nil || letter[0] == 0 {
			return err
		}
	}
}

func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
