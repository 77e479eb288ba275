package redisdriver

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
)

// To finish the messages of a full server, hosts and handlers must write values and follow-up messages. These writes
// may go beyond maxmemory, by a reserve.

// minReserve has room for four journals of the largest default size.
const minReserve = 16 << 20

// reserve returns by how many bytes each bucket may grow while the server is full, and how far follow-up messages may
// exceed its limit.
func (s server) reserve() int64 { return max(minReserve, s.maxMemory/10) }

// isFull reports whether the server refused a command because its memory is full. The command has changed nothing.
func isFull(err error) bool { return err != nil && redis.HasErrorPrefix(err, "OOM") }

// reserveUsedUp explains why a bucket refuses a value. Unlike a quota, this passes when there is room.
func (s server) reserveUsedUp(full error) error {
	return fmt.Errorf("%w, and this bucket has used up its reserve of %d MiB; raise maxmemory: %w",
		drivers.ErrFull, s.reserve()>>20, full)
}

// space returns the server's free memory and its limit, which is 0 if the server has none or does not tell.
func (d *Driver) space(ctx context.Context) (free, limit int64, err error) {
	info := redis.NewStringCmd(ctx, "info", "memory")
	d.do(ctx, info)
	said := fields(info.Val())
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(said[name], 10, 64) // 0 if a hosted server does not tell
		return n
	}
	limit = number("maxmemory")
	return limit - number("used_memory") + number("mem_not_counted_for_evict"), limit, d.wrap("info", info.Err())
}

// spareScripts has the scripts that send, each with its twin that runs on a full server.
var spareScripts = map[*script]*script{sendScript: sendSpareScript, celerySendScript: celerySendSpareScript}

// sendSpare repeats a send that the full server has refused, if its bytes fit into the reserve.
func (d *Driver) sendSpare(ctx context.Context, c *call, bytes int) {
	full := c.cmd.Err()
	info := redis.NewStringCmd(ctx, "info", "memory")
	d.do(ctx, info)
	said := fields(info.Val())
	used, usedErr := strconv.ParseInt(said["used_memory"], 10, 64)
	limit, limitErr := strconv.ParseInt(said["maxmemory"], 10, 64)
	buffers, _ := strconv.ParseInt(said["mem_not_counted_for_evict"], 10, 64) // 0 if a hosted server does not tell
	switch err := cmp.Or(info.Err(), usedErr, limitErr); {
	case err != nil:
		c.cmd.SetErr(fmt.Errorf("%w; measure the reserve: %w", full, err))
	case used-buffers+int64(bytes) > limit+d.server.reserve():
		c.cmd.SetErr(fmt.Errorf("the server is full, and its reserve of %d MiB is used up; raise maxmemory: %w",
			d.server.reserve()>>20, full))
	default:
		c.script = spareScripts[c.script]
		d.run(ctx, c)
	}
}

// mark runs a command that writes a small key, even if the server is full.
func (d *Driver) mark(ctx context.Context, command, key string, args ...any) error {
	c := &call{script: markScript, keys: []string{key}, args: append([]any{command}, args...)}
	d.run(ctx, c)
	return c.cmd.Err()
}
