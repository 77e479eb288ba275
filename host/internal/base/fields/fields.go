// Package fields finds the values of named fields in texts of many formats, and replaces them.
package fields

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
)

// Redacted takes the place of a value.
const Redacted = "redacted"

// Edit replaces the value of a field. No stand-in needs an escape, so it fits at any depth of nested text.
type Edit struct {
	From, To int
	StandIn  string
	Value    string // without escapes, if it is a string or a number
}

const (
	// maxNesting is how deep texts in texts are searched, such as JSON in a form in JSON.
	maxNesting = 4
	// maxUnpacked is how much of a compressed body is searched, in bytes. A longer one is left out.
	maxUnpacked = 8 << 20
	// checkEvery is how many bytes are searched between two calls of givesUp.
	checkEvery = 4 << 10
)

// Edits returns the edits for a text, in order and without overlaps. If the text names a field, but has a format in which
// its value cannot be found, the one edit replaces all of it.
func (f *Names) Edits(text []byte) []Edit { return f.edits(text, 0) }

func (f *Names) edits(text []byte, depth int) []Edit {
	if f.Empty() || len(text) == 0 || f.givesUp() {
		return nil
	}
	if depth > maxNesting {
		return wholly(text, f.occurIn(text))
	}
	if bytes.IndexByte(text, '"') >= 0 && json.Valid(text) {
		return f.inJSON(text, depth)
	}
	all := f.inText(text)
	for _, v := range secrets.Views(text) {
		all = append(all, original(v, f.edits(v.Text, depth+1))...)
	}
	if len(all) > 0 {
		return Merged(all)
	}
	if all = inBase64(text, func(plain []byte) []Edit { return f.edits(plain, depth+1) }); len(all) > 0 {
		return all
	}
	return wholly(text, f.inTable(text) || f.inBinary(text))
}

func wholly(text []byte, replace bool) []Edit {
	if !replace {
		return nil
	}
	return []Edit{{To: len(text), StandIn: Redacted}}
}

func original(v secrets.View, all []Edit) []Edit {
	for i, e := range all {
		all[i].From, all[i].To = v.Original(e.From, e.To)
	}
	return all
}

// Merged sorts edits, and joins overlapping ones.
func Merged(all []Edit) (out []Edit) {
	slices.SortStableFunc(all, func(a, b Edit) int { return a.From - b.From })
	for _, e := range all {
		if n := len(out) - 1; n >= 0 && e.From <= out[n].To {
			out[n].To = max(out[n].To, e.To)
		} else {
			out = append(out, e)
		}
	}
	return out
}

// Apply returns a text with edits, which must be in order and must not overlap. It does not change the text.
func Apply(text []byte, all []Edit) []byte {
	if len(all) == 0 {
		return text
	}
	var out []byte
	done := 0
	for _, e := range all {
		out, done = append(append(out, text[done:e.From]...), e.StandIn...), e.To
	}
	return append(out, text[done:]...)
}

const jsonSpace = " \t\r\n"

// inJSON visits each string of valid JSON. It is the name of a field, or a text of its own.
func (f *Names) inJSON(text []byte, depth int) (all []Edit) {
	for i := 0; i < len(text); i++ {
		if text[i] != '"' {
			continue
		}
		from, to := i+1, closing(text, i)
		content := text[from:to]
		view, escaped := secrets.Unescaped(content)
		if i = to; escaped {
			content = view.Text
		}
		if rest, isName := bytes.CutPrefix(bytes.TrimLeft(text[to+1:], jsonSpace), []byte(":")); isName {
			if f.Has(string(content)) {
				e := valueAt(text, len(text)-len(bytes.TrimLeft(rest, jsonSpace)))
				all, i = append(all, e), e.To // a quote, a bracket, a comma or a space
			}
			continue
		}
		inner := f.edits(content, depth+1)
		if escaped {
			inner = original(view, inner)
		}
		for _, e := range inner {
			e.From, e.To = from+e.From, from+e.To
			all = append(all, e)
		}
	}
	return all
}

// closing returns where the quote or bracket is that closes the one at i, or the end of a text that is cut off.
func closing(text []byte, i int) int {
	var quote byte
	for open := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote != 0 && c == '\\':
			i++
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
		case c == '"' || c == '\'':
			quote = c
		case c == '{' || c == '[':
			open++
		case c == '}' || c == ']':
			open--
		}
		if quote == 0 && open == 0 {
			return i
		}
	}
	return len(text)
}

var (
	word   = lazy.Regexp(`^[^,}\]\r\n]*`)
	number = lazy.Regexp(`^-?\d[\d.eE+-]*$`)
)

// valueAt returns the edit for the value that begins at i. Its stand-in has the same type, so that the handler can still
// read it.
func valueAt(text []byte, i int) Edit {
	if i < len(text) && strings.IndexByte(`"'{[`, text[i]) >= 0 {
		e := Edit{From: i + 1, To: closing(text, i)}
		if text[i] == '"' || text[i] == '\'' {
			e.StandIn, e.Value = Redacted, string(text[e.From:e.To])
			if v, ok := secrets.Unescaped(text[e.From:e.To]); ok {
				e.Value = string(v.Text)
			}
		}
		return e
	}
	value := string(bytes.TrimRight(word.Find(text[i:]), " \t"))
	e := Edit{i, i + len(value), Redacted, value}
	switch {
	case value == "true" || value == "false":
		e.StandIn = "false"
	case value == "null":
		e.StandIn = value
	case number.MatchString(value):
		e.StandIn = "0"
	}
	return e
}

// These match what follows the name of a field, up to its value. A name may be a part of a longer one: order[card][number].
const restOfName = `^(?:(?:[\[\].]|%5[bd])[\w\[\].%]{0,200})?`

var (
	inPart    = lazy.Regexp(restOfName + `"(?:;[^\r\n]{0,999})?\r?\n(?:[^\r\n]+\r?\n){0,8}\r?\n`)
	inTag     = lazy.Regexp(`^(?:\s(?:[^<>]{0,999}[^/<>])?)?>`)
	inForm    = lazy.Regexp(restOfName + `=`)
	inObject  = lazy.Regexp(`^(?:["'][\s+]*(?::|=>)[\s+]*|:[ \t]+|[ \t]+=[ \t]*|:(["'{\[]))`)
	inBlock   = lazy.Regexp(`^:[ \t]*\r?\n[ \t]+((?:[^\n]*\n[ \t]+)*[^\r\n]*)`)
	tagStart  = lazy.Regexp(`<((?:[\w.-]+:)?)$`)
	formValue = lazy.Regexp(`[&\r\n]|;?\s+[\w-]+=|$`) // its end
)

// inText finds fields in forms, queries, XML, YAML, and what only resembles JSON: several values, a cut one, or a log line.
func (f *Names) inText(text []byte) (all []Edit) {
	lower := lowered(text)
	done := map[int32]int{} // by name: the end of its latest value
	for from, c := range lower {
		if from%checkEvery == 0 && f.givesUp() {
			return nil
		}
		if f.first[c] == 0 || !beginsWord(lower, from) {
			continue
		}
		for name, length := range f.beginning(lower[from:]) {
			if from < done[name] {
				continue
			}
			if f.givesUp() {
				return nil
			}
			if e, ok := afterName(text, lower, from, from+length); ok {
				all = append(all, e)
				done[name] = e.To
			}
		}
	}
	return all
}

func beginsWord(text []byte, i int) bool {
	return i == 0 || !inWord(text[i-1]) || bytes.HasSuffix(text[:i], []byte("%5b"))
}

// words returns the places at which a word of a text begins with prefix.
func words(text []byte, prefix string) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		for to := 0; ; {
			n := bytes.Index(text[to:], []byte(prefix))
			if n < 0 {
				return
			}
			from := to + n
			to = from + len(prefix)
			if beginsWord(text, from) && !yield(from, to) {
				return
			}
		}
	}
}

// afterName returns the edit for the value that follows the name from..to, if there is one.
func afterName(text, lower []byte, from, to int) (e Edit, ok bool) {
	before, rest := lower[max(0, from-100):from], lower[to:]
	until := func(start int, end string) Edit {
		value, _, _ := bytes.Cut(lower[start:], []byte(end))
		return Edit{start, start + len(value), Redacted, string(text[start:][:len(value)])}
	}
	if m := inPart.Find(rest); m != nil && bytes.Contains(before, []byte("form-data")) {
		return until(to+len(m), "\r\n--"), true
	}
	if bytes.HasSuffix(before, []byte("<")) || bytes.HasSuffix(before, []byte(":")) { // inTag is slow in prose
		if m, tag := inTag.Find(rest), tagStart.FindSubmatch(before); m != nil && tag != nil {
			return until(to+len(m), "</"+string(tag[1])+string(lower[from:to])+">"), true
		}
	}
	if m := inForm.Find(rest); m != nil {
		start := to + len(m)
		if bytes.HasPrefix(text[start:], []byte(`"`)) {
			return valueAt(text, start), true
		}
		value := text[start:][:formValue.FindIndex(text[start:])[0]]
		return Edit{start, start + len(value), Redacted, formDecoded(value)}, true
	}
	if m := inBlock.FindSubmatchIndex(rest); m != nil {
		return Edit{From: to + m[2], To: to + m[3], StandIn: Redacted}, true
	}
	if m := inObject.FindSubmatch(rest); m != nil { // its group belongs to the value
		return valueAt(text, to+len(m[0])-len(m[1])), true
	}
	return e, false
}

func formDecoded(value []byte) string {
	if text, err := url.QueryUnescape(string(value)); err == nil {
		return text
	}
	return string(value)
}

// lowered changes only ASCII, so that each byte keeps its place.
func lowered(text []byte) []byte {
	lower := bytes.Clone(text)
	for i, c := range lower {
		if c >= 'A' && c <= 'Z' {
			lower[i] = c + 'a' - 'A'
		}
	}
	return lower
}

func inWord(c byte) bool { return c == '_' || c >= '0' && c <= '9' || c|0x20 >= 'a' && c|0x20 <= 'z' }

// inBase64 redacts a text that is all Base64, and encodes it again.
func inBase64(text []byte, find func(plain []byte) []Edit) []Edit {
	if bytes.ContainsAny(text[:min(len(text), 16)], " .:,{") { // most texts, so do not copy them
		return nil
	}
	for _, alphabet := range []*base64.Encoding{base64.StdEncoding, base64.URLEncoding, base64.RawURLEncoding} {
		if plain, err := alphabet.AppendDecode(nil, text); err == nil {
			all := find(plain)
			if len(all) == 0 {
				return nil
			}
			return []Edit{{To: len(text), StandIn: alphabet.EncodeToString(Apply(plain, all)), Value: all[0].Value}}
		}
	}
	return nil
}

// inTable reports whether a field is a column of CSV.
func (f *Names) inTable(text []byte) bool {
	head, rows, _ := bytes.Cut(text, []byte("\n"))
	if len(bytes.TrimSpace(rows)) == 0 {
		return false
	}
	columns := strings.FieldsFunc(string(head), func(r rune) bool { return strings.ContainsRune(",;|\t", r) })
	return slices.ContainsFunc(columns, func(c string) bool { return f.Has(strings.Trim(c, "\ufeff\"' \r")) })
}

// inBinary reports whether a field may be in bytes that are not UTF-8 text, such as MessagePack, UTF-16 or gzip.
func (f *Names) inBinary(data []byte) bool {
	if !isBinary(data) || isMedia(data) { // any large file has a short name by chance
		return false
	}
	if z, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
		if data, err = io.ReadAll(io.LimitReader(z, maxUnpacked)); err != nil || len(data) == maxUnpacked {
			return true
		}
	}
	return f.occurIn(bytes.ReplaceAll(data, []byte{0}, nil))
}

func isBinary(data []byte) bool { return !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0 }

func isMedia(data []byte) bool {
	kind, _, _ := strings.Cut(http.DetectContentType(data), "/")
	return kind == "image" || kind == "audio" || kind == "video"
}

func (f *Names) occurIn(data []byte) bool {
	lower := lowered(data)
	for i, c := range lower {
		if i%checkEvery == 0 && f.givesUp() {
			return true
		}
		if f.first[c] == 0 {
			continue
		}
		for range f.beginning(lower[i:]) {
			return true
		}
	}
	return false
}
