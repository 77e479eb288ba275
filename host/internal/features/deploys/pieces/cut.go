package pieces

import (
	"bytes"
	"encoding/binary"
)

// Pieces end where the content says so, not at fixed distances. A change then touches only the pieces around it, even if it
// moves all that follows.

// grain says how large pieces become. A piece ends after minimum bytes, at the first place whose rolling hash has no bit of mask.
type grain struct {
	minimum, maximum int
	mask             uint64
}

// maxPiece is the size of the largest piece. NATS accepts values of 1 MiB by default.
const maxPiece = 512 << 10

var (
	// fine is for small sections. These have the scripts, in which two versions differ by a few lines.
	fine = grain{minimum: 8 << 10, maximum: 64 << 10, mask: 0x1fff << 51}
	// coarse is for large sections, such as an interpreter's code. Each piece costs a request to the store.
	coarse = grain{minimum: 128 << 10, maximum: maxPiece, mask: 0x1ffff << 47}
)

const (
	largeSection = 512 << 10
	// maxFine bounds the bytes of a module that are cut into small pieces, so that the list of its pieces fits into one piece.
	maxFine = 32 << 20
	header  = 8 // bytes before the first section
)

// cut returns the pieces of a module, or of any other content. A large section shares no piece with its neighbours.
func cut(content []byte) (all [][]byte) {
	done := 0
	fineLeft := maxFine
	cutUpTo := func(end int, g grain) {
		for done < end {
			if g == fine && fineLeft <= 0 {
				g = coarse
			}
			n := g.next(content[done:end])
			if g == fine {
				fineLeft -= n
			}
			all = append(all, content[done:done+n])
			done += n
		}
	}
	for at := header; at < len(content) && bytes.HasPrefix(content, []byte("\x00asm")); {
		size, n := binary.Uvarint(content[at+1:]) // after the section's id
		if n <= 0 || size > uint64(len(content)-at-1-n) {
			break
		}
		end := at + 1 + n + int(size)
		if size >= largeSection {
			cutUpTo(at, fine)
			cutUpTo(end, coarse)
		}
		at = end
	}
	cutUpTo(len(content), fine)
	return all
}

// next returns the size of the first piece of the content.
func (g grain) next(content []byte) int {
	end := min(len(content), g.maximum)
	var hash uint64
	for i := g.minimum; i < end; i++ {
		hash = hash<<1 + gear[content[i]]
		if hash&g.mask == 0 {
			return i + 1
		}
	}
	return end
}

// gear has a fixed random number for each byte, as in FastCDC. With other numbers, stored modules would still open, but
// would share few pieces with new ones.
var gear = func() (table [256]uint64) {
	state := uint64(1)
	for i := range table {
		state = state*6364136223846793005 + 1442695040888963407
		table[i] = state ^ state>>29
	}
	return table
}()
