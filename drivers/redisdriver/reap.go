package redisdriver

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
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
	s := search{scope: q.scope, owner: q.owner, suspects: map[string]time.Time{}}
	for wait := q.d.o.ReapEvery; ; {
		select {
		case <-q.done:
			return
		case <-time.After(wait):
		}
		ctx, cancel := context.WithTimeout(context.Background(), q.d.o.AnswerTimeout)
		q.dropLost()
		dropped, err := q.dead.boundDead(ctx)
		if err == nil {
			err = s.reap(ctx)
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
	*scope
	owner    string               // names this worker in the lock of the scan
	cursor   uint64               // after its last step; 0 at the end, or if another worker went on
	suspects map[string]time.Time // since when each is an orphan
}

// reap takes one step of the search. It puts an orphan back only if it is still one after a whole
// lease, because a producer that does not use MULTI needs a moment between its commands.
func (s *search) reap(ctx context.Context) error {
	ids, next, err := s.scan(ctx)
	if err != nil {
		return err
	}
	s.cursor = next
	suspects := s.suspects
	if len(ids) > 0 {
		found, err := s.orphans(ctx, "look", ids)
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
		if time.Since(since) >= s.o.Lease && len(due) < batch {
			due = append(due, id)
			delete(suspects, id)
		}
	}
	if len(due) == 0 {
		return nil
	}
	put, err := s.orphans(ctx, "put", due)
	if len(put) > 0 {
		s.log.Warn("put back orphaned messages: the server has evicted or lost keys of this queue",
			slog.Int("count", len(put)))
	}
	return err
}

func (s *search) orphans(ctx context.Context, how string, ids []string) ([]string, error) {
	c := s.call(reapScript, how, s.o.Lease.Milliseconds())
	for _, id := range ids {
		c.args = append(c.args, id)
	}
	s.d.run(ctx, c)
	return c.cmd.StringSlice()
}

// scan reads the next part of the server's keys. All workers of the queue share the scan: a lock
// lets one of them continue where the last one stopped.
func (s *search) scan(ctx context.Context) (ids []string, next uint64, err error) {
	pause := max(1, s.d.o.ReapEvery.Milliseconds()*9/10)
	err = s.d.mark(ctx, "set", s.prefix+":scan", s.owner, "nx", "px", pause)
	if errors.Is(err, redis.Nil) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	at := redis.NewStringCmd(ctx, "get", s.prefix+":scanned")
	s.d.do(ctx, at)
	cursor, err := strconv.ParseUint(at.Val(), 10, 64)
	if err != nil {
		cursor = 0
	}
	ids, next, err = s.step(ctx, cursor)
	if err == nil {
		err = s.d.mark(ctx, "set", s.prefix+":scanned", next)
	}
	return ids, next, err
}
