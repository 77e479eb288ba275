package lazy

import "testing"

func TestRegexpIsCompiledAtItsFirstUse(t *testing.T) {
	panics := func(f func()) (did bool) {
		defer func() { did = recover() != nil }()
		f()
		return false
	}
	if !panics(func() { Regexp(`(`) }) {
		t.Error("Regexp() accepts a mistake in a test, want a panic")
	}
	inTests = false
	defer func() { inTests = true }()
	wrong := Regexp(`(`)
	if !panics(func() { wrong.MatchString("") }) {
		t.Error("MatchString() accepts a mistake, want a panic")
	}
	if got := Regexp(`b+`).FindString("abbc"); got != "bb" {
		t.Errorf("FindString() = %q, want bb", got)
	}
}
