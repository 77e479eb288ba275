package engine

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/budget"
)

// Under the system's limits on threads and address space, runs and starts wait here for their turn.

const (
	// startSpans is how many instances the start of a module needs at once: the started one, and one from its image.
	startSpans = 2
	// startPatience is how long a start waits for runs to end. It is a little more than their default timeout.
	startPatience = 35 * time.Second
)

// TightLimit describes the system's limit that lets a host run fewer messages at once than it has slots, or returns "". memory is
// the host's setting, and each the memory limit of a handler.
func TightLimit(memory, each uint64, slots int) string { return budget.Tight(memory, each, slots) }

// awaitStartRoom waits until the address space has room for the start of a module, which would otherwise get no image for as long
// as it is loaded. No run begins meanwhile. The caller must call leave after the start.
func (g *memoryGate) awaitStartRoom(ctx context.Context, span uint64) (leave func()) {
	span *= startSpans
	if !g.budget.AdmitStart(span) {
		defer g.Hold()()
		ctx, cancel := context.WithTimeout(ctx, startPatience)
		defer cancel()
		for g.closeIdle(); !g.budget.AdmitStart(span); g.closeIdle() {
			if ctx.Err() != nil {
				return func() {} // the start may still fit
			}
			time.Sleep(budget.MeasureEvery)
		}
	}
	return func() { g.budget.Made(span) }
}
