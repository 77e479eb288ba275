package redisdriver

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

var _ drivers.Subqueues = (*queue)(nil)

// ListSubqueues implements drivers.Subqueues.
func (q *queue) ListSubqueues(ctx context.Context) ([]string, error) {
	members := redis.NewStringSliceCmd(ctx, "smembers", q.prefix+":sub")
	q.d.do(ctx, members)
	return members.Val(), q.d.wrap("subqueues of "+q.o.Name, members.Err())
}

// ReceiveFrom implements drivers.Subqueues. If the answer is lost, its messages come again after
// their lease.
func (q *queue) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	q.fetching.Lock()
	defer q.fetching.Unlock()
	if q.closing.Load() {
		return nil, drivers.ErrClosed
	}
	owner := q.owner + "-sub" // the requests of Receive have numbers of their own
	names := slices.Collect(maps.Keys(want))
	calls, requests := make([]*call, len(names)), make([]request, len(names))
	for i, name := range names {
		q.fetches++
		requests[i].number = q.fetches
		calls[i] = q.call(reserveScript, owner, q.fetches, min(want[name], maxReserve), q.o.Lease.Milliseconds(),
			queues.FetchBytes(q.o, reserveBytes)/len(names), "", name)
	}
	begun := time.Now()
	q.d.run(ctx, calls...)
	got := map[string][]*drivers.Delivery{}
	var failed error
	for i, name := range names {
		answer, err := calls[i].cmd.Slice()
		if err == nil {
			err = q.read(&requests[i], owner, begun, answer)
		}
		failed = cmp.Or(failed, err)
		got[name] = requests[i].ds
		q.hold(got[name])
	}
	return got, q.d.wrap("receive "+q.o.Name, failed)
}
