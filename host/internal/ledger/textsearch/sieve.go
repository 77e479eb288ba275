package textsearch

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// sieve has bytes that a text must have if it has the query, however it was escaped.
type sieve struct {
	// needs are folded. A text that has the query has one anchor of each of them.
	needs [][]anchor
	// caseless is true if the anchors have no letters. They are then not folded, and neither is the text.
	caseless bool
	// texts are what the needs are made of.
	texts Needs
}

// Needs lets a database exclude texts. A text that has a query has one entry of each list, once its ASCII is in lower case.
type Needs [][]string

// Needs returns the sieve for a database.
func (s sieve) Needs() Needs { return s.texts }

func lowerASCII(r rune) rune {
	if isWide(r) {
		return r
	}
	return unicode.ToLower(r)
}

const (
	// shortAnchor is the length below which a part of a query excludes few texts.
	shortAnchor = 3
	// maxNeeds is how many parts of a query the sieve looks for.
	maxNeeds = 4
)

// newSieve takes the compared form of a query.
func newSieve(form string) sieve {
	form = strings.ReplaceAll(form, "\ufffd", " ") // it stands for any bytes that are not UTF-8
	// A text may have İ or ı for i, and ß for ss.
	certain := strings.NewReplacer("ss", "  ", "i", " ").Replace(form)
	parts := strings.FieldsFunc(certain, mayBeEscaped)
	longest := slices.SortedStableFunc(slices.Values(parts), func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	var needs [][]string
	for _, part := range longest[:min(len(parts), maxNeeds)] {
		needs = append(needs, []string{part})
	}
	at := strings.IndexFunc(form, isWide)
	if at >= 0 && (len(parts) == 0 || len(longest[0]) < shortAnchor) {
		needs = append(needs, append(encodings(spellings(form[at:])), namedLetters(form[at:])...))
	}
	s := sieve{caseless: at < 0 && !strings.ContainsFunc(form, unicode.IsLetter)}
	for _, need := range needs {
		var anchors []anchor
		var texts []string
		for _, text := range slices.Compact(slices.Sorted(slices.Values(need))) {
			anchors = append(anchors, anchorOf(s.folded(text)))
			texts = append(texts, strings.Map(lowerASCII, text))
		}
		s.texts = append(s.texts, texts)
		s.needs = append(s.needs, anchors)
	}
	if len(parts) > 1 { // every text may have all the words of a phrase, but in another order
		rest := form[strings.Index(certain, parts[0])+len(parts[0]):]
		if at := strings.IndexFunc(rest, isWide); at >= 0 {
			rest = rest[:at]
		}
		first := anchorOf(s.folded(parts[0]))
		first.next = slices.DeleteFunc(s.folded(rest), func(c byte) bool { return !isWordByte(c) })
		s.needs = append(s.needs, []anchor{first})
	}
	return s
}

func (s sieve) folded(text string) []byte {
	raw := []byte(text)
	if !s.caseless {
		fold(raw)
	}
	return raw
}

func isWide(r rune) bool { return r >= utf8.RuneSelf }

func isWordByte(c byte) bool { return ('a' <= c && c <= 'z') || ('0' <= c && c <= '9') }

// mayBeginWith reports whether the letters and digits of a text begin with these, up to its first escape.
func mayBeginWith(text, letters []byte) bool {
	for _, c := range text {
		switch {
		case len(letters) == 0, c >= utf8.RuneSelf, c == '%', c == '&', c == '\\', c == '|': // fold turns \ into |
			return true
		case c == letters[0]:
			letters = letters[1:]
		case isWordByte(c):
			return false
		}
	}
	return len(letters) == 0
}

// MayOccurIn returns false if the query is not in a text. It overwrites the text.
func (s sieve) MayOccurIn(text []byte) bool {
	if !s.caseless {
		fold(text)
	}
	for _, anchors := range s.needs {
		if !slices.ContainsFunc(anchors, func(a anchor) bool { return a.occursIn(text) }) {
			return false
		}
	}
	return true
}

// mayBeEscaped reports whether a usual encoder of JSON, forms or XML writes a character as an escape.
func mayBeEscaped(r rune) bool {
	return r >= utf8.RuneSelf || !(unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_' || r == '.')
}

// spellings returns the beginning of a text that is not ASCII in each case, with composed and with decomposed accents.
func spellings(text string) []string {
	const maxCases = 4
	all := []string{""}
	for _, r := range text {
		cases := []rune{r}
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			cases = append(cases, other)
		}
		if r < utf8.RuneSelf || (all[0] != "" && len(all)*len(cases) > maxCases) {
			break
		}
		var longer []string
		for _, s := range all {
			for _, c := range cases {
				longer = append(longer, s+string(c))
			}
		}
		all = longer
	}
	for _, s := range slices.Clone(all) {
		all = append(all, norm.NFD.String(s))
	}
	return all
}

// namedLetters returns the beginning of HTML's name for the first letter of a text, if that is a Latin letter with an accent.
func namedLetters(text string) []string {
	if base := norm.NFD.String(text)[0]; base < utf8.RuneSelf {
		return []string{"&" + string(rune(base))}
	}
	return nil
}

// encodings returns what shows that a text has one of some texts: in UTF-8, or with the escapes of JSON, forms or XML.
func encodings(texts []string) (all []string) {
	for _, text := range texts {
		// The backslash of an escape may have been escaped again, so only the first escape counts.
		first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(text, func(r rune) bool { return !isWide(r) }))
		inURL := url.QueryEscape(text)
		all = append(all, text, inURL, url.QueryEscape(inURL), fmt.Sprintf("u%04x", utf16.AppendRune(nil, first)[0]))
	}
	return append(all, "&#")
}

// anchor is a text that is split before its rarest byte, because bytes.Index stops at each occurrence of the first byte.
type anchor struct {
	head, tail []byte
	next       []byte // the letters and digits that must follow
}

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
	return anchor{head: text[:rarest], tail: text[rarest:]}
}

func (a anchor) occursIn(text []byte) bool {
	for from := len(a.head); from <= len(text); from++ {
		at := bytes.Index(text[from:], a.tail)
		if at < 0 {
			return false
		}
		from += at
		if bytes.HasSuffix(text[:from], a.head) && mayBeginWith(text[from+len(a.tail):], a.next) {
			return true
		}
	}
	return false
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
