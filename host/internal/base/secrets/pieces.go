package secrets

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// Pieces are a text that has come in parts, such as the reads of a connection. None is empty. Functions replace a piece,
// and never change its bytes.
type Pieces [][]byte

// Span is a part of the joined pieces.
type Span struct {
	From, To int
	// With returns what a piece gets for its share of the span. Both places count from From.
	With func(from, to int) string
}

// Joined returns the whole text.
func (p Pieces) Joined() []byte { return bytes.Join(p, nil) }

// Replace replaces spans, which must be in order and must not overlap.
func (p Pieces) Replace(spans []Span) {
	start := 0
	for i, piece := range p {
		var out []byte
		done, end := start, start+len(piece)
		for ; len(spans) > 0 && spans[0].From < end; spans = spans[1:] {
			s := spans[0]
			from, to := max(s.From, start), min(s.To, end)
			out = append(append(out, piece[done-start:from-start]...), s.With(from-s.From, to-s.From)...)
			if done = to; s.To > end {
				break
			}
		}
		if out != nil {
			p[i] = append(out, piece[done-start:]...)
		}
		start = end
	}
}

// HidePieces is Hide for pieces. Each part of a split secret gets a mark such as [secret.NAME 0:4], so a replay can
// get the same pieces.
func (s Set) HidePieces(p Pieces) {
	text := p.Joined()
	for _, f := range s {
		var spans []Span
		for done := 0; ; {
			n := bytes.Index(text[done:], []byte(f.Text))
			if n < 0 {
				break
			}
			done += n + len(f.Text)
			spans = append(spans, Span{done - len(f.Text), done, f.markOf})
		}
		if spans != nil {
			p.Replace(spans)
			text = p.Joined()
		}
	}
}

func (f Form) markOf(from, to int) string {
	if to-from == len(f.Text) {
		return f.Mark
	}
	return fmt.Sprintf("%s %d:%d]", strings.TrimSuffix(f.Mark, "]"), from, to)
}

var partMark = lazy.Regexp(`(\[secret\.[^\[\]]+) (\d+):(\d+)\]`)

// RevealParts puts the parts of split secrets back into a piece.
func (s Set) RevealParts(piece []byte) []byte { return partMark.ReplaceAllFunc(piece, s.revealPart) }

// revealPart leaves a mark that fits no secret.
func (s Set) revealPart(mark []byte) []byte {
	m := partMark.FindStringSubmatch(string(mark))
	i := slices.IndexFunc(s, func(f Form) bool { return f.Mark == m[1]+"]" })
	from, _ := strconv.Atoi(m[2]) // too many digits give the largest number
	to, _ := strconv.Atoi(m[3])
	if i < 0 || from >= to || to > len(s[i].Text) {
		return mark
	}
	return []byte(s[i].Text[from:to])
}

// WholePieces is Whole for pieces.
func (s *Scrubber) WholePieces(p Pieces) {
	if s == nil {
		return
	}
	var spans []Span
	for _, f := range s.findOrdered(p.Joined(), true) {
		if last := len(spans) - 1; last >= 0 && f.from < spans[last].To {
			spans[last].To = max(spans[last].To, f.to)
		} else {
			spans = append(spans, Span{f.from, f.to, func(int, int) string { return f.mark }})
		}
	}
	p.Replace(spans)
}
