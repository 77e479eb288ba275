package listing

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

// Keys is one call of drivers.KeyLister.ListKeys. P is the driver's position in a bucket, and must be a type that JSON can encode.
type Keys[P any] struct {
	At    P   // where the page begins; zero for the first page
	Limit int // 1 to drivers.MaxListed

	list string // names the kind of broker, the bucket and the prefix
}

// BeginKeys checks the arguments of ListKeys, and reads the cursor. kind is the name of the driver.
func BeginKeys[P any](kind, bucket string, prefix []byte, after string, limit int) (*Keys[P], error) {
	if len(prefix) > drivers.MaxKey {
		return nil, fmt.Errorf("prefix of %d bytes, a key has at most %d: %w", len(prefix), drivers.MaxKey, drivers.ErrInvalid)
	}
	if limit < 1 || limit > drivers.MaxListed {
		limit = drivers.MaxListed
	}
	k := &Keys[P]{Limit: limit, list: fmt.Sprintf("%s %s %x ", kind, bucket, prefix)}
	if after == "" {
		return k, nil
	}
	at, sum, _ := strings.Cut(after, ".")
	text, err := base64.RawURLEncoding.DecodeString(at)
	if err != nil || sum != k.sum(at) || json.Unmarshal(text, &k.At) != nil {
		return nil, ErrCursor
	}
	return k, nil
}

// Cursor returns the cursor of the page that begins at a position.
func (k *Keys[P]) Cursor(next P) string {
	text, err := json.Marshal(next)
	if err != nil {
		panic(err) // it depends only on the type P, so tests find it
	}
	at := base64.RawURLEncoding.EncodeToString(text)
	return at + "." + k.sum(at)
}

// sum ties a position to its list. It finds mistakes, but anybody can forge it.
func (k *Keys[P]) sum(at string) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(k.list+at)))
}
