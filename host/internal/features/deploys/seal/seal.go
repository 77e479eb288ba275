// Package seal authenticates what hosts store about deploys, so that access to the broker is not enough to run code on them.
// It also encrypts the secrets of deployed handlers.
package seal

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// ErrForeign means that a value was not sealed with this key.
var ErrForeign = errors.New("it is not authenticated with this host's [store] key")

// Key is the store's key.
type Key []byte

// Sealed is a value in JSON, with its HMAC-SHA256.
type Sealed struct {
	Value json.RawMessage `json:"value"`
	MAC   string          `json:"mac"`
	// Key is the ID of the key. It only tells a value with another key from a damaged one. Released hosts leave it out.
	Key string `json:"key,omitempty"`
}

// ID names the key without revealing it.
func (k Key) ID() string { return k.mac("the key", nil)[:8] }

// Proof shows that the host with an id has the key, without revealing the key.
func (k Key) Proof(host string) string { return k.mac("host "+host, []byte("null")) }

// Seal seals a value. name says what the value is, so that it cannot be passed off as another.
func (k Key) Seal(name string, v any) (Sealed, error) {
	text, err := json.Marshal(v)
	return Sealed{Value: text, MAC: k.mac(name, text), Key: k.ID()}, err
}

// HasSealed reports whether a value is sealed with this key.
func (k Key) HasSealed(name string, s Sealed) bool {
	return hmac.Equal([]byte(s.MAC), []byte(k.mac(name, s.Value)))
}

// Open checks a sealed value, and decodes it into v. The error is ErrForeign, or a *stored.NewerError.
func (k Key) Open(name string, s Sealed, v any) error {
	if !k.HasSealed(name, s) {
		return ErrForeign
	}
	if err := stored.Check(name, s.Value, record.Format); err != nil {
		return err
	}
	return json.Unmarshal(s.Value, v)
}

// Marshal returns a sealed value as JSON.
func (k Key) Marshal(name string, v any) ([]byte, error) {
	s, err := k.Seal(name, v)
	if err != nil {
		return nil, err
	}
	return json.Marshal(s)
}

// Unmarshal reads what Marshal has returned. The errors are those of Open.
func (k Key) Unmarshal(name string, text []byte, v any) error {
	return Keys{k}.Unmarshal(name, text, v)
}

func (k Key) mac(name string, value []byte) string {
	h := hmac.New(sha256.New, k)
	h.Write([]byte("guesthand deploys\x00" + name + "\x00")) // the journals use the same key, with other purposes
	h.Write(value)
	return hex.EncodeToString(h.Sum(nil))
}
