package compile

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Stored images go by the identity, and builds from a clone may all have the same version.
func TestIdentityChangesWithTheRewriter(t *testing.T) {
	c := &Code{key: codeKey{level: rewrite.AnyCode}}
	if got, want := c.Identity(), rewrite.AnyCode.Revision(); !strings.Contains(got, want) {
		t.Errorf("Identity() = %q, want %q in it", got, want)
	}
}
