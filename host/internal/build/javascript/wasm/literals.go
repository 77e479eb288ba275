package wasm

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/engine/rewrite"
)

// This file finds the modules that are written into the code, as esbuild prints it.

const (
	base64Header = "AGFzbQEAAA"
	// maxOptional is the size up to which a package's list of numbers is an optional module, in bytes.
	maxOptional = 512
	maxUnpacked = 64 << 20
)

// literals has how a module may begin, and what reads the code from there. That returns nil or other bytes if it is
// not one.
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
	numbers = regexp.MustCompile(`0,` + gap + `97,` + gap + `115,` + gap + `109(?:,` + gap + `\d+)*`)
	gaps    = regexp.MustCompile(gap)
)

// gap is space and comments.
const gap = `(?:\s|//.*\n|/\*(?s:.*?)\*/)*`

func (f *Finder) findInCode(s guest.Script) {
	add := func(wasm []byte, at int, inNumbers bool) {
		from := sourceAt(s, at)
		if !bytes.HasPrefix(wasm, []byte(rewrite.Header)) || f.isLeftOut(from) {
			return
		}
		if whole, ok := f.tickets.Load(digestOf(wasm)); ok {
			f.index.Tickets[digestOf(wasm)] = f.add(module{wasm: whole.([]byte), from: from})
			return
		}
		isProbe := len(wasm) == len(rewrite.Header) || (inNumbers && len(wasm) <= maxOptional)
		f.add(module{wasm: wasm, from: from, optional: isProbe && !f.isAuthors(from)})
	}
	code := string(s.Code)
	for _, l := range literals {
		for _, at := range offsets(s.Code, l.start) {
			add(l.read(code[at:]), at, false)
		}
	}
	for _, at := range numbers.FindAllStringIndex(code, -1) {
		var wasm []byte
		if json.Unmarshal([]byte("["+gaps.ReplaceAllString(code[at[0]:at[1]], "")+"]"), &wasm) == nil {
			add(wasm, at[0], true)
		}
	}
}

// offsets returns where a text begins in the code.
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

// digits returns the beginning of the code that could be base64.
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

// packed returns a function that reads a string with compressed bytes in base64.
func packed[R io.Reader](open func(io.Reader) (R, error)) func(string) []byte {
	return func(code string) []byte {
		r, err := open(bytes.NewReader(fromBase64(code[1:])))
		if err != nil {
			return nil
		}
		return orNil(io.ReadAll(io.LimitReader(r, maxUnpacked)))
	}
}

// fromString reads a string with one character for each byte, as Emscripten writes it.
func fromString(code string) (b []byte) {
	quote, rest := code[0], code[1:]
	for len(rest) > 1 && rest[0] != quote {
		// Go has the other escapes too.
		if i := strings.IndexByte("0\"'`$/", rest[1]); rest[0] == '\\' && i >= 0 {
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
