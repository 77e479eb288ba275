package bulk

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"unicode/utf16"
	"unicode/utf8"
)

// Text travels as UTF-8, in which half a surrogate pair is written like a character. QuickJS reads and writes that.

// encoders turn bytes into text. Six bytes become at most `grown`.
var encoders = map[string]struct {
	grown  int
	append func(dst, src []byte) []byte
}{
	"base64":    {8, base64.StdEncoding.AppendEncode},
	"base64url": {8, base64.RawURLEncoding.AppendEncode},
	"hex":       {12, hex.AppendEncode},
	"latin1": {12, func(dst, src []byte) []byte {
		for _, b := range src {
			dst = utf8.AppendRune(dst, rune(b))
		}
		return dst
	}},
	"ascii": {6, func(dst, src []byte) []byte {
		for _, b := range src {
			dst = append(dst, b&0x7f)
		}
		return dst
	}},
	"utf16le": {9, func(dst, src []byte) []byte {
		for ; len(src) >= 2; src = src[2:] {
			r := rune(binary.LittleEndian.Uint16(src))
			if utf16.IsSurrogate(r) {
				dst = append(dst, 0xed, 0x80|byte(r>>6)&0x3f, 0x80|byte(r)&0x3f)
			} else {
				dst = utf8.AppendRune(dst, r)
			}
		}
		return dst
	}},
}

func encode(w *Worker, a []arg, body []byte) ([]byte, error) {
	if a[0].word == "utf8" {
		return w.repair(body)
	}
	e, ok := encoders[a[0].word]
	if !ok {
		return nil, lacks("the encoding", a[0].word)
	}
	out, err := w.room((len(body)/6 + 1) * e.grown)
	if err != nil {
		return nil, err
	}
	for p := range w.pieces(body) {
		out = e.append(out, p)
	}
	return out, nil
}

// repair replaces each broken beginning of a character with one U+FFFD, as the Encoding standard says.
func (w *Worker) repair(text []byte) ([]byte, error) {
	out := &output{w: w}
	var part []byte
	for ; len(text) > 0; w.run.Yield() {
		for part = part[:0]; len(text) > 0 && len(part) < piece; {
			r, n := utf8.DecodeRune(text)
			for r == utf8.RuneError && n < len(text) && !utf8.FullRune(text[:n+1]) {
				n++
			}
			part = utf8.AppendRune(part, r)
			text = text[n:]
		}
		if _, err := out.Write(part); err != nil {
			return nil, err
		}
	}
	return out.bytes, nil
}

func decode(w *Worker, a []arg, body []byte) ([]byte, error) {
	switch name := a[0].word; name {
	case "base64", "base64url", "atob":
		return w.fromBase64(body, name == "atob")
	case "hex":
		return w.fromHex(body)
	case "latin1", "ascii", "btoa":
		return w.units(body, 1, name == "btoa")
	case "utf16le":
		return w.units(body, 2, false)
	}
	return nil, lacks("the encoding", a[0].word)
}

// fromHex ends before the first pair that is not two digits, as Node does.
func (w *Worker) fromHex(text []byte) ([]byte, error) {
	out, err := w.room(len(text) / 2)
	if err != nil {
		return nil, err
	}
	for p := range w.pieces(text) {
		if out, err = hex.AppendDecode(out, p); err != nil {
			break
		}
	}
	return out, nil
}

// units returns the lowest bytes of each of the text's UTF-16 units.
func (w *Worker) units(text []byte, width int, onlyLatin1 bool) ([]byte, error) {
	out, err := w.room(len(text)*width + 1)
	if err != nil {
		return nil, err
	}
	put := func(r rune) { out = append(out, byte(r), byte(r>>8))[:len(out)+width] }
	for i := 1; len(text) > 0; i++ {
		r, n := utf8.DecodeRune(text)
		if text[0] == 0xed && len(text) >= 3 {
			r, n = 0xd000|rune(text[1]&0x3f)<<6|rune(text[2]&0x3f), 3
		}
		if r > 0xff && onlyLatin1 {
			return nil, errors.New("the string contains characters outside of the Latin1 range")
		}
		if r > 0xffff {
			var high rune
			high, r = utf16.EncodeRune(r)
			put(high)
		}
		put(r)
		if text = text[n:]; i%piece == 0 {
			w.run.Yield()
		}
	}
	return out, nil
}

var errBase64 = errors.New("the string to be decoded is not correctly encoded")

// fromBase64 is strict like atob, which only skips white space. Or it is like Node's Buffer, which takes both
// alphabets, skips all other characters, and ends at the padding.
func (w *Worker) fromBase64(text []byte, strict bool) ([]byte, error) {
	out, err := w.room(len(text)/4*3 + 3)
	if err != nil {
		return nil, err
	}
	if !strict {
		text, _, _ = bytes.Cut(text, []byte("="))
	}
	digits := make([]byte, 0, min(len(text), piece+3))
	padding := 0
	for p := range w.pieces(text) {
		for _, c := range p {
			switch digit := base64Digits[c]; {
			case digit != 0 && (!strict || digit == c && padding == 0):
				digits = append(digits, digit)
			case c == '=':
				padding++
			case strict && c != ' ' && c != '\t' && c != '\n' && c != '\f' && c != '\r':
				return nil, errBase64
			}
		}
		whole := len(digits) &^ 3
		if out, err = base64.RawStdEncoding.AppendDecode(out, digits[:whole]); err != nil {
			return nil, err
		}
		digits = append(digits[:0], digits[whole:]...)
	}
	if strict && (len(digits) == 1 || padding > 2 || padding > 0 && len(digits)+padding != 4) {
		return nil, errBase64
	}
	if len(digits) == 1 {
		return out, nil
	}
	return base64.RawStdEncoding.AppendDecode(out, digits)
}

// base64Digits maps the digits of both alphabets to the standard one.
var base64Digits = func() [256]byte {
	digits := [256]byte{'-': '+', '_': '/'}
	for _, c := range []byte("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/") {
		digits[c] = c
	}
	return digits
}()
