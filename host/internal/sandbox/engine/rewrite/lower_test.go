package rewrite_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// FuzzLower checks that a valid module is refused with a reason, or stays valid.
func FuzzLower(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, wasm []byte) {
		lowered, err := rewrite.Lower(wasm)
		if err != nil {
			if !known(err) {
				t.Fatalf("undocumented kind of error: %v", err)
			}
			return
		}
		core, _, err := rewrite.Strip(wasm)
		if err != nil {
			t.Fatal(err)
		}
		if err := compiles(t.Context(), lowered.Code); err != nil && compiles(t.Context(), core) == nil {
			t.Fatalf("a valid module is lowered to an invalid one: %v", err)
		}
	})
}
