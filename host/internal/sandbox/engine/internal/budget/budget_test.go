package budget_test

import (
	"log/slog"
	"math"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/budget"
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

// However small instances are, they leave mappings for the rest of the process. Existing instances may still grow.
func TestMappingsAreLeft(t *testing.T) {
	maximum := sysmem.Mappings()
	if maximum > 1<<24 {
		t.Skip("the system has no low limit on mappings")
	}
	b, n := budget.New(share, slog.New(slog.DiscardHandler)), uint64(0)
	for n < maximum && b.Take(1, 0) {
		n++
	}
	if n < maximum/8 || n > maximum/5 || !b.Take(1, 1) {
		t.Fatalf("room for %d instances in %d mappings, or none to grow", n, maximum)
	}
	if b.GiveBack(2); !b.Take(1, 0) || b.Take(1, 0) {
		t.Error("the end of an instance did not make room for exactly one")
	}
}

// Instances that map a base take more mappings than others. The process must not run out of them.
func TestFurtherMappingsCount(t *testing.T) {
	if sysmem.Mappings() > math.MaxInt32 {
		t.Skip("the system does not say how many mappings it allows")
	}
	all := int(sysmem.Mappings())
	b := budget.New(share, slog.New(slog.DiscardHandler))
	b.Take(1, 0)
	b.AddMappings(all)
	if b.Take(1, 0) {
		t.Error("Take() = true although the mappings are used up, want false")
	}
	b.AddMappings(-all / 2)
	if !b.Take(1, 0) {
		t.Error("Take() = false after half of the mappings were given back, want true")
	}
}

// While another process takes most of the free memory, new instances get only a part of what it leaves.
func TestLend(t *testing.T) {
	b := budget.New(8*share, slog.New(slog.DiscardHandler))
	b.Change(0, share)
	end := b.Lend(2 * share)
	if first, second := b.Take(share, 0), b.Take(share, 0); !first || second {
		t.Errorf("during the loan: room for one more run %t, for two more %t", first, second)
	}
	if end(); !b.Take(share, 0) {
		t.Error("no room after the loan")
	}
}
