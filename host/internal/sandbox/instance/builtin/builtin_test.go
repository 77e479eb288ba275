package builtin_test

import (
	"slices"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/instance/builtin"
)

func TestEachKindIsFoundByItsName(t *testing.T) {
	names := builtin.Names()
	for _, released := range []string{"fresh", "reuse", "worker"} {
		if !slices.Contains(names, released) {
			t.Errorf("Names() = %q, want %q among them", names, released)
		}
	}
	for _, name := range names {
		if k := builtin.Named(name); k.Name != name || k.New == nil {
			t.Errorf("Named(%q) = %+v, want a kind of that name with a function New", name, k)
		}
	}
	if got := builtin.Named("").Name; got != "fresh" {
		t.Errorf(`Named("") is %q, want the default kind "fresh"`, got)
	}
}
