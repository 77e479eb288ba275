package records

import (
	"encoding/hex"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/redact"
)

// inPieces returns a record in which two connections write and read a text in turns.
func inPieces(text string, size int) (r engine.Record) {
	for piece := range slices.Chunk([]byte(text), size) {
		for _, target := range []string{"a:1/1", "a:1/2"} {
			r.Calls = append(r.Calls,
				engine.OutsideCall{Name: "tcp_write", Target: target, Body: piece, Answer: &engine.Answer{}},
				engine.OutsideCall{Name: "tcp_read", Target: target, Answer: &engine.Answer{Body: piece}})
		}
	}
	return r
}

func TestValuesSplitBetweenCalls(t *testing.T) {
	const secret = "XYZZYXXYZ"
	d := redact.New([]string{"card"}, map[string]string{"key": secret})
	for _, tc := range []struct {
		text, letters string // no piece may keep one of the letters
		returns       bool
	}{
		{"$9\r\n" + secret + secret + "\r\n", secret, true},
		{"+" + hex.EncodeToString([]byte(secret)) + "\r\n", "589", false},
		{`+{"card":"777777","other":"777777"}`, "7", false},
	} {
		for size := 1; size <= len(tc.text); size++ {
			original := inPieces(tc.text, size)
			r := original
			d.Redact(&r)
			if !reflect.DeepEqual(original, inPieces(tc.text, size)) {
				t.Fatal("the original has changed")
			}
			for _, c := range r.Calls {
				if got := string(c.Body) + string(c.Answer.Body); got == "" || strings.ContainsAny(got, tc.letters) {
					t.Fatalf("%q in pieces of %d: %s has %q", tc.text, size, c.Name, got)
				}
			}
			again := r
			if d.Reveal(&again); tc.returns && !reflect.DeepEqual(again.Calls, original.Calls) {
				t.Fatalf("pieces of %d: a replay gets other bytes", size)
			}
			if d.Redact(&again); Compare(&r, &again) != nil {
				t.Fatalf("%q in pieces of %d: %v", tc.text, size, Compare(&r, &again))
			}
		}
	}
}
