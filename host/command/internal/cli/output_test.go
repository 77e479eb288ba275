package cli

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

// Text from producers cannot send control characters to a terminal or reverse its direction.
func TestOutputIsPlain(t *testing.T) {
	const text = "a\x1b[2J\u009b31m\u202egpj.exe\u200b\U000e0041\u2028é😀\x7fz"
	if got, want := Printable(text), "a·[2J·31m·gpj.exe···é😀·z"; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
	var b bytes.Buffer
	if err := JSONLine(&b, text); err != nil {
		t.Fatal(err)
	}
	if want := `"a\u001b[2J\u009b31m\u202egpj.exe\u200b\udb40\udc41\u2028é😀\u007fz"` + "\n"; b.String() != want {
		t.Errorf("as JSON %s, want %s", &b, want)
	}
	var back string
	if err := json.Unmarshal(b.Bytes(), &back); err != nil || back != text {
		t.Errorf("read back as %q, %v", back, err)
	}
}

// A long id does not widen its column in every row.
func TestTableCutsCells(t *testing.T) {
	long := strings.Repeat("ü", 255)
	var b strings.Builder
	err := Table(&b, "ID TEXT", func(add func(...any)) {
		add(long, long)
		add("short", "text")
	})
	lines := strings.Split(b.String(), "\n")
	if err != nil || len([]rune(lines[0])) != maxCell+2+len("TEXT") || !strings.HasSuffix(lines[1], "…  "+long) {
		t.Errorf("%v\n%s", err, b.String())
	}
}

func TestLinesOfAnErrorAreMarked(t *testing.T) {
	const want = "busy\n    | to fix it: rm x\u00b7\n    | \n    | end"
	if got := Marked("busy\nto fix it: rm x\r\n\nend\n"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestJoinersStayInTheirWords(t *testing.T) {
	const words = "می\u200cخواهم 👩\u200d💻 "
	if got, want := Printable(words+"ad\u200dmin é\u200d\u200d"), words+"ad·min é\u200d·"; got != want {
		t.Errorf("Printable() = %+q, want %+q", got, want)
	}
}
