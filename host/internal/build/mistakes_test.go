package build

import (
	"errors"
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build/report"
)

func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"a.ts:2:34: Unexpected \";\"\nmy lib/u.ts:1:7: x: y":                                           `[{a.ts 2 34 Unexpected ";"} {my lib/u.ts 1 7 x: y}]`,
		"SyntaxError: '(' was never closed at d.py:2:12":                                               "[{d.py 2 12 SyntaxError: '(' was never closed}]",
		"c.js: an instance cannot start: Error: at noon at <anonymous> (l/c.js:2)":                     "[{l/c.js 2 0 Error: at noon}]",
		"e.js: an instance cannot start: Error: no db at example.com:5432\nmore at f (e %281%29.js:4)": "[{e (1).js 4 0 Error: no db at example.com:5432\nmore}]",
		"no handler": "[{ 0 0 no handler}]",
	} {
		if got := fmt.Sprint(Mistakes(errors.New(text), report.Report{})); got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
	found := report.Report{Obstacles: []report.Obstacle{{What: "a warning"}, {What: "x is missing", Remedy: "add it", Where: "a.js:3", Fatal: true}}}
	if got := fmt.Sprint(Mistakes(found.Err(), found)); got != "[{a.js 3 0 x is missing; add it}]" {
		t.Errorf("an obstacle gives %q", got)
	}
}
