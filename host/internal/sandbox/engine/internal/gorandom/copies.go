package gorandom

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
)

// A start is repeated with other bytes from crypto/rand, and nothing else changed. Often the memories then differ only in
// copies of these bytes. New bytes in all those places make the memory of a start that has drawn them, whatever they are for.

const (
	twins     = 12 // the variant of a UUID has two random bits, and they must tell its byte from all others
	fewTwins  = 3  // enough to see that something is no copy
	maxCopies = 128 << 10
	// chachaSpill is the offset of the 32 bits of a ChaCha8's numbers that Go 1.27 leaves on the stack when it computes them.
	chachaSpill = 12
)

var errComputed = errors.New("the start computes something from its random bytes")

// forms are the ways in which a byte is copied.
var forms = []func(b byte) byte{
	func(b byte) byte { return b },
	func(b byte) byte { return b & 0x7f },      // of a positive number
	func(b byte) byte { return b & 0x3f },      // of a number below 1<<62
	func(b byte) byte { return b&0x0f | 0x40 }, // a UUID's version
	func(b byte) byte { return b&0x3f | 0x80 }, // a UUID's variant
	func(b byte) byte { return "0123456789abcdef"[b>>4] },
	func(b byte) byte { return "0123456789abcdef"[b&15] },
	func(b byte) byte { return "89ab"[b>>4&3] },
	func(b byte) byte { return "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[b%32] }, // rand.Text
	func(b byte) byte { return "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"[b%62] },
}

// copied is a place that holds a drawn byte.
type copied struct {
	at   uint32
	from int // its position in all draws
	form int
}

// history has the values of a byte: in the start, and in each twin.
type history [1 + twins]byte

// findCopies returns where the chosen draws have gone, except into the generators. The error may be errComputed.
func (s *Start) findCopies(chosen []int, generators []generator, rounds int) ([]copied, error) {
	places := map[uint32]*history{}
	drawn := [][]byte{slices.Concat(s.plan(nil, 0)...)}
	for round := 1; round <= rounds; round++ {
		plan := s.plan(chosen, round)
		drawn = append(drawn, slices.Concat(plan...))
		log := s.Log.Twin(plan)
		alike := false
		err := s.Again(log, func(twin []byte) {
			alike = len(twin) == len(s.Memory) && len(log.Draws) == len(plan) && s.compare(twin, generators, places, round)
		})
		if err != nil {
			return nil, err
		}
		if !alike || (round == fewTwins && explain(places, drawn) == nil) {
			return nil, errComputed
		}
	}
	copies := explain(places, drawn)
	if copies == nil || (rounds == twins && slices.ContainsFunc(copies, func(c copied) bool { return c.from == ambiguous })) {
		return nil, errComputed
	}
	return copies, nil
}

// plan returns the bytes of each draw for a twin. The first twin flips each bit, so that none is overlooked.
func (s *Start) plan(chosen []int, round int) (plan [][]byte) {
	for _, d := range s.Log.Draws {
		plan = append(plan, bytes.Clone(d.Bytes))
	}
	stream := draws.Stream(round)
	for _, n := range chosen {
		for i, b := range plan[n] {
			plan[n][i] = ^b
		}
		if round > 1 {
			stream.Read(plan[n]) //nolint:errcheck // never fails
		}
	}
	return plan
}

// compare adds the bytes in which a twin differs to places. It returns false if they are too many.
func (s *Start) compare(twin []byte, generators []generator, places map[uint32]*history, round int) bool {
	const step = 512 // divides a page
	spills := map[[2]uint64]bool{}
	for _, g := range generators {
		if at := uint64(g.at) + chachaSpill; g.kind == chacha8 {
			spills[[2]uint64{view(s.Memory).half(at), view(twin).half(at)}] = true
		}
		copy(twin[g.at:], s.Memory[g.at:g.seed().to])
	}
	for from := 0; from < len(twin) && len(places) <= maxCopies; from += step {
		if bytes.Equal(twin[from:from+step], s.Memory[from:from+step]) {
			continue
		}
		for at := uint32(from); at < uint32(from+step); at++ {
			if twin[at] == s.Memory[at] || places[at] != nil {
				continue
			}
			if half := uint64(at &^ 3); !spills[[2]uint64{view(s.Memory).half(half), view(twin).half(half)}] {
				places[at] = new(history)
				copy(places[at][:], bytes.Repeat(s.Memory[at:at+1], round))
			}
		}
	}
	for at, h := range places {
		h[round] = twin[at]
	}
	return len(places) <= maxCopies
}

// ambiguous stands for the position of a byte if several fit.
const ambiguous = -1

// explain finds the drawn byte that each place follows. It returns nil if one follows none.
func explain(places map[uint32]*history, drawn [][]byte) []copied {
	known := map[history]copied{}
	for from := range drawn[0] {
		for form, change := range forms {
			var h history
			for round := range drawn {
				h[round] = change(drawn[round][from])
			}
			if _, taken := known[h]; taken {
				known[h] = copied{from: ambiguous}
			} else {
				known[h] = copied{from: from, form: form}
			}
		}
	}
	copies := []copied{}
	for _, at := range slices.Sorted(maps.Keys(places)) {
		c, ok := known[*places[at]]
		if !ok {
			return nil
		}
		c.at = at
		copies = append(copies, c)
	}
	return copies
}
