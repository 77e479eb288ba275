package merge

import (
	"sync"
	"time"
)

// drift is how fast two clocks may move apart: by one part in so many.
const drift = 100

// lags knows how far the clock of each queue's broker can be behind this host's. No message arrives before it was sent, so
// that is at most the age of the youngest one.
type lags struct {
	mu       sync.Mutex
	youngest map[string]arrival // by queue
}

type arrival struct {
	at  time.Time
	age time.Duration
}

// note takes a message's time by its broker's clock, and returns how far that clock can be behind.
func (l *lags) note(queue string, enqueued time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	age := now.Sub(enqueued)
	if known, ok := l.youngest[queue]; ok {
		age = min(age, known.age+now.Sub(known.at)/drift)
	}
	l.youngest[queue] = arrival{now, age}
	return age
}
