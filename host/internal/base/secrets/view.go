package secrets

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// View is a text with one layer of escapes undone.
type View struct {
	Text []byte
	at   []int32 // for each byte of Text, and for its end: the place in the original
}

// Original returns where a part of the view is in the original text.
func (v View) Original(from, to int) (int, int) { return int(v.at[from]), int(v.at[to]) }

// Views returns the text without its backslash escapes, and without its percent escapes, if it has any.
func Views(text []byte) (views []View) {
	if v, ok := Unescaped(text); ok {
		views = append(views, v)
	}
	if v, ok := WithoutPercent(text); ok {
		views = append(views, v)
	}
	return views
}

// WithoutPercent undoes the percent escapes of URLs. ok is false if the text has none.
func WithoutPercent(text []byte) (v View, ok bool) { return decode(text, '%', percent) }

// WithoutEntities undoes the usual escapes of XML. ok is false if the text has none.
func WithoutEntities(text []byte) (v View, ok bool) { return decode(text, '&', entity) }

// Unescaped undoes the backslash escapes of JSON, Go, JavaScript and Python. ok is false if the text has none.
func Unescaped(text []byte) (v View, ok bool) { return decode(text, '\\', backslash) }

// decode calls escape at each sign. That appends what the escape means to out, and returns its length, or 0 without an escape.
func decode(text []byte, sign byte, escape func(out, text []byte) ([]byte, int)) (v View, ok bool) {
	if bytes.IndexByte(text, sign) < 0 {
		return v, false
	}
	v = View{make([]byte, 0, len(text)), make([]int32, 0, len(text)+1)}
	for i, n := 0, 0; i < len(text); i += n {
		if n = 0; text[i] == sign {
			v.Text, n = escape(v.Text, text[i:])
		}
		if n == 0 {
			v.Text, n = append(v.Text, text[i]), 1
		}
		for len(v.at) < len(v.Text) {
			v.at = append(v.at, int32(i))
		}
	}
	v.at = append(v.at, int32(len(text)))
	return v, len(v.Text) < len(text)
}

func percent(out, text []byte) ([]byte, int) {
	if b, ok := hexAfter(text, "%", 2); ok {
		return append(out, byte(b)), 3
	}
	return out, 0
}

var entities = map[string]byte{"&quot;": '"', "&#34;": '"', "&apos;": '\'', "&#39;": '\'', "&lt;": '<', "&gt;": '>', "&amp;": '&'}

func entity(out, text []byte) ([]byte, int) {
	name := text[:1+bytes.IndexByte(text[:min(len(text), len("&quot;"))], ';')]
	if c, ok := entities[string(name)]; ok {
		return append(out, c), len(name)
	}
	return out, 0
}

func backslash(out, text []byte) ([]byte, int) {
	if b, ok := hexAfter(text, `\x`, 2); ok {
		return append(out, byte(b)), 4
	}
	if r, ok := hexAfter(text, `\u`, 4); ok {
		if low, ok := hexAfter(text[6:], `\u`, 4); ok && utf16.IsSurrogate(r) {
			return utf8.AppendRune(out, utf16.DecodeRune(r, low)), 12
		}
		return utf8.AppendRune(out, r), 6
	}
	if len(text) > 1 {
		if i := strings.IndexByte(`"'\/bfnrt`, text[1]); i >= 0 {
			return append(out, "\"'\\/\b\f\n\r\t"[i]), 2
		}
	}
	return out, 0
}

// hexAfter reads a number of so many hexadecimal digits that follows a prefix.
func hexAfter(text []byte, prefix string, digits int) (rune, bool) {
	if len(text) < len(prefix)+digits || string(text[:len(prefix)]) != prefix {
		return 0, false
	}
	n, err := strconv.ParseUint(string(text[len(prefix):][:digits]), 16, 16)
	return rune(n), err == nil
}
