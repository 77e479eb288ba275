package javascript

import (
	"encoding/json"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi/guest"
)

// script returns the bundled code with tables that map each offset to its original file and line. The tables come from the
// source map (https://tc39.es/ecma426). isTested is for preparations.
func script(code string, sourceMap []byte, isTested func(name string) bool) (guest.Script, error) {
	var m struct {
		Sources  []string
		Names    []string
		Mappings string
	}
	if err := json.Unmarshal(sourceMap, &m); err != nil {
		return guest.Script{}, err
	}
	segments, err := decode(m.Mappings)
	if err != nil {
		return guest.Script{}, err
	}
	code = withClassNames(code, segments, m.Names)
	s := guest.Script{Code: []byte(code + preparations(code, isTested)), Files: make([]guest.File, len(m.Sources))}
	lengths := make([]uint32, len(m.Sources))
	for _, g := range segments {
		lengths[g.source] = max(lengths[g.source], g.sourceLine+1)
	}
	var before uint32
	for i, name := range m.Sources {
		s.Files[i] = guest.File{Name: name, Before: before}
		before += lengths[i] + 1
	}
	at := cursor{rest: code}
	for _, g := range segments {
		number := s.Files[g.source].Before + g.sourceLine + 1
		n := len(s.Lines)
		if n == 0 || s.Lines[n-1].Number != number {
			s.Lines = append(s.Lines, guest.Line{Offset: at.move(g.line, g.column), Number: number})
		}
	}
	return s, nil
}

// segment is one entry of a source map. It says from which line of which source the code at a position comes. All numbers
// start at 0.
type segment struct {
	line, column       int // column counts UTF-16 units
	source, sourceLine uint32
	name               int // the index of a renamed identifier's original name in the map's names, or -1
}

// decode reads the field mappings of a source map. Semicolons separate the lines, and commas separate the segments. A
// segment holds up to five numbers, each as the difference to the previous segment's: the column, the source, the line and
// the column in that source, and a name.
func decode(mappings string) ([]segment, error) {
	var segments []segment
	var source, sourceLine, name int
	for line, text := range strings.Split(mappings, ";") {
		column := 0
		for text := range strings.SplitSeq(text, ",") {
			numbers, err := numbers(text)
			if err != nil {
				return nil, err
			}
			if len(numbers) > 0 {
				column += numbers[0]
			}
			if len(numbers) < 4 {
				continue
			}
			source += numbers[1]
			sourceLine += numbers[2]
			g := segment{line, column, uint32(source), uint32(sourceLine), -1}
			if len(numbers) > 4 {
				name += numbers[4]
				g.name = name
			}
			segments = append(segments, g)
		}
	}
	return segments, nil
}

// numbers decodes numbers in base 64 with variable length. The lowest bit of a number is its sign.
func numbers(text string) ([]int, error) {
	const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
	var all []int
	n := 0
	shift := 0
	for _, c := range text {
		digit := strings.IndexRune(digits, c)
		if digit < 0 || shift > 30 {
			return nil, errors.New("invalid source map")
		}
		n |= digit & 31 << shift
		shift += 5
		if digit&32 != 0 {
			continue
		}
		value := n >> 1
		if n&1 != 0 {
			value = -value
		}
		all = append(all, value)
		n = 0
		shift = 0
	}
	return all, nil
}

// cursor converts lines and UTF-16 columns in a text to byte offsets. It moves only forwards, so the positions must come in
// ascending order.
type cursor struct {
	rest         string
	offset       int
	line, column int
}

func (c *cursor) move(line, column int) uint32 {
	for c.line < line {
		end := strings.IndexByte(c.rest, '\n') + 1
		if end == 0 {
			return uint32(c.offset + len(c.rest))
		}
		c.skip(end)
		c.line++
		c.column = 0
	}
	for c.column < column && c.rest != "" {
		r, size := utf8.DecodeRuneInString(c.rest)
		c.skip(size)
		c.column++
		if r > 0xffff {
			c.column++
		}
	}
	return uint32(c.offset)
}

func (c *cursor) skip(n int) {
	c.rest = c.rest[n:]
	c.offset += n
}
