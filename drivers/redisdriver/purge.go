package redisdriver

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// purgeStep is the most expired values that one call deletes, so that it never blocks the server.
	purgeStep = 1000
	// purgesInTurn is how many buckets a round looks at although they are not due. So the values that a stopped host has
	// written are deleted too, and a round costs the same with thousands of handlers.
	purgesInTurn = 2
)

// purger deletes the expired values of the buckets that the driver has opened. Writes do that too, but they may stop,
// and a full server refuses them. It forgets a bucket that has become empty, until the next write.
type purger struct {
	started sync.Once
	buckets sync.Map // from name to *bucket
}

// purgeLater adds a bucket to the purger. It returns false if the driver is closed.
func (d *Driver) purgeLater(b *bucket) bool {
	d.purger.buckets.Store(b.o.Name, b)
	return d.queues.Do(func() { d.purger.started.Do(func() { d.watching.Go(d.purge) }) })
}

// purge runs until the driver is closed.
func (d *Driver) purge() {
	for {
		select {
		case <-d.done:
			return
		case <-time.After(restSteps * d.o.ReapEvery):
		}
		for d.purgeOnce() && !d.queues.Closed() {
		}
	}
}

// purgeOnce takes one step in each bucket that is due, and in the few others that it has left alone for the longest time. It reports
// whether one of them may have more.
func (d *Driver) purgeOnce() (more bool) {
	var others []*bucket
	for _, value := range d.purger.buckets.Range {
		if b := value.(*bucket); b.purgeAt.Load() <= time.Now().UnixMilli() {
			more = b.purge() || more
		} else {
			others = append(others, b)
		}
	}
	slices.SortFunc(others, func(a, b *bucket) int { return a.purged.Compare(b.purged) })
	for _, b := range others[:min(len(others), purgesInTurn)] {
		more = b.purge() || more
	}
	return more
}

// purge takes one step, notes when the next one is due, and reports whether the bucket may have more expired values.
func (b *bucket) purge() (more bool) {
	const never = math.MaxInt64
	b.purged = time.Now()
	b.purgeAt.Store(never) // before the call, so that a write during the call makes the bucket due again
	c := &call{script: kvPurgeScript, keys: b.keys, args: []any{purgeStep}}
	b.d.run(context.Background(), c)
	answer, err := c.cmd.Int64Slice()
	if err == nil && len(answer) != 2 {
		err = errAnswer
	}
	if err != nil {
		b.purgeAt.Store(0)
		b.d.log.Debug("could not delete expired values, trying again", slog.String("bucket", b.o.Name), slog.Any("error", err))
		return false
	}
	deleted, next := answer[0], answer[1]
	if next >= 0 {
		b.purgeAt.CompareAndSwap(never, b.purged.UnixMilli()+next)
	}
	if deleted < 0 && b.used.Load() && b.purgeAt.Load() == never { // such as the bucket of a removed handler
		b.d.purger.buckets.CompareAndDelete(b.o.Name, b)
	}
	return deleted == purgeStep
}
