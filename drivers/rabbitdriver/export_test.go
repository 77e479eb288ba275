package rabbitdriver

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// TakeFirst uses a work queue n times as a host does on RabbitMQ 4, and returns the result of each time.
func TakeFirst(ctx context.Context, opened drivers.Queue, n int) (errs []error) {
	q := opened.(*queue)
	s, err := q.d.consuming.get(ctx)
	if err != nil {
		return []error{err}
	}
	u := user{q: q, s: s, failures: copyFailures{}}
	defer u.closeChannel()
	for range n {
		errs = append(errs, u.takeOne(ctx, q.n.work))
	}
	return errs
}

// TakingEvery returns options with which a host uses the queues of RabbitMQ 4 this often.
func TakingEvery(o Options, every time.Duration) Options {
	o.takeEvery = every
	return o
}
