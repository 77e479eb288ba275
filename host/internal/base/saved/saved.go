// Package saved reads text as people save it. Editors and shells add a byte order mark, write UTF-16, or end lines with
// CRLF. Every reader of a file that a person wrote goes through this package, so that one rule holds for all of them.
//
// Errors never show the text, because it may be a secret. They continue a sentence that begins with the file's name.
package saved

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"unicode/utf16"
	"unicode/utf8"
)

// ErrNotUTF8 means that a text has bytes of an encoding that does not name itself. To guess it could change a letter.
var ErrNotUTF8 = errors.New("is not UTF-8, but perhaps Windows-1252; save the file as UTF-8")

const byteOrderMark = "\ufeff"

// encoding is a form of Unicode with units of several bytes.
type encoding struct {
	name  string
	mark  string
	width int
	order binary.ByteOrder
}

// UTF-32 comes first, because one of its marks begins like one of UTF-16.
var encodings = []encoding{
	{"UTF-32", "\xff\xfe\x00\x00", 4, binary.LittleEndian},
	{"UTF-32", "\x00\x00\xfe\xff", 4, binary.BigEndian},
	{"UTF-16", "\xff\xfe", 2, binary.LittleEndian},
	{"UTF-16", "\xfe\xff", 2, binary.BigEndian},
}

// Text returns data as UTF-8 without a byte order mark. Line ends stay as they are. With ErrNotUTF8 it still returns
// the text, for callers that do not mind such bytes in a comment.
func Text(data []byte) (text []byte, err error) {
	text = data
	if e, ok := encodingOf(data); ok {
		if text, err = e.decode(data); err != nil {
			return nil, err
		}
	}
	text = bytes.TrimLeft(text, byteOrderMark) // a tool that does not know the mark may have added a second one
	if utf8.Valid(text) {
		return text, nil
	}
	n := 0
	for line := range bytes.Lines(text) {
		if n++; !utf8.Valid(line) {
			break
		}
	}
	return text, fmt.Errorf("has a letter in line %d that %w", n, ErrNotUTF8)
}

// Lines is Text with LF at the end of each line.
func Lines(data []byte) ([]byte, error) {
	text, err := Text(data)
	if before, _, zero := bytes.Cut(text, []byte{0}); zero {
		return nil, fmt.Errorf("has zero bytes in line %d, as if UTF-16 was appended with PowerShell's >>; "+
			"write that part again, and save the file as UTF-8", 1+bytes.Count(before, []byte("\n")))
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n")), err
}

// PEM is Lines for certificates and keys. The text between them may have any encoding. In files that were joined, a byte
// order mark would hide the next one.
func PEM(data []byte) ([]byte, error) {
	text, err := Lines(data)
	if err != nil && !errors.Is(err, ErrNotUTF8) {
		return nil, err
	}
	return bytes.ReplaceAll(text, []byte(byteOrderMark), nil), nil
}

// ReadFile returns the Lines of a file. Its errors name the file.
func ReadFile(name string) ([]byte, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	text, err := Lines(data)
	if err != nil {
		return text, fmt.Errorf("%s %w", name, err)
	}
	return text, nil
}

// Form says how data is encoded unless that is plain UTF-8, such as "is UTF-16". It is "" for plain UTF-8, and for data
// without a sign of an encoding. Form is for bytes that must stay as they are, such as a payload.
func Form(data []byte) string {
	if e, ok := encodingOf(data); ok {
		return "is " + e.name
	}
	if bytes.HasPrefix(data, []byte(byteOrderMark)) {
		return "begins with a byte order mark"
	}
	return ""
}

func encodingOf(data []byte) (encoding, bool) {
	for _, e := range encodings {
		if bytes.HasPrefix(data, []byte(e.mark)) {
			return e, true
		}
	}
	for _, e := range encodings {
		if e.fits(data) {
			return e, true
		}
	}
	return encoding{}, false
}

// fits recognises a text without a mark: it has no control characters, and at least two thirds of it are ASCII.
func (e encoding) fits(data []byte) bool {
	if len(data) < 2*e.width || len(data)%e.width != 0 || bytes.IndexByte(data, 0) < 0 {
		return false
	}
	ascii := 0
	for i := 0; i < len(data); i += e.width {
		switch r := e.unit(data[i:]); {
		case r < ' ' && r != '\t' && r != '\n' && r != '\r':
			return false
		case r < utf8.RuneSelf:
			ascii++
		}
	}
	return 3*ascii >= 2*len(data)/e.width
}

func (e encoding) unit(data []byte) rune {
	if e.width == 2 {
		return rune(e.order.Uint16(data))
	}
	return rune(e.order.Uint32(data))
}

func (e encoding) decode(data []byte) ([]byte, error) {
	text := make([]byte, 0, len(data)/e.width)
	for len(data) >= e.width {
		r, size := e.unit(data), e.width
		if e.width == 2 && utf16.IsSurrogate(r) && len(data) >= 4 {
			if pair := utf16.DecodeRune(r, e.unit(data[2:])); pair != utf8.RuneError {
				r, size = pair, 4
			}
		}
		if !utf8.ValidRune(r) {
			break
		}
		text, data = utf8.AppendRune(text, r), data[size:]
	}
	if len(data) > 0 {
		return nil, fmt.Errorf("begins as %s, but is cut off or has another encoding from line %d on; save the file as UTF-8",
			e.name, 1+bytes.Count(text, []byte("\n")))
	}
	return text, nil
}
