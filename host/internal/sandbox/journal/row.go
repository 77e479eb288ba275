package journal

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/sandbox/journalcrypt"
)

// row names and encrypts the parts of one journal.
type row = journalcrypt.Row

// maxPart is the largest part before encryption, in bytes. Every broker takes values of this size.
const maxPart = 512 << 10

// plainFormat is the format of the values that are not encrypted: names of dead letters' journals, notes, and lists of
// waiters.
const plainFormat = 1

// isNewer reports whether an error is about a format that only a newer host can read.
func isNewer(err error) bool {
	var newer *stored.NewerError
	return errors.As(err, &newer)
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
