package golang

import (
	"go/token"
	"slices"
	"strings"
	"testing"
)

func TestCalledAtStart(t *testing.T) {
	s := parse("a.go", `package lib
var pages = func() int { return arena.grow() }()
var later = func() { inLiteral() }
func init() { helper() }
func helper() { reserve() }
func Job() { onlyInJob() }
`)
	got := calledAtStart([]*source{s}, []string{"Arena.grow", "inLiteral", "onlyInJob", "reserve"})
	if want := []string{"Arena.grow", "reserve"}; !slices.Equal(got, want) {
		t.Errorf("calledAtStart() = %v, want %v", got, want)
	}
}

func TestDropValue(t *testing.T) {
	for declaration, want := range map[string]bool{
		"const a = unix.X":                    true,
		"var a unix.X":                        true,
		"const (a = unix.X; b = 1)":           true,
		"const (a = unix.X + iota; b)":        false,
		"var a = register(unix.X)":            false,
		"type a unix.X":                       false,
		"func init() { var a = unix.X; a() }": false,
	} {
		text := "package lib\n" + declaration
		s := parse("a.go", text)
		got := dropValue(compileError{file: s, pos: s.FileStart + token.Pos(strings.Index(text, "unix.X"))})
		if got != want || (len(s.edits) > 0) != want {
			t.Errorf("dropValue() of %q = %t with %d edits, want %t", declaration, got, len(s.edits), want)
		}
	}
}
