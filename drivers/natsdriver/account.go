package natsdriver

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	codeSizeRequired = 10113
	// fewConsumers is the limit of an account below which the customers of a fair queue may reach it.
	fewConsumers = 100
	// hostStreams is how many buckets the hosts themselves may need.
	hostStreams = 4
)

// accountFindings reports limits of the account that let the queue open, and stop what a host creates later.
func (q *queue) accountFindings(ctx context.Context) {
	limits := q.d.account
	if q.n.subqueues() {
		return
	}
	if q.o.Fair && limits.MaxConsumers > 0 && limits.MaxConsumers < fewConsumers {
		q.addFinding(true, "the account allows only %d consumers, and a fair queue needs one, and one more for each "+
			"customer with a backlog; the messages of other customers wait: raise max_consumers", limits.MaxConsumers)
	}
	if limits.MaxBytesRequired && q.d.o.StoreSize == 0 {
		q.addFinding(true, "the account needs a size for each stream, so hosts cannot create those for pauses and "+
			"values: set store_size for the broker")
	}
	if limits.MaxStreams <= 0 {
		return
	}
	account, err := q.d.js.AccountInfo(ctx)
	if err != nil {
		q.addFinding(false, "could not count the streams of the account: %v", err)
		return
	}
	if left := limits.MaxStreams - account.Streams; left < hostStreams {
		if left <= 0 {
			_, err = q.d.stream(ctx, "KV_"+bucketPrefix+"guesthandDOThosts")
		}
		q.addFinding(errors.Is(err, jetstream.ErrStreamNotFound), "the account has %d of its %d streams; "+
			"pauses, limits, schedules, durable runs and the values of each handler need one each: raise max_streams "+
			"if you use more of them", account.Streams, limits.MaxStreams)
	}
}
