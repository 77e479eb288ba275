package dead

import (
	"context"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

const (
	// A host has one turn for each memoryPerTurn of its memory, and at least minTurns.
	memoryPerTurn = 256 << 20
	minTurns      = 2
	// turnPatience is when a turn ends at the latest, so that a slow client or a broker that hangs does not stop all other readers.
	turnPatience = 2 * time.Second
)

// Turns bounds how many readers hold dead letters in memory at a time. The zero value has no bound.
type Turns struct{ taken chans.Lock }

// NewTurns returns the turns for a host with so much memory.
func NewTurns(memory uint64) Turns {
	return Turns{make(chans.Lock, max(minTurns, sysmem.Part(memory, memoryPerTurn)))}
}

// Take waits for a turn. The caller must call done when it holds the letters no longer.
func (t Turns) Take(ctx context.Context) (done func(), err error) {
	if t.taken == nil {
		return func() {}, nil
	}
	if err := t.taken.Take(ctx); err != nil {
		return nil, err
	}
	release := sync.OnceFunc(t.taken.Release)
	overdue := time.AfterFunc(turnPatience, release)
	return func() {
		overdue.Stop()
		release()
	}, nil
}
