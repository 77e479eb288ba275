package redisdriver

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// scanStep is roughly how many keys one step of the search reads.
	scanStep = 1000
	// maxSuspects bounds the number of suspects to remember.
	maxSuspects = 10_000
	// restSteps is the rest between two searches, in steps.
	restSteps = 10
	// boundStep is the most dead letters that common.lua drops at once for each limit.
	boundStep = 1000
)

// maintain applies the limits on dead letters and searches for orphans: messages that are in no
// list or set. When both are done it rests, because hosted servers charge for each command.
func (q *queue) maintain() {
	s := search{suspects: map[string]time.Time{}}
	for wait := q.d.o.ReapEvery; ; {
		select {
		case <-q.done:
			return
		case <-time.After(wait):
		}
		ctx, cancel := context.WithTimeout(context.Background(), q.d.o.AnswerTimeout)
		q.dropLost()
		dropped, err := q.boundDead(ctx)
		if err == nil {
			err = q.reap(ctx, &s)
		}
		cancel()
		wait = q.d.o.ReapEvery
		if err != nil {
			q.log.Debug("could not clean up the queue, trying again", slog.Any("error", err))
		} else if dropped >= boundStep {
			wait = 0
		} else if dropped == 0 && s.cursor == 0 && len(s.suspects) == 0 {
			wait *= restSteps
		}
	}
}

// search is one worker's part in the search for orphans.
type search struct {
	cursor   uint64               // after its last step; 0 at the end, or if another worker went on
	suspects map[string]time.Time // since when each is an orphan
}

// boundDead drops some of the dead letters that are over the limits, and returns how many.
func (q *queue) boundDead(ctx context.Context) (dropped int64, err error) {
	if q.o.DeadMax <= 0 && q.o.DeadKeep <= 0 {
		return 0, nil
	}
	c := q.call(boundScript, q.o.DeadMax, q.o.DeadKeep.Milliseconds())
	q.d.run(ctx, c)
	counts, err := c.answers(2, 0)
	if err != nil {
		return 0, err
	}
	q.reportDropped(c)
	return counts[0] + counts[1], nil
}

// reap takes one step of the search. It puts an orphan back only if it is still one after a whole
// lease, because a producer that does not use MULTI needs a moment between its commands.
func (q *queue) reap(ctx context.Context, s *search) error {
	ids, next, err := q.scan(ctx)
	if err != nil {
		return err
	}
	s.cursor = next
	suspects := s.suspects
	if len(ids) > 0 {
		found, err := q.orphans(ctx, "look", ids)
		if err != nil {
			return err
		}
		for _, id := range found {
			if _, known := suspects[id]; !known && len(suspects) < maxSuspects {
				suspects[id] = time.Now()
			}
		}
	}
	var due []string
	for id, since := range suspects {
		if time.Since(since) >= q.o.Lease && len(due) < batch {
			due = append(due, id)
			delete(suspects, id)
		}
	}
	if len(due) == 0 {
		return nil
	}
	put, err := q.orphans(ctx, "put", due)
	if len(put) > 0 {
		q.log.Warn("put back orphaned messages: the server has evicted or lost keys of this queue",
			slog.Int("count", len(put)))
	}
	return err
}

func (q *queue) orphans(ctx context.Context, how string, ids []string) ([]string, error) {
	c := q.call(reapScript, how, q.o.Lease.Milliseconds())
	for _, id := range ids {
		c.args = append(c.args, id)
	}
	q.d.run(ctx, c)
	return c.cmd.StringSlice()
}

// scan reads the next part of the server's keys. All workers of the queue share the scan: a lock
// lets one of them continue where the last one stopped.
func (q *queue) scan(ctx context.Context) (ids []string, next uint64, err error) {
	pause := max(1, q.d.o.ReapEvery.Milliseconds()*9/10)
	err = q.d.mark(ctx, "set", q.prefix+":scan", q.owner, "nx", "px", pause)
	if errors.Is(err, redis.Nil) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	at := redis.NewStringCmd(ctx, "get", q.prefix+":scanned")
	q.d.do(ctx, at)
	cursor, err := strconv.ParseUint(at.Val(), 10, 64)
	if err != nil {
		cursor = 0
	}
	ids, next, err = q.step(ctx, cursor)
	if err == nil {
		err = q.d.mark(ctx, "set", q.prefix+":scanned", next)
	}
	return ids, next, err
}

// step reads some of the server's keys. It returns the ids of this queue's messages among them, and
// the cursor for the next step, which is 0 at the end.
func (q *queue) step(ctx context.Context, cursor uint64) (ids []string, next uint64, err error) {
	scan := redis.NewScanCmd(ctx, nil, "scan", cursor, "match", globEscape.Replace(q.prefix)+":m:*", "count", scanStep)
	q.d.do(ctx, scan)
	ids, next, err = scan.Result()
	for i, k := range ids {
		ids[i] = strings.TrimPrefix(k, q.prefix+":m:")
	}
	return ids, next, err
}
