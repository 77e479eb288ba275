// Package journalcrypt encrypts the parts of journals and the payloads of signals, and moves them from one key to another. Package journal
// decides what they hold.
package journalcrypt

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// A part begins with the format, its flags, and a hash of the key that it is encrypted with. The parts of one journal
// may have different formats and keys.
const (
	format     = 2
	headSize   = 2 + 4
	firstPiece = 1 // of some steps
	lastPiece  = 2
)

// Keys are the secrets of the journals. The first one writes, and all of them read.
type Keys [][]byte

// derive returns 32 bytes that follow from the secret and the purpose.
func derive(secret []byte, purpose string) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("guesthand " + purpose))
	return mac.Sum(nil)
}

func hashOf(secret []byte) [4]byte { return [4]byte(derive(secret, "name")) }

// index returns which key a part names, or -1. The part has a whole head.
func (ks Keys) index(part []byte) int {
	return slices.IndexFunc(ks, func(secret []byte) bool { return hashOf(secret) == [4]byte(part[2:]) })
}

// Lacks reports whether a part is encrypted with none of the keys.
func (ks Keys) Lacks(part []byte) bool {
	return len(part) >= headSize && part[0] != 0 && part[0] <= format && ks.index(part) < 0
}

// Row names and encrypts the parts of one journal.
type Row struct {
	Name string
	keys Keys
	own  rowKey // of the key that writes
}

// rowKey is the key that a row derives from a secret.
type rowKey struct {
	hash [4]byte
	aead cipher.AEAD
}

// Row returns the row with a name.
func (ks Keys) Row(name string) *Row { return &Row{name, ks, newRowKey(ks[0], name)} }

func newRowKey(secret []byte, name string) rowKey {
	block, err := aes.NewCipher(derive(secret, "journal "+name))
	if err != nil {
		panic(err) // the size of the key is right
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err)
	}
	return rowKey{hashOf(secret), aead}
}

func (r *Row) rowKey(index int) rowKey {
	if index == 0 {
		return r.own
	}
	return newRowKey(r.keys[index], r.Name)
}

// Key is a part's key in the bucket.
func (r *Row) Key(n int) []byte { return strconv.AppendInt([]byte(r.Name+"-"), int64(n), 10) }

// Piece is a part without its encryption. Some steps take one or more pieces.
type Piece struct {
	Text        []byte
	First, Last bool

	format byte
	key    int // the index among the Keys
}

// Seal encrypts a new part.
func (r *Row) Seal(n int, text []byte, first, last bool) []byte {
	return r.seal(n, Piece{Text: text, First: first, Last: last, format: format})
}

func (r *Row) seal(n int, p Piece) []byte {
	k := r.rowKey(p.key)
	head := append([]byte{p.format, 0}, k.hash[:]...)
	if p.First {
		head[1] |= firstPiece
	}
	if p.Last {
		head[1] |= lastPiece
	}
	return k.aead.Seal(head, nil, p.Text, append(r.Key(n), head...))
}

// Open decrypts a part. The error says what is wrong with it, and may be tape.ErrOtherKey or a *stored.NewerError.
func (r *Row) Open(n int, part []byte) (Piece, error) {
	switch {
	case len(part) == 0:
		return Piece{}, errors.New("a part is empty")
	case part[0] > format:
		return Piece{}, &stored.NewerError{What: "key " + string(r.Key(n)), Format: int(part[0]), Known: format}
	case part[0] == 0:
		return Piece{}, errors.New("a part has no format")
	case len(part) < headSize:
		return Piece{}, errors.New("a part is cut off")
	}
	index := 0
	if [4]byte(part[2:]) != r.own.hash {
		index = r.keys.index(part)
	}
	if index < 0 {
		return Piece{}, tape.ErrOtherKey
	}
	head := part[:headSize:headSize]
	text, err := r.rowKey(index).aead.Open(nil, nil, part[headSize:], append(r.Key(n), head...))
	if err != nil {
		return Piece{}, fmt.Errorf("part %d cannot be decrypted", n)
	}
	return Piece{text, head[1]&firstPiece != 0, head[1]&lastPiece != 0, head[0], index}, nil
}
