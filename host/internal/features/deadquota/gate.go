package deadquota

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
)

// amount is some dead letters.
type amount struct{ letters, bytes int64 }

// unbounded is more than any queue has.
const unbounded = math.MaxInt64 / 2

// gate lets only so many dead letters pass between two looks at the broker that they cannot reach the broker's own bound.
type gate struct {
	died, needed chan struct{} // have a token after a death, and while a letter waits

	mu      sync.Mutex
	allowed amount
	renewed chan struct{} // is closed by the next allow
}

func newGate() *gate {
	return &gate{died: make(chan struct{}, 1), needed: make(chan struct{}, 1), renewed: make(chan struct{})}
}

// admit reports whether a letter may go to the broker. It waits for that until a time.
func (g *gate) admit(size int64, until time.Time) bool {
	for {
		g.mu.Lock()
		open, renewed := g.allowed.letters > 0 && g.allowed.bytes > 0, g.renewed
		if open {
			g.allowed.letters--
			g.allowed.bytes -= size
		}
		g.mu.Unlock()
		if open {
			return true
		}
		chans.Ring(g.needed)
		select {
		case <-renewed:
		case <-time.After(time.Until(until)):
			return false
		}
	}
}

// allow replaces the amount that may still pass.
func (g *gate) allow(a amount) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.allowed = a
	close(g.renewed)
	g.renewed = make(chan struct{})
}

// await returns true when it is time for a look, and false when ctx ends.
func (g *gate) await(ctx context.Context) bool {
	var due <-chan time.Time
	for died := g.died; ; {
		select {
		case <-died:
			died, due = nil, time.After(lookEvery)
		case <-due:
			return true
		case <-g.needed:
			return true
		case <-ctx.Done():
			return false
		}
	}
}
