package webhooks

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// A restore of a queue's broker loses messages, and the store may keep their ids. So a host raises a counter at the queue's broker after
// it has sent events, and their records have its value. A record holds only while the counter is at least that high. A host that finds
// its counter changed begins another one, so a counter that has gone back stays there. No host has to run during the restore.

// counterPrefix begins the key of such a counter in the bucket of the hosts.
const counterPrefix = "events."

// counterLife is how long a host uses one counter.
const counterLife = 24 * time.Hour

// receipt is a value of a counter. It is zero where the broker has none.
type receipt struct {
	Counter string `json:"counter,omitempty"`
	Count   int64  `json:"count,omitempty"`
}

func (r receipt) key() []byte { return []byte(counterPrefix + r.Counter) }

// text returns nil for a counter that is not stored yet.
func (r receipt) text() []byte {
	if r.Count == 0 {
		return nil
	}
	return strconv.AppendInt(nil, r.Count, 10)
}

// holds reports whether a broker still has what it had when it gave the receipt.
func (r receipt) holds(ctx context.Context, b feature.Bucket) (bool, error) {
	if r.Counter == "" || b == nil {
		return r.Counter == "", nil
	}
	text, err := cas.Read(ctx, b, r.key())
	count, _ := strconv.ParseInt(string(text), 10, 64) // 0 if the counter is gone
	return count >= r.Count, err
}

// mayKeepCounter reports whether hosts may keep a counter at the broker of a queue. Without create, the operator alone decides what is there.
func mayKeepCounter(c *config.Config, queue string) bool {
	q := c.Queues[queue]
	return !c.Brokers[q.Broker].NeedsStore() && (q.Create || q.Broker == c.BucketBroker(queue))
}

// counterOf returns the bucket for the counters of a queue, or nil if the queue has none.
func (e *events) counterOf(queue string) feature.Bucket {
	c := e.site.Config()
	// The host's own broker is restored only while the host is stopped, and then with the records that it has.
	if broker := c.Queues[queue].Broker; mayKeepCounter(c, queue) && (!c.Brokers[broker].Alone() || broker != c.BucketBroker(queue)) {
		return e.counters[broker]
	}
	return nil
}

// restoreCounter is this host's counter for one queue.
type restoreCounter struct {
	last          receipt
	began, failed time.Time
	ttl           time.Duration // never shrinks, because records rest on it
}

// raise returns the receipt for the messages that a queue's broker has confirmed since the last failure.
func (w *restoreCounter) raise(ctx context.Context, b feature.Bucket, c *config.Config) (receipt, error) {
	if b == nil {
		return receipt{}, nil
	}
	if time.Since(w.began) > counterLife {
		w.last, w.began, w.ttl = receipt{Counter: rand.Text()[:12]}, time.Now(), 0
	}
	for _, h := range hooksOf(c) {
		w.ttl = max(w.ttl, h.Remember+counterLife)
	}
	next := receipt{w.last.Counter, w.last.Count + 1}
	err := cas.Swap(ctx, b, next.key(), w.last.text(), next.text(), w.ttl)
	if w.last = next; err != nil {
		*w = restoreCounter{failed: time.Now()}
	}
	if errors.Is(err, cas.ErrConflict) { // the loss may be older than these messages, but only a repeat that runs is harmless
		err = errors.New("the broker has lost its latest data")
	}
	return next, err
}
