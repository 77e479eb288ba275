package operate

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/store/causes"
)

func TestLinesOfACause(t *testing.T) {
	first, second := causes.Version{Digest: "a", Lines: []int{3}}, causes.Version{Digest: "b", Lines: []int{3, 4}, MoreLines: true, Truncated: true}
	for want, c := range map[string]causes.Cause{
		"x at f (h.js:3)":                       {Text: "x at f (h.js:3)", Versions: []causes.Version{first}},
		"x at f (h.js:…) (line 3 in version a)": {Text: "x at f (h.js:…)", Versions: []causes.Version{first}},
		"x (line 3 in version a; lines 3, 4 and others in version b, which fails at more lines than the one before)": {
			Text: "x", Versions: []causes.Version{first, second}},
	} {
		if got := causeText(c); got != want {
			t.Errorf("causeText() = %q, want %q", got, want)
		}
	}
}
