package fields

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// Packing is a kind of compression.
type Packing struct {
	reader func(io.Reader) (io.ReadCloser, error)
	writer func(io.Writer) (io.WriteCloser, error)
}

var (
	gzipped = &Packing{
		func(r io.Reader) (io.ReadCloser, error) { return gzip.NewReader(r) },
		func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil }}
	zlibbed = &Packing{zlib.NewReader,
		func(w io.Writer) (io.WriteCloser, error) { return zlib.NewWriter(w), nil }}
	deflated = &Packing{
		func(r io.Reader) (io.ReadCloser, error) { return flate.NewReader(r), nil },
		func(w io.Writer) (io.WriteCloser, error) { return flate.NewWriter(w, flate.DefaultCompression) }}
	zstandard = &Packing{
		func(r io.Reader) (io.ReadCloser, error) {
			d, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxUnpacked))
			if err != nil {
				return nil, err
			}
			return d.IOReadCloser(), nil
		},
		func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w, zstd.WithEncoderConcurrency(1)) }}
)

// Unpack returns the content of compressed bytes, and their Packing. coding is their Content-Encoding, or "". For other bytes it
// returns the bytes and nil. ok is false if they are compressed, but too large, damaged, or in an unknown way.
func Unpack(data []byte, coding string) (plain []byte, p *Packing, ok bool) {
	coding = strings.ToLower(coding)
	stated := len(data) > 0 && (coding == "br" || coding == "deflate") // these have no header by which to know them
	switch {
	case bytes.HasPrefix(data, []byte("\x1f\x8b\x08")):
		p = gzipped
	case bytes.HasPrefix(data, []byte("\x28\xb5\x2f\xfd")):
		p = zstandard
	case len(data) > 1 && data[0]&0x8f == 8 && (int(data[0])<<8|int(data[1]))%31 == 0:
		p = zlibbed
	case stated && coding == "deflate":
		p = deflated
	default:
		return data, nil, !stated
	}
	r, err := p.reader(bytes.NewReader(data))
	if err == nil {
		plain, err = io.ReadAll(io.LimitReader(r, maxUnpacked+1))
		err = errors.Join(err, r.Close())
	}
	if err != nil || len(plain) > maxUnpacked {
		byChance := err != nil && p == zlibbed && !stated // ordinary texts can begin with zlib's header
		return data, nil, byChance
	}
	return plain, p, true
}

// Pack is the opposite of Unpack. A nil Packing returns the bytes as they are.
func (p *Packing) Pack(plain []byte) []byte {
	if p == nil {
		return plain
	}
	var out bytes.Buffer
	w, err := p.writer(&out)
	if err == nil {
		_, err = w.Write(plain)
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		panic(err) // the options are fixed, and a buffer takes all bytes
	}
	return out.Bytes()
}
