package compile

import (
	"reflect"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func TestMeteredModuleIsReadAsItWasWritten(t *testing.T) {
	outline := rewrite.Outline{
		Imports: []rewrite.Import{{Module: "a", Name: "b", Type: "() -> ()"}}, Exports: []rewrite.Export{{Name: "c", Index: 1}},
		Memory: &rewrite.Memory{}, ImportedFunctions: 1, Functions: 2,
	}
	want := metered{Trial: "trial", wasm: []byte("module"), Facts: Facts{
		Reading: check.Reading{Outline: outline, CallsHost: []bool{false}, InnerCost: 3},
		Shift:   2, NoImage: "why", Start: true, Globals: []string{"g"}, Alters: true,
		Data: []rewrite.Segment{{Offset: 7, Init: []byte("one")}, {Offset: 0, Init: []byte{}}, {Offset: 1 << 31, Init: []byte("three")}},
	}}
	content, err := want.encode()
	if err != nil {
		t.Fatal(err)
	}
	if got := decodeMetered(content); got == nil || !reflect.DeepEqual(*got, want) {
		t.Errorf("decodeMetered() = %+v, want %+v", got, want)
	}
	for size := range len(content) - len(want.wasm) {
		if got := decodeMetered(content[:size]); got != nil {
			t.Errorf("decodeMetered() of the first %d bytes = %+v, want nil", size, got)
		}
	}
}
