package gorandom

import (
	"bytes"
	"math/rand"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
)

// generator is one that a package has made.
type generator struct {
	kind kind
	at   uint32
}

type kind int

const (
	lagged  kind = iota // math/rand.NewSource: two positions at a fixed distance, and the words
	chacha8             // math/rand/v2.NewChaCha8
	pcg                 // math/rand/v2.NewPCG
)

const laggedWords, laggedDistance = 607, 334

// span is a range of addresses.
type span struct{ from, to uint32 }

func (s span) of(memory []byte) []byte { return memory[s.from:s.to] }

// seed returns the part that new random bytes replace.
func (g generator) seed() span {
	switch g.kind {
	case lagged:
		return span{g.at + 16, g.at + 16 + 8*laggedWords}
	case chacha8:
		return span{g.at + chachaSeed, g.at + chachaUsed}
	}
	return span{g.at, g.at + 16}
}

// fixed reports whether a start with other times and random numbers has the same generator. Its author then wants the same
// numbers each time. The end is compared, because the end of a dead generator may belong to another object.
func (g generator) fixed(memory, stranger []byte) bool {
	end := g.seed().to
	return bytes.Contains(stranger, memory[end-16:end])
}

// used reports whether the generator has given numbers. A PCG does not show that.
func (g generator) used(memory view) bool {
	at := uint64(g.at)
	if g.kind == chacha8 {
		return memory.half(at+chachaUsed) != 0
	}
	return g.kind == lagged && memory.word(at) != 0
}

// findLagged finds the sources of math/rand. Their words are not small, as numbers and pointers are. dead reports the
// remains of one.
func findLagged(memory view) (found []generator, dead bool) {
	const head = 32 // words
	small := func(at, words uint64) (n int) {
		for i := uint64(0); i < words && n < 2; i++ {
			if w := memory.word(at + 16 + 8*i); w>>32 == 0 || uint32(w) == 0 {
				n++
			}
		}
		return n
	}
	for at := uint64(0); at+8*(2+laggedWords) <= uint64(len(memory)) && len(found) <= maxGenerators; at += 8 {
		tap := memory.word(at)
		switch {
		case tap >= laggedWords || (tap+laggedDistance)%laggedWords != memory.word(at+8):
		case small(at, laggedWords) < 2: // one can be chance
			found = append(found, generator{lagged, uint32(at)})
		case small(at, head) == 0:
			dead = true
		}
	}
	return found, dead
}

// holders returns the addresses of the words that have one of the values.
func holders(memory view, values []uint64) (found []uint64) {
	if len(values) == 0 {
		return nil
	}
	values = slices.Sorted(slices.Values(values))
	for at := uint64(0); at < uint64(len(memory)) && len(found) < maxLookalikes; at += 8 {
		if _, has := slices.BinarySearch(values, memory.word(at)); has {
			found = append(found, at)
		}
	}
	return found
}

// findPCG finds the PCGs in interfaces, as rand.New keeps them. A PCG is only two numbers, so its type must give it away.
func findPCG(s symbols) (found []generator) {
	const itabType, itabHash, itabMethod, typeHash = 8, 16, 24, 16
	method := s.address("math/rand/v2.(*PCG).Uint64")
	if method == 0 {
		return nil
	}
	var itabs []uint64
	for _, at := range holders(s.view, []uint64{method}) {
		at -= itabMethod
		if hash := s.half(at + itabHash); hash != 0 && hash == s.half(s.word(at+itabType)+typeHash) {
			itabs = append(itabs, at)
		}
	}
	for _, holder := range holders(s.view, itabs) {
		at := s.word(holder + 8)
		g := generator{pcg, uint32(at)}
		seeded := max(s.word(at), s.word(at+8)) >= uint64(len(s.view)) // a dead interface may point to pointers
		if seeded && len(s.from(at)) >= 16 && !slices.Contains(found, g) && len(found) <= maxGenerators {
			found = append(found, g)
		}
	}
	return found
}

// findAhead finds bytes that were read from generators and are not used yet: in the generator, in its rand.Rand, and in a
// bufio.Reader, as ulid has one. Zeros in the spans discard them.
func findAhead(memory view, generators []generator) (counts []span) {
	const chachaLeft, randLeft = cheapRand + 8, 40
	discard := func(at, size uint64) {
		if uint64(len(memory.from(at))) >= size {
			counts = append(counts, span{uint32(at), uint32(at + size)})
		}
	}
	var sources, readers []uint64
	for _, g := range generators {
		switch at := uint64(g.at); {
		case !g.used(memory):
		case g.kind == lagged:
			sources = append(sources, at)
		default:
			readers = append(readers, at)
			if left := memory.word(at + chachaLeft); left > 0 && left < 8 {
				discard(at+chachaLeft, 1)
			}
		}
	}
	for _, at := range holders(memory, sources) {
		if memory.word(at) != memory.word(at+16) { // a Rand has its source in two interfaces
			continue
		}
		readers = append(readers, at-8)
		if left := memory.word(at - 8 + randLeft); left > 0 && left < 7 {
			discard(at-8+randLeft, 1)
		}
	}
	for _, at := range holders(memory, readers) { // the buffer stands before the interface, and two positions follow it
		size, read, written := memory.word(at-24), memory.word(at+8), memory.word(at+16)
		if size == memory.word(at-16) && read < written && written <= size {
			discard(at+8, 16)
		}
	}
	return counts
}

// seededBy names the code that has read the time or the bytes from which a used generator follows.
func (g generator) seededBy(s symbols, memory view, log *draws.Log) draws.Site {
	const maxNumbers, maxSeeds = 2048, 256
	last := memory.word(uint64(g.at) + 16 + 8*memory.word(uint64(g.at)+8))
	follows := func(seed int64) bool {
		if g.kind != lagged {
			return false
		}
		r := rand.New(rand.NewSource(seed))
		for range maxNumbers {
			if r.Uint64() == last {
				return true
			}
		}
		return false
	}
	for _, d := range log.Draws[:min(len(log.Draws), maxSeeds)] {
		if bytes.Equal(d.Bytes, g.seed().of(memory)) || follows(int64(view(d.Bytes).word(0))) {
			return s.site(d.Stack)
		}
	}
	var sites draws.Site // several if the clock stood still
	for _, t := range log.Times {
		if slices.ContainsFunc([]int64{t.Nanos, t.Nanos / 1e3, t.Nanos / 1e6, t.Nanos / 1e9}, follows) {
			sites = append(sites, s.site(t.Stack)...)
		}
	}
	return sites
}
