package merge

import (
	"sync"
	"time"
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
}

// note records the arrival of a message that was enqueued at the given time by the broker's clock. It returns how far
// the broker's clock can be behind this host's clock.
func (l *clockLags) note(queue string, enqueued time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	age := now.Sub(enqueued)
	if known, ok := l.youngest[queue]; ok {
		age = min(age, known.age+now.Sub(known.at)/maxDrift)
	}
	l.youngest[queue] = arrival{now, age}
	return age
}
