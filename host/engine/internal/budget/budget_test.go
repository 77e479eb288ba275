package budget_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/engine/internal/budget"
)

// share is so large that the process's own memory does not matter.
const share = 1 << 40

// An image takes room from runs, and counts as really used, until it is removed.
func TestImageCounts(t *testing.T) {
	b := budget.New(3*share, slog.New(slog.DiscardHandler))
	if !b.Take(share, 0) {
		t.Fatal("no room for the first run")
	}
	b.AddImage(4*share, "table")
	if took, exceeded := b.Take(share, 0), b.Exceeded(time.Now()); took || !exceeded {
		t.Errorf("with the image: room for a second run %t, limit exceeded %t", took, exceeded)
	}
	b.RemoveImage(4 * share)
	if took, exceeded := b.Take(share, 0), b.Exceeded(time.Now()); !took || exceeded {
		t.Errorf("without the image: room for a second run %t, limit exceeded %t", took, exceeded)
	}
}
