// Package textsearch finds a text that a person has typed or pasted in texts that programs have written.
//
// It ignores case, the Unicode form of accents, and the layout of JSON. It undoes the escapes of JSON, forms, URLs and XML. That is
// too slow for a million texts, so Query.MayOccurIn first looks at the raw bytes of many at once, and excludes most of them.
package textsearch

import (
	"bytes"
	"html"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
)

const (
	// maxEscapings is how often a text may have been escaped, as JSON within JSON is. Each time costs a pass over the text.
	maxEscapings = 4
	// excerptSide is how much of a text an excerpt has on each side of the query, in bytes.
	excerptSide = 40
)

// Query is a text to search for. Its methods may be called concurrently.
type Query struct {
	form []byte
	sieve
}

// New returns the query for a text. Spaces and invisible characters at its ends do not count.
func New(text string) *Query {
	text = strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
	form, _ := compared(composed([]byte(text)), math.MaxInt)
	if strings.ContainsFunc(text, isVariant) { // an empty sieve excludes nothing
		return &Query{form: form}
	}
	return &Query{form: form, sieve: newSieve(string(form))}
}

// isVariant reports whether a character is a rare twin of another one, such as the sign for ohm. The sieve does not know these.
func isVariant(r rune) bool { return r == 'ſ' || !norm.NFC.IsNormalString(string(r)) }

// Find reports whether a text has the query, and returns the text around it as one line.
func (q *Query) Find(text []byte) (excerpt string, found bool) {
	for range maxEscapings {
		if excerpt, found = q.findAsWritten(text); found {
			return excerpt, true
		}
		if view, ok := secrets.Unescaped(text); ok {
			text = view.Text
			continue
		}
		if bytes.IndexByte(text, '&') >= 0 && bytes.IndexByte(text, ';') >= 0 {
			if plain := entity.ReplaceAllFunc(text, withoutEntity); !bytes.Equal(plain, text) {
				text = plain
				continue
			}
		}
		inPath, hasPercent := secrets.WithoutPercent(text)
		if bytes.IndexByte(text, '+') < 0 {
			if !hasPercent {
				return "", false
			}
			text = inPath.Text
			continue
		}
		// A plus is a space in a form, but not in the path of a URL.
		if excerpt, found = q.findAsWritten(inPath.Text); hasPercent && found {
			return excerpt, true
		}
		text = bytes.ReplaceAll(text, []byte("+"), []byte(" "))
		if inForm, ok := secrets.WithoutPercent(text); ok {
			text = inForm.Text
		}
	}
	return q.findAsWritten(text)
}

// entity needs its semicolon. HTML does not, so it would take the parameter in a=1&copy=2 for a sign.
var entity = lazy.Regexp(`&#?\w{1,32};`)

func withoutEntity(text []byte) []byte { return []byte(html.UnescapeString(string(text))) }

func (q *Query) findAsWritten(text []byte) (excerpt string, found bool) {
	text = composed(text)
	form, _ := compared(text, math.MaxInt)
	at := bytes.Index(form, q.form)
	if at < 0 {
		return "", false
	}
	_, from := compared(text, at+1)
	_, size := utf8.DecodeLastRune(text[:from])
	from -= size
	_, to := compared(text, at+len(q.form))
	from, to = max(0, from-excerptSide), min(len(text), to+excerptSide)
	excerpt = strings.Join(strings.Fields(strings.ToValidUTF8(string(text[from:to]), "")), " ")
	if from > 0 {
		excerpt = "..." + excerpt
	}
	if to < len(text) {
		excerpt += "..."
	}
	return excerpt, true
}

// composed returns valid UTF-8, in which a letter and its accents are one character where Unicode has one.
func composed(text []byte) []byte {
	if !utf8.Valid(text) {
		text = bytes.ToValidUTF8(text, []byte("\ufffd"))
	}
	return norm.NFC.Bytes(text)
}

// compared returns the form in which texts are compared: without case, with one space for any white space, and without spaces beside
// the punctuation of JSON. It stops when the form has enough bytes, and returns how many bytes of the text it has read.
func compared(text []byte, enough int) (form []byte, read int) {
	form = make([]byte, 0, min(len(text), enough))
	last := ':' // so that spaces at the beginning are dropped
	for space := false; read < len(text) && len(form) < enough; {
		r, size := utf8.DecodeRune(text[read:])
		read += size
		if unicode.IsSpace(r) {
			space = true
			continue
		}
		if space && !isPunctuation(last) && !isPunctuation(r) {
			form = append(form, ' ')
		}
		switch {
		case r == dotAbove && last == 'i': // the lower case of İ in most languages
		case r == 'ß' || r == 'ẞ':
			form = append(form, "ss"...)
		default:
			r = unicode.ToLower(unicode.ToUpper(r)) // by way of the upper case, σ equals ς, and i equals ı
			form = utf8.AppendRune(form, r)
		}
		last, space = r, false
	}
	return form, read
}

const dotAbove = '\u0307'

func isPunctuation(r rune) bool {
	return r == ':' || r == ',' || r == '{' || r == '}' || r == '[' || r == ']'
}
