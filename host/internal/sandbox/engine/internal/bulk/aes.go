package bulk

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"math/big"
)

// maxWhole bounds a message that the library takes in one call, during which nothing checks the deadline.
const maxWhole = 64 << 20

var errIV = errors.New("the initialization vector must have 16 bytes")

// aesBlocks converts whole blocks, in CBC mode, or in ECB mode without an IV. The guest does the padding.
func aesBlocks(w *Worker, a []arg, body []byte) ([]byte, error) {
	block, err := aes.NewCipher(a[0].bytes)
	iv, direction := a[1].bytes, a[2].word
	switch {
	case err != nil:
		return nil, err
	case len(iv) != 0 && len(iv) != aes.BlockSize:
		return nil, errIV
	case len(body)%aes.BlockSize != 0:
		return nil, errors.New("wrong final block length")
	case direction != "encrypt" && direction != "decrypt":
		return nil, lacks("the direction", direction)
	}
	one, chained := block.Encrypt, cipher.NewCBCEncrypter
	if direction == "decrypt" {
		one, chained = block.Decrypt, cipher.NewCBCDecrypter
	}
	convert := func(dst, src []byte) {
		for i := 0; i < len(src); i += aes.BlockSize {
			one(dst[i:], src[i:])
		}
	}
	if len(iv) > 0 {
		convert = chained(block, iv).CryptBlocks
	}
	out, err := w.room(len(body))
	if err != nil {
		return nil, err
	}
	for p := range w.pieces(body) {
		out = out[:len(out)+len(p)]
		convert(out[len(out)-len(p):], p)
	}
	return out, nil
}

func aesCTR(w *Worker, a []arg, body []byte) ([]byte, error) {
	block, err := aes.NewCipher(a[0].bytes)
	if err != nil {
		return nil, err
	}
	if len(a[1].bytes) != aes.BlockSize {
		return nil, errIV
	}
	return w.count(block, a[1].bytes, a[2].n, a[3].n, body)
}

// count encrypts or decrypts data in CTR mode. data is the part of a message that begins at the byte offset, and first is the
// counter block of the message's beginning. bits says how many low bits of that block count up; they wrap around without a carry.
func (w *Worker) count(block cipher.Block, first []byte, bits, offset int, data []byte) ([]byte, error) {
	if bits < 1 || bits > 128 || (offset+len(data)-1)/aes.BlockSize>>bits > 0 {
		return nil, errors.New("the counter must have 1 to 128 bits, and enough of them for the data")
	}
	out, err := w.room(len(data))
	if err != nil {
		return nil, err
	}
	out = out[:len(data)]
	period := new(big.Int).Lsh(big.NewInt(1), uint(bits))
	start := new(big.Int).SetBytes(first)
	fixed := new(big.Int).Sub(start, new(big.Int).Mod(start, period))
	for at := 0; at < len(data); w.run.Yield() {
		counter := big.NewInt(int64((offset + at) / aes.BlockSize))
		counter.Add(counter, start).Mod(counter, period)
		skipped := make([]byte, (offset+at)%aes.BlockSize)
		n := min(piece, len(data)-at)
		if left := new(big.Int).Sub(period, counter); left.BitLen() < 24 { // the library would carry into the fixed bits
			n = min(n, int(left.Int64())*aes.BlockSize-len(skipped))
		}
		stream := cipher.NewCTR(block, counter.Add(counter, fixed).FillBytes(make([]byte, aes.BlockSize)))
		stream.XORKeyStream(skipped, skipped)
		stream.XORKeyStream(out[at:], data[at:at+n])
		at += n
	}
	return out, nil
}

const gcmTagSize = 16

func newGCM(key, iv []byte, tagSize, messageSize int) (block cipher.Block, gcm cipher.AEAD, err error) {
	block, err = aes.NewCipher(key)
	switch {
	case err != nil:
	case messageSize > maxWhole:
		err = fmt.Errorf("AES-GCM in a handler takes messages of up to %d MiB", maxWhole>>20)
	case tagSize == gcmTagSize:
		gcm, err = cipher.NewGCMWithNonceSize(block, len(iv))
	case len(iv) == 12 && tagSize >= 12:
		gcm, err = cipher.NewGCMWithTagSize(block, tagSize)
	default:
		err = fmt.Errorf("AES-GCM with a tag of %d bytes and an IV of %d is %w", tagSize, len(iv), ErrAbsent)
	}
	return block, gcm, err
}

func gcmSeal(w *Worker, a []arg, body []byte) ([]byte, error) {
	_, gcm, err := newGCM(a[0].bytes, a[1].bytes, gcmTagSize, len(body))
	if err != nil {
		return nil, err
	}
	out, err := w.room(len(body) + gcmTagSize)
	if err != nil {
		return nil, err
	}
	return gcm.Seal(out, a[1].bytes, body, a[2].bytes), nil
}

func gcmOpen(w *Worker, a []arg, body []byte) ([]byte, error) {
	_, gcm, err := newGCM(a[0].bytes, a[1].bytes, a[3].n, len(body)-a[3].n)
	if err != nil {
		return nil, err
	}
	out, err := w.room(len(body))
	if err != nil {
		return nil, err
	}
	return gcm.Open(out, a[1].bytes, body, a[2].bytes)
}

func gcmTag(w *Worker, a []arg, body []byte) ([]byte, error) {
	sealed, err := gcmSeal(w, a, body)
	if err != nil {
		return nil, err
	}
	return sealed[len(body):], nil
}

// gcmPart converts a part of a message and checks no tag, as Node's update does. The library does not show its first
// counter, but a sealed block of zeros is that counter, encrypted.
func gcmPart(w *Worker, a []arg, body []byte) ([]byte, error) {
	block, gcm, err := newGCM(a[0].bytes, a[1].bytes, gcmTagSize, a[2].n+len(body))
	if err != nil {
		return nil, err
	}
	first := gcm.Seal(nil, a[1].bytes, make([]byte, aes.BlockSize), nil)[:aes.BlockSize]
	block.Decrypt(first, first)
	return w.count(block, first, 32, a[2].n, body)
}
