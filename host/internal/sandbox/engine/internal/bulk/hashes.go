package bulk

import (
	"crypto"
	"crypto/hkdf"
	"crypto/hmac"
	_ "crypto/md5" // these imports register their hashes
	"crypto/pbkdf2"
	_ "crypto/sha1"
	_ "crypto/sha256"
	"crypto/sha3"
	_ "crypto/sha512"
	"encoding"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/adler32"
	"hash/crc32"

	"golang.org/x/crypto/scrypt"
)

var hashes = map[string]crypto.Hash{
	"md5": crypto.MD5, "sha1": crypto.SHA1,
	"sha224": crypto.SHA224, "sha256": crypto.SHA256, "sha384": crypto.SHA384, "sha512": crypto.SHA512,
	"sha512-224": crypto.SHA512_224, "sha512-256": crypto.SHA512_256,
	"sha3-224": crypto.SHA3_224, "sha3-256": crypto.SHA3_256, "sha3-384": crypto.SHA3_384, "sha3-512": crypto.SHA3_512,
}

// resumable is a hash whose state the guest can keep. So a hash that a script's top level has begun is in the image.
type resumable interface {
	hash.Hash
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

// feed adds data to a hash, which first gets the given state unless that is empty.
func (w *Worker) feed(h hash.Hash, state, data []byte) error {
	if len(state) > 0 {
		if err := h.(resumable).UnmarshalBinary(state); err != nil {
			return err
		}
		if s, ok := h.(*sha3.SHA3); ok && state[len(state)-1] != 0 { // Write would panic
			return fmt.Errorf("this state of SHA3-%d takes no more data", 8*s.Size())
		}
	}
	for p := range w.pieces(data) {
		h.Write(p)
	}
	return nil
}

func hashState(w *Worker, a []arg, body []byte) ([]byte, error) {
	h := a[0].hash.New()
	if err := w.feed(h, a[1].bytes, body); err != nil {
		return nil, err
	}
	return h.(resumable).MarshalBinary()
}

func (w *Worker) sum(h hash.Hash, state, data []byte) ([]byte, error) {
	if err := w.feed(h, state, data); err != nil {
		return nil, err
	}
	return h.Sum(nil), nil
}

func digest(w *Worker, a []arg, body []byte) ([]byte, error) {
	return w.sum(a[0].hash.New(), a[1].bytes, body)
}

func mac(w *Worker, a []arg, body []byte) ([]byte, error) {
	return w.sum(hmac.New(a[0].hash.New, a[1].bytes), nil, body)
}

func sumCRC32(w *Worker, a []arg, body []byte) ([]byte, error) {
	sum := uint32(a[0].n)
	for p := range w.pieces(body) {
		sum = crc32.Update(sum, crc32.IEEETable, p)
	}
	return binary.BigEndian.AppendUint32(nil, sum), nil
}

func sumAdler32(w *Worker, a []arg, body []byte) ([]byte, error) {
	return w.sum(adler32.New(), binary.BigEndian.AppendUint32([]byte("adl\x01"), uint32(a[0].n)), body)
}

// yielding checks the deadline from inside a loop of the library.
type yielding struct {
	resumable
	run  Run
	sums uint8
}

func (y *yielding) Sum(b []byte) []byte {
	if y.sums++; y.sums == 0 {
		y.run.Yield()
	}
	return y.resumable.Sum(b)
}

func derivePBKDF2(w *Worker, a []arg, _ []byte) ([]byte, error) {
	password, salt, rounds, size := a[1].bytes, a[2].bytes, a[3].n, a[4].n
	if rounds == 0 {
		return nil, errors.New("PBKDF2 needs at least one iteration")
	}
	if err := w.reserve(size); err != nil || size == 0 {
		return nil, err
	}
	h := func() hash.Hash { return &yielding{resumable: a[0].hash.New().(resumable), run: w.run} }
	return pbkdf2.Key(h, string(password), salt, rounds, size)
}

func deriveHKDF(_ *Worker, a []arg, _ []byte) ([]byte, error) {
	return hkdf.Key(a[0].hash.New, a[1].bytes, a[2].bytes, string(a[3].bytes), a[4].n)
}

// deriveScrypt cannot be interrupted, so its work has a bound. OWASP's recommended parameters fit.
func deriveScrypt(w *Worker, a []arg, _ []byte) ([]byte, error) {
	n, r, p, size := a[2].n, a[3].n, a[4].n, a[5].n
	if r == 0 || p == 0 || r > 256/p || n > 1<<20/(r*p) || size == 0 || size > 1024 {
		return nil, errors.New("scrypt in a handler needs r*p from 1 to 256, N*r*p up to 2^20, and 1 to 1024 bytes of key")
	}
	if err := w.reserve(128 * n * r); err != nil {
		return nil, err
	}
	return scrypt.Key(a[0].bytes, a[1].bytes, n, r, p, size)
}
