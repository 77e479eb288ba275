package ledger

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/secrets"
)

// query is the text of a deep search. It finds that text in any case, and also if JSON has written it with escapes.
//
// That is too slow for a million runs. So mayOccurIn first looks at the raw bytes of many runs at once, and excludes most of them.
type query struct {
	lower []byte
	// anchors are folded. A text that has the query has at least one of them.
	anchors []anchor
	// caseless is true if the anchors have no letters. They are then not folded, and neither is the text.
	caseless bool
}

const (
	// shortAnchor is the length below which a part of a query excludes few texts.
	shortAnchor = 3
	// maxEscapings is how often a text may have been escaped, as JSON within JSON is. Each time costs a pass over the text.
	maxEscapings = 4
	// excerptSide is how much of a text Row.Match has on each side of the query, in bytes.
	excerptSide = 40
)

func newQuery(text string) *query {
	q := &query{lower: bytes.ToLower([]byte(text))}
	literal := ""
	for part := range strings.FieldsFuncSeq(text, mayBeEscaped) {
		if len(part) > len(literal) {
			literal = part
		}
	}
	forms := []string{literal}
	if at := strings.IndexFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }); at >= 0 && len(literal) < shortAnchor {
		forms = formsOf(text[at:])
	}
	q.caseless = len(forms) == 1 && strings.ToLower(literal) == strings.ToUpper(literal)
	for _, form := range forms {
		text := []byte(form)
		if !q.caseless {
			fold(text)
		}
		q.anchors = append(q.anchors, anchorOf(text))
	}
	return q
}

// anchor is a text that is split before its rarest byte, because bytes.Index stops at each occurrence of the first byte.
type anchor struct{ head, tail []byte }

// byFrequency has the usual bytes of JSON and logs, the most frequent first.
const byFrequency = ` "eitarno:,sc10d2l3456789um{}fphbgy.w-_kv`

func anchorOf(text []byte) anchor {
	rarest := 0
	rank := func(i int) uint { return uint(strings.IndexByte(byFrequency, text[i])) } // other bytes come last
	for i := range text {
		if rank(i) > rank(rarest) {
			rarest = i
		}
	}
	return anchor{text[:rarest], text[rarest:]}
}

func (a anchor) occursIn(text []byte) bool {
	for from := len(a.head); from <= len(text); from++ {
		at := bytes.Index(text[from:], a.tail)
		if at < 0 {
			return false
		}
		from += at
		if bytes.HasSuffix(text[:from], a.head) {
			return true
		}
	}
	return false
}

// mayBeEscaped reports whether a usual encoder of JSON writes a character as an escape.
func mayBeEscaped(r rune) bool {
	return r < ' ' || r >= unicode.MaxASCII || strings.ContainsRune("\"\\/<>&'+=`", r)
}

// formsOf returns the ways to write the beginning of a text that is not ASCII: in each case, in UTF-8 and as escapes.
func formsOf(text string) []string {
	const mostSpellings = 4
	spellings := []string{""}
	for _, r := range text {
		cases := []rune{r}
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			cases = append(cases, other)
		}
		if r < utf8.RuneSelf || (spellings[0] != "" && len(spellings)*len(cases) > mostSpellings) {
			break
		}
		var longer []string
		for _, s := range spellings {
			for _, c := range cases {
				longer = append(longer, s+string(c))
			}
		}
		spellings = longer
	}
	forms := slices.Clone(spellings)
	for _, s := range spellings {
		var escaped strings.Builder
		for _, unit := range utf16.Encode([]rune(s)) {
			fmt.Fprintf(&escaped, `\u%04x`, unit)
		}
		forms = append(forms, escaped.String())
	}
	return forms
}

// fold makes the upper and lower case of ASCII equal, and some other bytes too.
func fold(text []byte) {
	const bits = 0x2020202020202020
	for ; len(text) >= 16; text = text[16:] {
		binary.LittleEndian.PutUint64(text, binary.LittleEndian.Uint64(text)|bits)
		binary.LittleEndian.PutUint64(text[8:], binary.LittleEndian.Uint64(text[8:])|bits)
	}
	for i := range text {
		text[i] |= bits & 0xff
	}
}

// mayOccurIn returns false if the query is not in a text. It overwrites the text.
func (q *query) mayOccurIn(text []byte) bool {
	if !q.caseless {
		fold(text)
	}
	return slices.ContainsFunc(q.anchors, func(a anchor) bool { return a.occursIn(text) })
}

// finds reports whether a row has the query. If only its message or its log has it, finds sets r.Match.
func (q *query) finds(r *Row) bool {
	var scratch []byte
	in := func(where string, text []byte) bool {
		if scratch = append(scratch[:0], text...); len(text) == 0 || !q.mayOccurIn(scratch) {
			return false
		}
		around, found := q.excerpt(text, maxEscapings)
		if found && where != "" {
			r.Match = where + ": " + around
		}
		return found
	}
	if slices.ContainsFunc(r.listedTexts(), func(text string) bool { return in("", []byte(text)) }) {
		return true
	}
	if m := r.Message; m != nil {
		if in("payload", m.Payload) {
			return true
		}
		for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
			if slices.ContainsFunc(m.Headers[name], func(v string) bool { return in(name, []byte(v)) }) {
				return true
			}
		}
	}
	return in("log", []byte(r.Log))
}

// excerpt returns the query with the text around it, as one line.
func (q *query) excerpt(text []byte, escapings int) (around string, found bool) {
	text = bytes.ToValidUTF8(text, []byte("\ufffd"))
	lower := bytes.ToLower(text)
	at := bytes.Index(lower, q.lower)
	if at < 0 {
		if plain, ok := secrets.Unescaped(text); ok && escapings > 0 {
			return q.excerpt(plain.Text, escapings-1)
		}
		return "", false
	}
	if len(lower) != len(text) { // a few letters have another length in lower case
		text = lower
	}
	from := max(0, at-excerptSide)
	to := min(len(text), at+len(q.lower)+excerptSide)
	around = strings.Join(strings.Fields(strings.ToValidUTF8(string(text[from:to]), "")), " ")
	if from > 0 {
		around = "..." + around
	}
	if to < len(text) {
		around += "..."
	}
	return around, true
}
