package wasm

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"io"
	"strconv"
	"strings"
	"unicode"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// This file finds the modules that the code contains as literals, in the forms in which esbuild prints literals.

const (
	base64Header = "AGFzbQEAAA"
	// maxOptional is the size in bytes up to which a module that a package writes as a list of numbers counts as optional.
	maxOptional = 512
	maxUnpacked = 64 << 20
)

// literals lists the texts with which a module's literal can begin, each with a function that decodes the literal from
// there. If the literal is no module, the function returns nil or bytes without a module's header.
var literals = []struct {
	start string
	read  func(code string) []byte
}{
	{base64Header, fromBase64},
	{"0061736d01000000", fromHex},
	{`"H4sI`, packed(gzip.NewReader)},
	{`"eJ`, packed(zlib.NewReader)},
	{`"eN`, packed(zlib.NewReader)},
	{`"\0asm`, fromString},
	{`'\0asm`, fromString},
	{"`\\0asm", fromString},
}

var (
	numbers = lazy.Regexp(`0,` + gap + `97,` + gap + `115,` + gap + `109(?:,` + gap + `\d+)*`)
	gaps    = lazy.Regexp(gap)
)

// gap matches the white space and the comments between two numbers.
const gap = `(?:\s|//.*\n|/\*(?s:.*?)\*/)*`

func (f *Finder) findInCode(s guest.Script) {
	add := func(wasm []byte, at int, inNumbers bool) {
		from := sourceAt(s, at)
		if !bytes.HasPrefix(wasm, []byte(rewrite.Header)) || f.isLeftOut(from) {
			return
		}
		if whole, ok := f.stubs.Load(digestOf(wasm)); ok {
			f.index.Stubs[digestOf(wasm)] = f.add(module{wasm: whole.([]byte), from: from})
			return
		}
		isProbe := len(wasm) == len(rewrite.Header) || (inNumbers && len(wasm) <= maxOptional)
		f.add(module{wasm: wasm, from: from, optional: isProbe && !f.isAuthors(from)})
	}
	code := string(s.Code)
	for _, l := range literals {
		for _, at := range offsets(s.Code, l.start) {
			if !insidePacked(code, at) {
				add(l.read(code[at:]), at, false)
			}
		}
	}
	for _, at := range numbers.FindAllStringIndex(code, -1) {
		var wasm []byte
		if json.Unmarshal([]byte("["+gaps.ReplaceAllString(code[at[0]:at[1]], "")+"]"), &wasm) == nil {
			add(wasm, at[0], true)
		}
	}
}

// insidePacked reports whether an offset is that of a module which gzip has stored without compression. Its header then
// shows in the packed literal, after the 15 bytes with which gzip begins.
func insidePacked(code string, at int) bool {
	const before = len(`"`) + 15*4/3
	return at >= before && strings.HasPrefix(code[at-before:], `"H4sI`)
}

// offsets returns the offsets of all occurrences of a text in the code.
func offsets(code []byte, text string) (all []int) {
	for from := 0; ; from += len(text) {
		n := bytes.Index(code[from:], []byte(text))
		if n < 0 {
			return all
		}
		from += n
		all = append(all, from)
	}
}

// digits returns the longest prefix of the code that could consist of base64 or hexadecimal digits.
func digits(code string) string {
	rest := strings.TrimLeftFunc(code, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) || r == '+' || r == '/' })
	return code[:len(code)-len(rest)]
}

func orNil(b []byte, err error) []byte {
	if err != nil {
		return nil
	}
	return b
}

func fromBase64(code string) []byte { return orNil(base64.RawStdEncoding.DecodeString(digits(code))) }
func fromHex(code string) []byte    { return orNil(hex.DecodeString(digits(code))) }

// packed returns a function that decodes a string literal with compressed bytes in base64. open starts the decompression.
func packed[R io.Reader](open func(io.Reader) (R, error)) func(string) []byte {
	return func(code string) []byte {
		r, err := open(bytes.NewReader(fromBase64(code[1:])))
		if err != nil {
			return nil
		}
		return orNil(io.ReadAll(io.LimitReader(r, maxUnpacked)))
	}
}

// fromString decodes a string literal that has one character for each byte, as Emscripten writes it.
func fromString(code string) (b []byte) {
	quote := code[0]
	rest := code[1:]
	for len(rest) > 1 && rest[0] != quote {
		// Handle the escapes that only JavaScript has. strconv knows all others.
		i := strings.IndexByte("0\"'`$/", rest[1])
		if rest[0] == '\\' && i >= 0 {
			b = append(b, "\x00\"'`$/"[i])
			rest = rest[2:]
			continue
		}
		r, _, tail, err := strconv.UnquoteChar(rest, 0)
		if err != nil {
			return nil
		}
		b = append(b, byte(r))
		rest = tail
	}
	return b
}
