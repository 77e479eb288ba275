package admin

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"sync"

	"github.com/guesthand/guesthand/drivers"
)

// A broker's cursors and entries count the messages of all jobs, and can name other customers. So limited tokens get them
// encrypted. The key lives only in this process, because the hosts share no secret that a token's holder cannot know.

// sealedKind is a kind of text that is encrypted. Texts are padded to a multiple of size, so that their length says nothing.
type sealedKind struct {
	name string
	size int
}

var (
	sealedCursor = sealedKind{"cursor", 256}
	sealedEntry  = sealedKind{"entry", 32}
)

var sealing = sync.OnceValue(func() cipher.AEAD {
	key := make([]byte, 32)
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // the size of the key is right
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // the block is one of AES
	}
	return aead
})

// seal encrypts a text about a queue if the caller is limited.
func (c caller) seal(kind sealedKind, queue, text string) string {
	if !c.Limited() || text == "" {
		return text
	}
	padded := make([]byte, (len(text)/kind.size+1)*kind.size)
	padded[copy(padded, text)] = 1 // ends the text, which may itself end in zeros
	return base64.RawURLEncoding.EncodeToString(sealing().Seal(nil, nil, padded, []byte(kind.name+" "+queue)))
}

// unseal is the reverse of seal.
func (c caller) unseal(kind sealedKind, queue, text string) (string, error) {
	if !c.Limited() || text == "" {
		return text, nil
	}
	padded, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		padded, err = sealing().Open(nil, nil, padded, []byte(kind.name+" "+queue))
	}
	if err != nil {
		return "", fmt.Errorf("the %s is not one that this host has made for the queue since its start; list the messages again: %w",
			kind.name, drivers.ErrInvalid)
	}
	return string(padded[:bytes.LastIndexByte(padded, 1)]), nil
}
