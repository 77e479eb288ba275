package saved_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/saved"
)

func encode(t *testing.T, order binary.ByteOrder, units any) string {
	t.Helper()
	data, err := binary.Append(nil, order, units)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestEveryFormGivesTheSameLines(t *testing.T) {
	const want = "greeting = \"Grüße 🙂\"\n\tnext = 1\n"
	for _, end := range []string{"\n", "\r\n", "\r"} {
		for _, mark := range []string{"", "\ufeff", "\ufeff\ufeff"} {
			text := mark + strings.ReplaceAll(want, "\n", end)
			forms := map[string]string{text: ""}
			if mark != "" {
				forms[text] = "begins with a byte order mark"
			}
			for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
				forms[encode(t, order, utf16.Encode([]rune(text)))] = "is UTF-16"
				forms[encode(t, order, []rune(text))] = "is UTF-32"
			}
			for data, form := range forms {
				if got, err := saved.Lines([]byte(data)); string(got) != want || err != nil {
					t.Errorf("%q: got %q, %v", data, got, err)
				}
				if got := saved.Form([]byte(data)); got != form {
					t.Errorf("%q %s, want that it %s", data, got, form)
				}
			}
		}
	}
}

func TestErrorsNameTheCause(t *testing.T) {
	for data, want := range map[string]string{
		"a\nGr\xfc\xdfe\n":               "line 2 that is not UTF-8",
		"\xff\xfea\x00\n\x00b":           "begins as UTF-16, but is cut off or has another encoding from line 2",
		"\xff\xfe\x3d\xd8a\x00":          "begins as UTF-16",
		"FIRST=1\nB\x00=\x002\x00\n\x00": "zero bytes in line 2",
	} {
		if _, err := saved.Lines([]byte(data)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", data, err, want)
		}
	}
}

func TestTextKeepsLineEndsAndUnknownBytes(t *testing.T) {
	got, err := saved.Text([]byte("\ufeff\xfca\r\nb"))
	if string(got) != "\xfca\r\nb" || !errors.Is(err, saved.ErrNotUTF8) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestJoinedPEM(t *testing.T) {
	got, err := saved.PEM([]byte("\ufeffone\r\n\xfc\n\ufefftwo\r\n"))
	if string(got) != "one\n\xfc\ntwo\n" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func FuzzLines(f *testing.F) {
	for _, seed := range []string{"a\r\n", "\xff\xfea\x00", "\x00\x00\xfe\xff\x00\x00\x00a", "a\x00b\x00", "\xfe\xff\xd8\x3d"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		text, err := saved.Lines(data)
		if err != nil {
			return
		}
		if again, err := saved.Lines(text); !utf8.Valid(text) || !bytes.Equal(again, text) || err != nil {
			t.Errorf("%q became %q, then %q, %v", data, text, again, err)
		}
	})
}
