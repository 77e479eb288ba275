package pgdriver

import (
	"context"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// A queue without priorities needs one claim for a batch. That claim takes nothing if a message of another level than
// normal waits. Then the queue claims level by level for a while.

// These conditions on a waiting message m must match the indexes in migrations/5_priorities.adds.sql.
const (
	anyLevel = `m.subqueue IS NULL`
	levelOf  = `CASE WHEN m.headers -> 'Guesthand-Priority' ? 'high' THEN 0
		WHEN m.headers -> 'Guesthand-Priority' ? 'low' THEN 2 ELSE 1 END`
	isNormal  = anyLevel + " AND " + levelOf + " = 1"
	notNormal = `m.headers -> 'Guesthand-Priority' ?| '{high,low}' AND coalesce(m.subqueue, '') = ''`
	isHigh    = `(m.headers -> 'Guesthand-Priority' ? 'high')`
)

// hasLevels returns the condition that a message of the level high or low waits in a queue.
func hasLevels(queue string) string {
	return `EXISTS (SELECT FROM guesthand.messages m WHERE m.queue = ` + queue + ` AND m.worker IS NULL AND ` + notNormal + `)`
}

const (
	// levelsFor is how long a queue claims level by level before it tries a single claim again.
	levelsFor = 10 * time.Second
	// A claim that finds too few normal messages has passed over all ready ones of the other levels. Without a
	// notification, the next one comes after skipRest times as long, but after pollEvery at the latest.
	skipRest = 5
)

// claimLevels claims messages of each level in turn. It may return some together with an error.
func (q *queue) claimLevels(ctx context.Context, max int) (ds []*drivers.Delivery, err error) {
	s := &q.intake
	skipNormal, bytes := time.Now().Before(s.normalAt), 0
	s.turns.Take(max, func(l drivers.Level, n int) int {
		if err != nil || (l == drivers.Normal && skipNormal) {
			return 0
		}
		if bytes >= q.claimBytes() {
			return n
		}
		began := time.Now()
		var some []*drivers.Delivery
		some, err = q.claimInTurn(ctx, l, n, q.d.sql.deferredLevel[l], q.d.sql.claimLevel[l])
		ds = append(ds, some...)
		for _, d := range some {
			bytes += len(d.Payload)
		}
		if bytes >= q.claimBytes() { // the batch is full, and the level may have more
			return n
		}
		if l == drivers.Normal && len(some) < n {
			s.normalAt = time.Now().Add(min(skipRest*time.Since(began), pollEvery))
		}
		return len(some)
	})
	if len(ds) == 0 {
		s.normalAt = time.Time{}
		if skipNormal && err == nil {
			return q.claimLevels(ctx, max)
		}
	}
	return ds, err
}

func (d *Driver) lacksPriorities(version int) string {
	return fmt.Sprintf("schema %s has version %d, and priorities need %d: run guesthand migrate, and restart the hosts",
		d.o.Schema, version, prioritiesSince)
}
