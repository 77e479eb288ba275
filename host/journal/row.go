package journal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// A part begins with the format, its flags, and a hash of the key that it is encrypted with. The parts of one journal
// may have different formats.
const (
	format     = 2
	headSize   = 2 + 4
	firstPiece = 1 // of some steps
	lastPiece  = 2
	// maxPart is the largest part before encryption, in bytes. Every broker takes values of this size.
	maxPart = 512 << 10
)

// plainFormat is the format of the values that are not encrypted: names of dead letters' journals, notes, and lists of
// waiters.
const plainFormat = 1

// isNewer reports whether an error is about a format that only a newer host can read.
func isNewer(err error) bool {
	var newer *stored.NewerError
	return errors.As(err, &newer)
}

var errOtherKey = errors.New("it was encrypted with another key (store.key, or journal.key in the data directory)")

// row names and encrypts the parts of one journal.
type row struct {
	name string
	key4 [4]byte // a hash of the secret
	aead cipher.AEAD
}

// newRow derives the row's own key from the secret.
func newRow(secret []byte, name string) *row {
	block, err := aes.NewCipher(derive(secret, "journal "+name))
	if err != nil {
		panic(err) // the size of the key is right
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err)
	}
	return &row{name, [4]byte(derive(secret, "name")), aead}
}

// derive returns 32 bytes that follow from the secret and the purpose.
func derive(secret []byte, purpose string) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("guesthand " + purpose))
	return mac.Sum(nil)
}

// key is a part's key in the bucket.
func (r row) key(n int) []byte { return strconv.AppendInt([]byte(r.name+"-"), int64(n), 10) }

func (r row) seal(n int, text []byte, first, last bool) []byte {
	head := append([]byte{format, 0}, r.key4[:]...)
	if first {
		head[1] |= firstPiece
	}
	if last {
		head[1] |= lastPiece
	}
	return r.aead.Seal(head, nil, text, append(r.key(n), head...))
}

// open decrypts a part. The error says what is wrong with it.
func (r row) open(n int, part []byte) (text []byte, first, last bool, err error) {
	switch {
	case len(part) == 0:
		return nil, false, false, errors.New("a part is empty")
	case part[0] > format:
		return nil, false, false, &stored.NewerError{What: "key " + string(r.key(n)), Format: int(part[0]), Known: format}
	case part[0] == 0:
		return nil, false, false, errors.New("a part has no format")
	case len(part) < headSize:
		return nil, false, false, errors.New("a part is cut off")
	case [4]byte(part[2:]) != r.key4:
		return nil, false, false, errOtherKey
	}
	head := part[:headSize:headSize]
	text, err = r.aead.Open(nil, nil, part[headSize:], append(r.key(n), head...))
	if err != nil {
		return nil, false, false, fmt.Errorf("part %d cannot be decrypted", n)
	}
	return text, head[1]&firstPiece != 0, head[1]&lastPiece != 0, nil
}

// nameOf returns a name for a message; owner.go says which other messages have the same. kind tells different names of a
// message apart.
func nameOf(kind string, m *Message, enqueued int64) string {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(kind), []byte(m.Queue), []byte(m.ID), m.Payload, binary.AppendVarint(nil, enqueued)} {
		h.Write(binary.AppendUvarint(nil, uint64(len(part))))
		h.Write(part)
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}
