package redisdriver

import (
	"context"
	"log/slog"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
)

// scope is what all parts of one queue share: the connection, the configuration, and whether the queue is still open.
type scope struct {
	d      *Driver
	o      drivers.QueueOptions
	prefix string
	log    *slog.Logger
	done   chan struct{} // closed when Close begins
}

// call returns a call of a script with the queue's prefix as its first argument.
func (sc *scope) call(s *script, args ...any) *call {
	return &call{script: s, keys: []string{sc.prefix + ":ready"}, args: append([]any{sc.prefix}, args...)}
}

func (sc *scope) isDone() bool { return chans.Closed(sc.done) }

// step reads some of the server's keys. It returns the ids of this queue's messages among them, and
// the cursor for the next step, which is 0 at the end.
func (sc *scope) step(ctx context.Context, cursor uint64) (ids []string, next uint64, err error) {
	scan := redis.NewScanCmd(ctx, nil, "scan", cursor, "match", globEscape.Replace(sc.prefix)+":m:*", "count", scanStep)
	sc.d.do(ctx, scan)
	ids, next, err = scan.Result()
	for i, k := range ids {
		ids[i] = strings.TrimPrefix(k, sc.prefix+":m:")
	}
	return ids, next, err
}
