package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
)

// Overhead is how many bytes longer an encrypted secret is than its value: the nonce and the tag of AES-GCM.
const Overhead = 28

// ErrUnreadable means that a secret was encrypted with another key, or for another handler or name.
var ErrUnreadable = errors.New("it was not encrypted with this host's [store] key")

// Vault encrypts the secrets of one handler with AES-256-GCM.
type Vault struct{ aead cipher.AEAD }

// Vault returns the vault of a job. owner is the id that the job has got with its plan. Both are part of the vault's key, so a secret
// cannot be moved to another job, or to a later handler of the same name.
func (k Key) Vault(job, owner string) (Vault, error) {
	key, err := hkdf.Key(sha256.New, k, []byte(owner), "guesthand secrets\x00"+job, 32)
	if err != nil {
		return Vault{}, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return Vault{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return Vault{aead}, err
}

// Encrypt returns a secret in a form that Decrypt reads only under the same name.
func (v Vault) Encrypt(name, value string) []byte {
	return v.aead.Seal(nil, nil, []byte(value), []byte(name))
}

// Decrypt returns the value of a secret. The error is ErrUnreadable.
func (v Vault) Decrypt(name string, encrypted []byte) (string, error) {
	value, err := v.aead.Open(nil, nil, encrypted, []byte(name))
	if err != nil {
		return "", ErrUnreadable
	}
	return string(value), nil
}
