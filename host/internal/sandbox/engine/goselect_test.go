package engine_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Messages that begin with the same memory image make different choices in select. This depends on the layout of the
// runtime, so run it with each new version of Go.
func TestGoSelectDiffers(t *testing.T) {
	m := started(t, cachingEngine(t, engine.Options{}), goGuest(t, "native"), engine.Config{Timeout: time.Minute})
	seen := map[string]bool{}
	for range 4 {
		choices := string(run(m, "select").Output)
		if len(choices) != 64 || seen[choices] {
			t.Errorf("the choices %q after %v", choices, seen)
		}
		seen[choices] = true
	}
}
