// Package gorandom finds what is random in the memory of a Go guest that has started, and makes it anew for each message:
// the generators of the runtime (this file) and of packages (own.go), and bytes from crypto/rand (copies.go).
package gorandom

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/tetratelabs/wazero/api"
)

// Generators says where the Go runtime keeps its random generators in a memory image. Each message gets new seeds
// there. Otherwise all messages would draw the same numbers from math/rand, and iterate over their maps in the
// same order.
//
// The runtime seeds itself with 32 bytes that it asks the host for. Find computes what must follow from
// those bytes and accepts nothing else. So it cannot mistake another memory layout for this one.
type Generators struct {
	chacha uint32 // address of the thread's chacha8rand.State
	// cheap has the addresses of the thread's cheap generators, which decide select. It is empty if they were not found.
	cheap  []uint32
	others []generator // of the same kind, which belong to packages
	fixed  []generator // those of packages that Start.Renewal has found to have a fixed seed
}

// Seed is a seed of the runtime's ChaCha8 generators.
type Seed [32]byte

// Offsets in chacha8rand.State, the same since Go 1.22: 32 numbers, the seed, how many numbers were used, how
// many there are, and the block counter. In the runtime's struct m, the next field is cheaprand.
// Up to Go 1.26 it has 64 bits. Since 1.27 it has 32 and padding, and cheaprand64 follows.
const (
	chachaSeed    = 32 * 8
	chachaUsed    = chachaSeed + 32
	chachaCount   = chachaUsed + 4
	chachaCounter = chachaCount + 4
	chachaSize    = chachaCounter + 4
	cheapRand     = (chachaSize + 7) &^ 7
)

var (
	// ErrNotGo is about a guest whose generators cannot be found.
	ErrNotGo   = errors.New("the random generators of Go's runtime are not in its memory")
	errTooMany = fmt.Errorf("it makes more than %d random generators while starting", maxGenerators)
)

// Find finds the runtime's generators in the memory of an instance that has started with the given seed.
func Find(memory []byte, seed Seed) (*Generators, error) {
	states, err := chachaStates(memory)
	if err != nil {
		return nil, err
	}
	thread, global, first, found := threadSeed(states, seed)
	if !found {
		return nil, ErrNotGo
	}
	g := &Generators{}
	for _, s := range states {
		switch s.seed {
		case thread:
			g.chacha = s.at
		case global: // seeds new threads, which WebAssembly does not have
		default:
			g.others = append(g.others, generator{chacha8, s.at})
		}
	}
	g.cheap = findCheap(memory, g.chacha+cheapRand, first)
	return g, nil
}

// findCheap returns the addresses of the cheap generators that begin at an address. The runtime has seeded them with the
// first numbers that its thread drew.
func findCheap(memory []byte, at uint32, first [2]uint64) []uint32 {
	switch m := memory[min(int(at), len(memory)):]; {
	case len(m) >= 16 && binary.LittleEndian.Uint64(m[8:]) == first[1]: // WebAssembly never advances cheaprand64
		return []uint32{at, at + 8}
	case len(m) >= 8 && followsXorshift(first[0], binary.LittleEndian.Uint64(m)):
		return []uint32{at}
	}
	return nil
}

// SeedsSelect reports whether Reseed also changes the choices of select.
func (g *Generators) SeedsSelect() bool { return len(g.cheap) > 0 }

// Reseed writes new seeds from source into an instance's generators.
func (g *Generators) Reseed(memory api.Memory, source io.Reader) {
	var b [chachaSize - chachaSeed + 8]byte
	io.ReadFull(source, b[:]) //nolint:errcheck // neither source fails
	state, cheap := b[:chachaSize-chachaSeed], b[chachaSize-chachaSeed:]
	exhaust(state)
	memory.Write(g.chacha+chachaSeed, state)
	for _, at := range g.cheap { // more bytes from source would change the numbers that stored runs have drawn
		memory.Write(at, cheap)
	}
}

// exhaust counts all numbers as used, so the next draw makes new ones. state begins with the seed.
func exhaust(state []byte) {
	binary.LittleEndian.PutUint32(state[chachaUsed-chachaSeed:], 32)
	binary.LittleEndian.PutUint32(state[chachaCount-chachaSeed:], 32)
	binary.LittleEndian.PutUint32(state[chachaCounter-chachaSeed:], 0)
}

type chachaState struct {
	at   uint32
	seed Seed
}

// Limits of the search, so that a hostile guest cannot keep the host busy: places that look like a state, and
// actual states.
const (
	maxLookalikes = 1 << 16
	maxGenerators = 256
)

// chachaStates finds every chacha8rand.State in memory. The seed of a state must produce the numbers beside it.
func chachaStates(memory []byte) (found []chachaState, err error) {
	lookalikes := 0
	for at := 0; at+chachaSize <= len(memory); at += 8 {
		used := binary.LittleEndian.Uint32(memory[at+chachaUsed:])
		count := binary.LittleEndian.Uint32(memory[at+chachaCount:])
		counter := binary.LittleEndian.Uint32(memory[at+chachaCounter:])
		if count != 32 && count != 28 || used > count || counter > 12 || counter%4 != 0 {
			continue
		}
		lookalikes++
		if lookalikes > maxLookalikes {
			return nil, ErrNotGo
		}
		s := chachaState{uint32(at), Seed(memory[at+chachaSeed:])}
		made := rand.NewChaCha8(s.seed)
		for range counter / 4 * 32 {
			made.Uint64()
		}
		same := true
		for n := 0; same && n < int(count); n++ {
			same = made.Uint64() == binary.LittleEndian.Uint64(memory[at+8*n:])
		}
		if !same {
			continue
		}
		found = append(found, s)
		if len(found) > maxGenerators {
			return nil, errTooMany
		}
	}
	return found, nil
}

// Limits of the search. maxEarlyDraws is how many numbers the runtime may draw before it seeds its thread.
// maxReseeds is how often the thread's generator may have seeded itself since, which happens after every 124
// numbers.
const (
	maxEarlyDraws = 16
	maxReseeds    = 4096
)

// threadSeed returns the current seed of the runtime's thread, the seed of its global generator, and the first
// numbers that the thread drew. All three follow from the seed that the host gave.
func threadSeed(states []chachaState, seed Seed) (thread, global Seed, first [2]uint64, found bool) {
	if len(states) == 0 {
		return thread, global, first, false
	}
	early := make([]byte, 0, 8*(maxEarlyDraws+8))
	boot := rand.NewChaCha8(seed)
	for range maxEarlyDraws + 8 {
		early = binary.LittleEndian.AppendUint64(early, boot.Uint64())
	}
	for n := range maxEarlyDraws {
		thread, global = Seed(early[8*n:]), Seed(early[8*n+32:])
		if !slices.ContainsFunc(states, func(s chachaState) bool { return s.seed == global }) {
			continue
		}
		made := rand.NewChaCha8(thread)
		ahead := rand.NewChaCha8(thread)
		first = [2]uint64{ahead.Uint64(), ahead.Uint64()}
		made.Uint64()
		for range maxReseeds {
			if slices.ContainsFunc(states, func(s chachaState) bool { return s.seed == thread }) {
				return thread, global, first, true
			}
			for range 124 {
				made.Uint64()
			}
			b, err := made.MarshalBinary() // "chacha8:", the position, the seed
			if err != nil {
				return thread, global, first, false
			}
			thread = Seed(b[16:])
		}
	}
	return thread, global, first, false
}

// followsXorshift reports whether the runtime's cheaprand reaches state some steps after first.
func followsXorshift(first, state uint64) bool {
	for range 1 << 16 {
		if first == state {
			return true
		}
		s1, s0 := uint32(first), uint32(first>>32)
		s1 ^= s1 << 17
		s1 = s1 ^ s0 ^ s1>>7 ^ s0>>16
		first = uint64(s0) | uint64(s1)<<32
	}
	return false
}
