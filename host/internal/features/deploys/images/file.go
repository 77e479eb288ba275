package images

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"
)

// A file has a header, and then its content in parts, so that a large image needs no second copy in memory. The header has the
// time of writing and random bytes. Each part is encrypted with AES-256-GCM, and authenticated together with its position.
//
// Each file has its own key, which HKDF derives from the store's key, the header and the file's purpose. So a part can only be
// decrypted at its place in its file, and only for the job, the program and the start that it was written for. The file holds
// nothing of that purpose, which depends on secrets.
const (
	timeSize   = 8
	headerSize = timeSize + 32
	partSize   = 128 << 10
	overhead   = 12 + 16 // of a part: the nonce and the tag
)

func fileSize(content int64) int64 {
	return headerSize + content + (content+partSize-1)/partSize*overhead
}

func (s *Store) purpose(job string, about []byte) string {
	return fmt.Sprintf("guesthand image 1 %q %q %x", s.o.Program, job, about)
}

// parts is the state of reading or writing a file.
type parts struct {
	aead   cipher.AEAD
	next   uint64
	plain  []byte
	sealed []byte
}

func newParts(key, header []byte, purpose string) (parts, error) {
	own, err := hkdf.Key(sha256.New, key, header, purpose, 32)
	if err != nil {
		return parts{}, err
	}
	block, err := aes.NewCipher(own)
	if err != nil {
		return parts{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return parts{aead: aead, plain: make([]byte, 0, partSize), sealed: make([]byte, partSize+overhead)}, err
}

// position returns the additional data of the next part.
func (p *parts) position() []byte {
	p.next++
	return binary.BigEndian.AppendUint64(nil, p.next)
}

type writer struct {
	parts
	file io.Writer
}

func newWriter(file io.Writer, key []byte, purpose string, made time.Time) (*writer, error) {
	header := make([]byte, headerSize)
	binary.BigEndian.PutUint64(header, uint64(made.UnixMilli()))
	rand.Read(header[timeSize:]) //nolint:errcheck // never fails
	p, err := newParts(key, header, purpose)
	if err == nil {
		_, err = file.Write(header)
	}
	return &writer{p, file}, err
}

func (w *writer) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		n := min(len(b)-written, partSize-len(w.plain))
		w.plain = append(w.plain, b[written:][:n]...)
		written += n
		if len(w.plain) == partSize {
			err = w.flush()
		}
	}
	return written, err
}

// flush writes a part. Only the last one may be short.
func (w *writer) flush() error {
	if len(w.plain) == 0 {
		return nil
	}
	_, err := w.file.Write(w.aead.Seal(w.sealed[:0], nil, w.plain, w.position()))
	w.plain = w.plain[:0]
	return err
}

// reader never returns io.EOF. Its caller knows how much it needs, so the end of the file means that the file was cut.
type reader struct {
	parts
	file   io.Reader
	unread []byte
	err    error
}

var errUnusable = errors.New("it is damaged, or was made for another version, other settings or another key")

// newReader also returns the time in the header. If that was changed, no part can be read.
func newReader(file io.Reader, key []byte, purpose string) (r *reader, made time.Time, err error) {
	header := make([]byte, headerSize)
	if _, err := io.ReadFull(file, header); err != nil {
		return nil, made, fmt.Errorf("read its header: %w", err)
	}
	p, err := newParts(key, header, purpose)
	return &reader{parts: p, file: file}, time.UnixMilli(int64(binary.BigEndian.Uint64(header))), err
}

func (r *reader) Read(b []byte) (int, error) {
	if len(r.unread) == 0 && r.err == nil {
		r.unread, r.err = r.nextPart()
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, r.err
}

func (r *reader) nextPart() ([]byte, error) {
	n, err := io.ReadFull(r.file, r.sealed)
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return nil, err
	}
	plain, err := r.aead.Open(r.plain[:0], nil, r.sealed[:n], r.position())
	if err != nil {
		return nil, errUnusable
	}
	return plain, nil
}
