package merge

import (
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// maxDrift is how fast two clocks are assumed to drift apart at most: by one part in maxDrift.
const maxDrift = 100

// clockLags estimates how far the clock of each queue's broker can be behind this host's clock. No message arrives
// before it was sent, so the lag is at most the smallest age that a message seemed to have at its arrival.
type clockLags struct {
	mu       sync.Mutex
	youngest map[string]arrival // by queue
}

type arrival struct {
	at  time.Time
	age time.Duration
	// newest is the last message by the broker's sequence, and afterStep the first one since the broker's clock was set back.
	newest, afterStep place
}

// note records the arrival of a message. It returns how far the broker's clock can be behind this host's clock.
func (l *clockLags) note(queue string, d *drivers.Delivery) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, p := time.Now(), placeOf(d)
	next := arrival{at: now, age: now.Sub(d.EnqueuedAt), newest: p, afterStep: p}
	if known, ok := l.youngest[queue]; ok && !p.setBackSince(known.newest) {
		ownStep := clock.Rebased(known.at).Sub(known.at.Round(0))
		bound := known.age + ownStep + now.Sub(known.at)/maxDrift
		if next.age > bound || known.afterStep.setBackSince(p) {
			next.age = bound
		}
		next.afterStep = known.afterStep
		if p.compare(known.newest) < 0 {
			next.newest = known.newest
		}
	}
	l.youngest[queue] = next
	return next.age
}
