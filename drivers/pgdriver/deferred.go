package pgdriver

import (
	"context"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// deferredEvery is how soon a busy queue looks for deferred messages again after it has found too few. So a backlog
// without them costs only a few extra claims a second. An idle queue needs no extra claims: ordinary ones take these messages too.
const deferredEvery = 200 * time.Millisecond

// isDeferred returns the condition that m is a deferred message of a level. It must match the index in
// migrations/7_deferrals.adds.sql, and no other.
func isDeferred(l drivers.Level) string {
	return "m.deferred = m.claims AND " + levelOf + " = " + strconv.Itoa(int(l))
}

// claimInTurn claims up to n messages of a level, deferred ones by one statement and all others by another. It may return
// some together with an error.
func (q *queue) claimInTurn(ctx context.Context, l drivers.Level, n int, deferred, others string) (ds []*drivers.Delivery, err error) {
	s := &q.intake
	if !q.info.Caps.DeferredFirst || time.Now().Before(s.deferredAt[l]) {
		return q.claimAt(ctx, others, &s.from[l], n)
	}
	bytes := 0
	take := func(sql string, from *time.Time, n int) int {
		if err != nil || bytes >= q.claimBytes() {
			return 0
		}
		var some []*drivers.Delivery
		some, err = q.claimAt(ctx, sql, from, n)
		ds = append(ds, some...)
		for _, d := range some {
			bytes += len(d.Payload)
		}
		return len(some)
	}
	s.passing[l].Take(n, func(n int) int {
		got := take(deferred, &s.deferredFrom[l], n)
		if got < n {
			s.deferredAt[l] = time.Now().Add(deferredEvery)
		}
		return got
	}, func(n int) int { return take(others, &s.from[l], n) })
	return ds, err
}
