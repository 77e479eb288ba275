package redisdriver

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// purgeStep is the most expired values that one call deletes, so that it never blocks the server.
const purgeStep = 1000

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

// purgeOnce takes one step in each bucket, and reports whether one of them may have more.
func (d *Driver) purgeOnce() (more bool) {
	for name, b := range d.purger.buckets.Range {
		c := &call{script: kvPurgeScript, keys: b.(*bucket).keys, args: []any{purgeStep}}
		d.run(context.Background(), c)
		n, err := c.cmd.Int64()
		if err != nil {
			d.log.Debug("could not delete expired values, trying again", slog.Any("bucket", name), slog.Any("error", err))
		}
		if n < 0 && b.(*bucket).used.Load() { // such as the bucket of a removed handler
			d.purger.buckets.Delete(name)
		}
		more = more || n == purgeStep
	}
	return more
}
