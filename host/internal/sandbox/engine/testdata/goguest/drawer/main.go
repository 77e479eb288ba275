//go:build wasip1

// The setting "case" chooses what this handler draws while it starts. Its result is an id that it makes from that.
package main

import (
	"bufio"
	crand "crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand"
	randv2 "math/rand/v2"
	"os"
	"runtime"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 {
	return guesthand.Run(func(m *guesthand.Message) error {
		runtime.GC() // finds a pointer that the host has overwritten
		_, err := fmt.Fprint(m, next())
		return err
	})
}

var next func() any

func init() {
	var b [32]byte
	switch os.Getenv("case") {
	case "time":
		numbers(rand.New(rand.NewSource(time.Now().Unix())))
	case "fixed":
		r := rand.New(rand.NewSource(42))
		r.Int()
		numbers(r)
	case "seed":
		crand.Read(b[:8])
		numbers(rand.New(rand.NewSource(int64(binary.LittleEndian.Uint64(b[:])))))
	case "chacha":
		crand.Read(b[:])
		numbers(randv2.NewChaCha8(b))
	case "pcg":
		numbers(randv2.New(randv2.NewPCG(randv2.Uint64(), 1)))
	case "fixed pcg":
		numbers(randv2.New(randv2.NewPCG(1<<40, 2)))
	case "copies":
		crand.Read(b[:])
		text := hex.EncodeToString(b[:])
		runtime.GC()
		next = func() any {
			if text != hex.EncodeToString(b[:]) {
				panic("two copies differ")
			}
			return text
		}
	case "text":
		text := crand.Text()
		next = func() any { return text }
	case "hash":
		crand.Read(b[:8])
		crand.Read(b[8:]) // line 69
		sum := sha256.Sum256(b[8:])
		next = func() any { return sum }
	case "buffer":
		r := bufio.NewReader(rand.New(rand.NewSource(time.Now().UnixNano()))) // line 73
		r.ReadByte()
		next = func() any {
			r.Read(b[:6])
			return b
		}
	case "late twin":
		numbers(rand.New(rand.NewSource(time.Now().Unix())))
		for fmt.Sprint(time.Now().Unix()) > os.Getenv("until") { // a twin starts a day later
			runtime.Gosched()
		}
	case "random prefix":
		count(rand.Int63())
	case "time prefix":
		count(time.Now().UnixNano())
	case "late pcg":
		next = func() any {
			numbers(randv2.New(randv2.NewPCG(randv2.Uint64(), 1)))
			return next()
		}
	case "unused pcg":
		unused = randv2.New(randv2.NewPCG(1<<40, 2))
		next = func() any { return randv2.Uint64() }
	case "runtime":
		next = func() any { return randv2.Uint64() }
	}
}

var unused *randv2.Rand

func count(from int64) {
	next = func() any {
		from++
		return from
	}
}

//go:noinline
func numbers(r interface{ Uint64() uint64 }) { next = func() any { return r.Uint64() } }
