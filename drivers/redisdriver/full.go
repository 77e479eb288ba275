package redisdriver

import (
	"context"
	"fmt"
	"regexp"

	"github.com/redis/go-redis/v9"
)

// hostBucket matches the buckets in which hosts keep their own state; see docs/compatibility.md. Hosts cannot finish
// messages without writing to them, so on a full server these buckets get a reserve.
var hostBucket = regexp.MustCompile(`^(guesthand\.(hosts|journals|limits|schedules)|(sqs|cf)-tally\..+)$`)

// leastReserve has room for four journals of the largest default size.
const leastReserve = 16 << 20

// reserve returns by how many bytes each of the hosts' buckets may grow while the server is full.
func (s server) reserve() int64 { return max(leastReserve, s.maxMemory/10) }

// isFull reports whether the server refused a command because its memory is full. The command has changed nothing.
func isFull(err error) bool { return err != nil && redis.HasErrorPrefix(err, "OOM") }

// reserveUsedUp explains why one of the hosts' buckets refuses a value. Unlike a quota, this passes when there is room.
func (s server) reserveUsedUp(full error) error {
	return fmt.Errorf("the server is full, and this bucket has used up its reserve of %d MiB; raise maxmemory: %w",
		s.reserve()>>20, full)
}

// mark runs a command that writes a small key, even if the server is full.
func (d *Driver) mark(ctx context.Context, command, key string, args ...any) error {
	c := &call{script: markScript, keys: []string{key}, args: append([]any{command}, args...)}
	d.run(ctx, c)
	return c.cmd.Err()
}
