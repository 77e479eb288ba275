package cfdriver

import (
	"context"
	"sync"
	"time"
)

// figuresBurst is how many figures can be read in a row before older ones are used again.
const figuresBurst = 20

// figures remembers the metrics of queues, because a dashboard asks for them more often than Cloudflare's limit
// allows. Its methods may be called concurrently.
type figures struct {
	read  func(ctx context.Context, queue string) (metrics, error)
	fresh allowance // for calls although the last answer is recent

	mu   sync.Mutex
	last map[string]figure // by the queue's id
}

type figure struct {
	metrics
	at time.Time
}

// get returns a queue's metrics, which are at most age old.
func (f *figures) get(ctx context.Context, queue string, age time.Duration) (metrics, error) {
	f.mu.Lock()
	last, known := f.last[queue]
	f.mu.Unlock()
	if known && time.Since(last.at) < age && !f.fresh.take() {
		return last.metrics, nil
	}
	at := time.Now()
	m, err := f.read(ctx, queue)
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.last, queue)
	if err == nil {
		f.last[queue] = figure{m, at}
	}
	return m, err
}
