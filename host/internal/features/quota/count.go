package quota

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// bucketOptions describes the bucket that has an entry for each queue. It is expendable, because a census restores it.
var bucketOptions = drivers.BucketOptions{Name: "guesthand.waiting", Expendable: true}

const (
	format = 1
	// syncEvery is the longest time between two exchanges with the store, and the longest time for one.
	syncEvery = 5 * time.Second
	// minPause is the least time between two exchanges.
	minPause = 20 * time.Millisecond
	// maxCustomers is how many customers an entry has. The smallest ones are left out, so that it fits into a value of any broker.
	maxCustomers = 4000
)

// bytesOf has bytes by customer. A number can be negative, because the end of a message may be counted before its send.
type bytesOf map[string]int64

func (b bytesOf) add(customer string, n int64) {
	if b[customer] += n; b[customer] == 0 {
		delete(b, customer)
	}
}

func (b bytesOf) addAll(other bytesOf) {
	for customer, n := range other {
		b.add(customer, n)
	}
}

// entry is the value that the store has for a queue.
type entry struct {
	Format int     `json:"format"`
	Bytes  bytesOf `json:"bytes"`
	// Counter is the process that has begun the latest census. No other begins one before Next.
	Counter string    `json:"counter,omitempty"`
	Next    time.Time `json:"next,omitzero"`
}

// count is what this host knows about one queue. Quota.mu guards the maps.
type count struct {
	queue   string
	bucket  cas.ReadBucket
	turn    chan struct{} // has an entry during an exchange
	shared  bytesOf       // as last seen in the store
	sending bytesOf       // what the exchange in flight adds to that
	unsent  bytesOf
	listed  listing // by this host's last census; only the census uses it
}

func newCount(queue string, b cas.ReadBucket) *count {
	return &count{queue: queue, bucket: b, turn: make(chan struct{}, 1), unsent: bytesOf{}}
}

// exchange adds this host's changes to the store's entry, and reads those of the other hosts. edit, unless it is nil, may change
// the entry further, and reports whether it did.
func (q *Quota) exchange(ctx context.Context, c *count, edit func(*entry) bool) error {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	ctx, cancel := context.WithTimeout(ctx, syncEvery)
	defer cancel()
	q.mu.Lock()
	c.sending, c.unsent = c.unsent, bytesOf{}
	q.mu.Unlock()
	var e entry
	err := cas.Retry(cas.Jitter(ctx), func() error {
		old, err := cas.Read(ctx, c.bucket, []byte(c.queue))
		if err != nil {
			return err
		}
		if e, err = decode(old); err != nil {
			return err
		}
		e.Bytes.addAll(c.sending)
		if edited := edit != nil && edit(&e); !edited && len(c.sending) == 0 {
			return nil
		}
		e.Bytes.trim()
		return cas.SwapJSON(ctx, c.bucket, []byte(c.queue), old, e, 0)
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		c.shared = e.Bytes
	} else {
		c.unsent.addAll(c.sending)
	}
	c.sending = nil
	return err
}

// decode reads an entry. A missing or damaged one is empty, and is due for a census.
func decode(text []byte) (entry, error) {
	var e entry
	err := json.Unmarshal(text, &e)
	if e.Format > format {
		return e, fmt.Errorf("the count has format %d, which needs a newer guesthand", e.Format)
	}
	if err != nil || e.Bytes == nil {
		e = entry{Bytes: bytesOf{}}
	}
	e.Format = format
	return e, nil
}

func (b bytesOf) trim() {
	if len(b) <= maxCustomers {
		return
	}
	largest := slices.SortedFunc(maps.Keys(b), func(x, y string) int { return cmp.Compare(max(b[y], -b[y]), max(b[x], -b[x])) })
	for _, customer := range largest[maxCustomers:] {
		delete(b, customer)
	}
}

// run keeps this host's counts and those of the store in step until ctx ends.
func (q *Quota) run(ctx context.Context) error {
	failed := false
	tick := time.NewTicker(syncEvery)
	defer tick.Stop()
	for {
		err := q.exchangeAll(ctx)
		if err != nil && !failed && ctx.Err() == nil {
			q.site.Log.Warn("could not share the waiting bytes of customers, so this host knows only its own part", logkey.Error, err)
		}
		failed = err != nil
		urgent := q.urgent
		if failed {
			urgent = nil
		}
		select {
		case <-urgent:
			clock.Sleep(ctx, minPause)
		case <-tick.C:
			q.mu.Lock()
			clear(q.senders)
			q.mu.Unlock()
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			if err := q.exchangeAll(last); err != nil {
				q.site.Log.Debug("could not store the last waiting bytes; a census corrects that", logkey.Error, err)
			}
			return nil
		}
	}
}

func (q *Quota) exchangeAll(ctx context.Context) (err error) {
	if !q.hasPlans() {
		return nil
	}
	for _, c := range q.counts {
		err = errors.Join(err, q.exchange(ctx, c, nil))
	}
	return err
}
