package brokerwatch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// letters finds out how many dead letters a queue drops. Most brokers drop them without a word, so the host compares its own new
// letters with the room that was left at its last count. So it misses the drops of the round in which other hosts took that room.
type letters struct {
	site  *feature.Site
	queue string
	gauge *fill.Gauge
	died  atomic.Int64 // on this host, since the last count

	mu      chans.Mutex // held while the broker counts
	size    drivers.BucketSize
	counted time.Time
}

// countFresh is how long a count serves while no message dies on this host. Some brokers charge for each count.
const countFresh = 15 * time.Second

func newLetters(s *feature.Site, queue string) *letters {
	l := &letters{site: s, queue: queue}
	l.gauge = s.Stores.Add(fill.Store{Name: "dead letters", Place: queue, Measure: l.measure})
	return l
}

func (w *watch) settled(a *stage.Attempt) {
	if a.Finished && a.Decision().Verdict == drivers.Dead {
		w.dead[a.Queue.Name].died.Add(1)
	}
}

// look counts the letters at the start, and if there are new ones, but spares the broker while they have much room.
func (l *letters) look(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	died := int(l.died.Load())
	if l.counted.IsZero() {
		return l.count(ctx)
	}
	roomy := l.size.MaxKeys == 0 || l.size.Keys+died <= l.size.MaxKeys
	if died == 0 || roomy && time.Since(l.counted) < countFresh {
		return nil
	}
	return l.count(ctx)
}

func (l *letters) measure(ctx context.Context) (drivers.BucketSize, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.died.Load() == 0 && time.Since(l.counted) < countFresh {
		return l.size, nil
	}
	err := l.count(ctx)
	return l.size, err
}

func (l *letters) count(ctx context.Context) error {
	q, err := l.site.Queue(ctx, l.queue)
	if err != nil {
		return err
	}
	died := int(l.died.Load())
	n, err := q.Counts(ctx)
	if err != nil {
		return err
	}
	l.died.Add(int64(-died))
	bound := q.Info().DeadMax
	if bound > 0 && n.Dead >= bound {
		l.gauge.Dropped(min(died, l.size.Keys+died-bound))
	}
	if own := l.site.Config().Queues[l.queue].DeadMax; own > 0 { // with plans, the broker's bound is higher
		bound = min(bound, own)
	}
	l.size = drivers.BucketSize{Keys: n.Dead, MaxKeys: bound}
	l.counted = time.Now()
	return nil
}
