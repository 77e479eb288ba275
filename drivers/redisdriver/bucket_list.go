package redisdriver

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/listing"
)

var _ drivers.KeyLister = (*bucket)(nil)

var kvListScript = load(drains, "kv_common", "kv_list")

// keyPosition is where a listing goes on. lua/kv_list.lua explains the fields.
type keyPosition struct {
	Server string   `json:"s"`
	Scan   string   `json:"c"`
	Found  [][]byte `json:"f,omitempty"` // beyond the limit of the last page; the same scan may not find them again
}

// ListKeys implements drivers.KeyLister with HSCAN, which returns each field that is in the hash from the scan's start to its end.
func (b *bucket) ListKeys(ctx context.Context, prefix []byte, after string, limit int) (keys [][]byte, next string, err error) {
	page, err := listing.BeginKeys[keyPosition]("redis", b.o.Name, prefix, after, limit)
	if err != nil {
		return nil, "", err
	}
	if after == "" {
		page.At.Scan = "0"
	}
	pattern := globEscape.Replace(string(prefix)) + "*"
	c := &call{script: kvListScript, keys: b.keys, args: []any{pattern, page.Limit, page.At.Server, page.At.Scan}}
	for _, key := range page.At.Found {
		c.args = append(c.args, key)
	}
	b.d.run(ctx, c)
	answer, err := c.cmd.StringSlice()
	switch empty := errors.Is(err, redis.Nil); {
	case empty && b.o.Existing && after == "":
		return nil, "", drivers.ErrNotFound
	case empty:
		return nil, "", nil
	case err == nil && len(answer) < 2:
		err = errAnswer
	}
	if err != nil {
		return nil, "", b.d.wrap("list bucket "+b.o.Name, err)
	}
	for _, key := range answer[2:] {
		keys = append(keys, []byte(key))
	}
	n := min(len(keys), page.Limit)
	if at := (keyPosition{Server: answer[0], Scan: answer[1], Found: keys[n:]}); at.Scan != "" || len(at.Found) > 0 {
		next = page.Cursor(at)
	}
	return keys[:n], next, nil
}
