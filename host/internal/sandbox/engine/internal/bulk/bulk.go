// Package bulk does for guests what is slow in an interpreter: hashes, ciphers, signatures, compression and encodings.
//
// Every answer depends only on what the guest has passed, random bytes included. So records and journals need not note
// it, and a guest needs no grant. For the same reason an answer must never change from one release to the next.
// abi/COMPUTE.md lists the functions.
package bulk

import (
	"crypto"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
)

const (
	maxRequest = 256 << 10
	// piece is how many bytes are worked on between two checks of the deadline. AES and Base64 need a multiple of 48.
	piece = 96 << 10
)

// ErrAbsent is for a key or a setting that OpenSSL can use and this package cannot. A guest cannot see that in advance, as
// it can with the name of an algorithm.
var ErrAbsent = errors.New("not available in handlers")

// Run is the run for which a Worker works. Yield and Hold end the run with a panic if it must not go on.
type Run interface {
	// Yield checks the deadline, and lets other goroutines run.
	Yield()
	// Hold sets how much of the host's memory the Worker uses.
	Hold(total int)
	// Aside calls a function that waits for work in another goroutine. The run is charged the processor time that it returns.
	Aside(wait func() time.Duration)
}

// Worker serves one run, in that run's goroutine.
type Worker struct {
	run       Run
	limit     int
	used      int         // by the latest call
	borrowed  *scratch    // has the latest answer, or is nil
	large     space.Space // has it if it is larger than a scratch
	inflaters map[int]*inflater
	uses      int // of inflaters
	// A guest often uses one key many times, and checking an RSA key is costly.
	lastDER string
	lastKey any
}

// New returns a Worker that uses at most limit bytes. The caller must Close it.
func New(run Run, limit int) *Worker { return &Worker{run: run, limit: limit} }

// arg is an argument. Its letter in function.params says which field has the value.
type arg struct {
	word  string      // w
	bytes []byte      // b, written in hex
	n     int         // n, not negative
	hash  crypto.Hash // h
	key   any         // k, PKCS #8 or SPKI in hex
}

type function struct {
	params string
	call   func(w *Worker, a []arg, body []byte) ([]byte, error)
}

var functions = map[string]function{
	"hash":          {"hb", hashState},
	"digest":        {"hb", digest},
	"hmac":          {"hb", mac},
	"pbkdf2":        {"hbbnn", derivePBKDF2},
	"hkdf":          {"hbbbn", deriveHKDF},
	"scrypt":        {"bbnnnn", deriveScrypt},
	"crc32":         {"n", sumCRC32},
	"adler32":       {"n", sumAdler32},
	"aes":           {"bbw", aesBlocks},
	"aes_ctr":       {"bbnn", aesCTR},
	"gcm_seal":      {"bbb", gcmSeal},
	"gcm_open":      {"bbbn", gcmOpen},
	"gcm_part":      {"bbn", gcmPart},
	"gcm_tag":       {"bbb", gcmTag},
	"key_import":    {"ww", importKey},
	"key_export":    {"kw", exportKey},
	"sign":          {"khwb", sign},
	"verify":        {"khwnb", verify},
	"oaep_encrypt":  {"khbb", oaepEncrypt},
	"oaep_decrypt":  {"khb", oaepDecrypt},
	"ecdh":          {"kk", agree},
	"prime":         {"n", isPrime},
	"deflate":       {"nnnb", deflate},
	"inflate_open":  {"nwb", inflateOpen},
	"inflate":       {"nwn", inflate},
	"inflate_used":  {"n", inflateUsed},
	"inflate_close": {"n", inflateClose},
	"encode":        {"w", encode},
	"decode":        {"w", decode},
}

// Do answers a request: the name of a function and its arguments, with one space before each. It keeps neither slice.
// The answer is valid until Release, Close or the next Do. An error is meant for the handler's author.
func (w *Worker) Do(request, body []byte) ([]byte, error) {
	w.forget()
	w.run.Yield()
	if len(request) > maxRequest {
		return nil, fmt.Errorf("keys, salts and additional data can have %d KiB together", maxRequest/2>>10)
	}
	name, rest, _ := strings.Cut(string(request), " ")
	f, ok := functions[name]
	if !ok {
		return nil, fmt.Errorf("this host cannot compute %.40q; a newer one may", name)
	}
	words := strings.SplitN(rest, " ", len(f.params)+1)
	if len(words) != len(f.params) {
		return nil, fmt.Errorf("%s takes %d arguments", name, len(f.params))
	}
	args := make([]arg, len(words))
	for i, word := range words {
		var err error
		if args[i], err = w.parse(f.params[i], word); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return f.call(w, args, body)
}

func (w *Worker) parse(kind byte, word string) (a arg, err error) {
	switch kind {
	case 'w':
		a.word = word
	case 'b', 'k':
		if a.bytes, err = hex.DecodeString(word); err == nil && kind == 'k' {
			a.key, err = w.readDER(a.bytes)
		}
	case 'n':
		if a.n, err = strconv.Atoi(word); err != nil || a.n < 0 || int64(a.n) > 1<<53 {
			err = fmt.Errorf("%.40q is not a whole number from 0 to 2^53", word)
		}
	case 'h':
		if a.hash = hashes[word]; a.hash == 0 {
			err = lacks("the hash", word)
		}
	}
	return a, err
}

// Release says that the latest answer is no longer needed.
func (w *Worker) Release() {
	w.forget()
	w.run.Hold(len(w.inflaters) * inflaterSize)
}

// Close ends the streams that the guest has left open.
func (w *Worker) Close() {
	for _, f := range w.inflaters {
		f.stop()
	}
	w.inflaters = nil
	w.forget()
}

// pieces splits data, and checks the deadline between the pieces.
func (w *Worker) pieces(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for p := range slices.Chunk(data, piece) {
			if !yield(p) {
				return
			}
			if len(p) == piece {
				w.run.Yield()
			}
		}
	}
}

func lacks(kind, name string) error {
	return fmt.Errorf("%s %.40q is not available in handlers", kind, name)
}
