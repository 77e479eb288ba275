package redisdriver

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/finding"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// finder looks up, drops and promotes the waiting messages of a queue.
type finder struct {
	*scope
	celery   *celeryLists // nil unless the queue has that format
	delivery func(fields []any, lease string, begun time.Time) *drivers.Delivery
}

var _ drivers.Finder = (*queue)(nil)

// Narrow implements drivers.Narrower.
func (q *queue) Narrow(match func(*drivers.Delivery) bool) drivers.Finder {
	return finding.Func(func(ctx context.Context, action finding.Action, id string) ([]*drivers.Delivery, error) {
		return q.finder.find(ctx, action, id, match)
	})
}

// find reads the keys of the whole server in small steps, so that it does not block other clients. match may be nil.
func (fd *finder) find(ctx context.Context, action finding.Action, id string,
	match func(*drivers.Delivery) bool) (ds []*drivers.Delivery, err error) {
	var cursor uint64
	for {
		if fd.isDone() {
			return ds, drivers.ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return ds, err
		}
		keys, next, err := fd.step(ctx, cursor)
		if err == nil {
			ds, err = fd.actOn(ctx, action, id, keys, match, ds)
		}
		if err != nil {
			return ds, fd.d.wrap(string(action)+" "+id, err)
		}
		cursor = next
		if cursor == 0 {
			break
		}
	}
	if len(ds) == 0 {
		return nil, drivers.ErrNotFound
	}
	return ds, nil
}

// actOn looks up, drops or promotes the messages among keys that have an id and that match accepts. It appends them to ds.
func (fd *finder) actOn(ctx context.Context, action finding.Action, id string, keys []string, match func(*drivers.Delivery) bool,
	ds []*drivers.Delivery) ([]*drivers.Delivery, error) {
	keys, err := fd.withID(ctx, id, keys)
	if err == nil && match != nil {
		keys, err = fd.matching(ctx, keys, match)
	}
	if err != nil {
		return ds, err
	}
	return fd.found(ctx, action, keys, ds)
}

// withID returns the keys of waiting messages that have this id.
func (fd *finder) withID(ctx context.Context, id string, keys []string) (found []string, err error) {
	for len(keys) > 0 {
		n := min(len(keys), batch)
		c := fd.call(findScript, id)
		for _, k := range keys[:n] {
			c.args = append(c.args, k)
		}
		keys = keys[n:]
		fd.d.run(ctx, c)
		answer, err := c.cmd.Slice()
		if err != nil {
			return nil, err
		}
		for _, m := range answer {
			f, ok := m.([]any)
			if !ok || len(f) != 1 && len(f) != 3 {
				return nil, errAnswer
			}
			if len(f) == 1 || fd.idFrom(text(f[0]), text(f[1]), text(f[2])) == id {
				found = append(found, text(f[0]))
			}
		}
	}
	return found, nil
}

// matching returns the keys of the waiting messages that match accepts.
func (fd *finder) matching(ctx context.Context, keys []string, match func(*drivers.Delivery) bool) (kept []string, err error) {
	for _, key := range keys {
		ds, err := fd.found(ctx, finding.Look, []string{key}, nil)
		if err != nil {
			return nil, err
		}
		if len(ds) > 0 && match(ds[0]) {
			kept = append(kept, key)
		}
	}
	return kept, nil
}

// idFrom returns the id that a message is delivered with. own is the id in its hash, or "".
func (fd *finder) idFrom(key, headers, own string) string {
	d := &drivers.Delivery{ID: own}
	d.Headers, _ = records.DecodeHeaders(headers) // broken headers have no id
	records.Steer(d, key)
	return d.ID
}

// found looks up, drops or promotes the messages that still wait, and appends them to ds.
func (fd *finder) found(ctx context.Context, action finding.Action, keys []string, ds []*drivers.Delivery) (
	[]*drivers.Delivery, error) {
	for _, key := range keys {
		headers := ""
		if action == finding.Promote {
			var err error
			if headers, err = fd.readyHeaders(ctx, key); err != nil {
				return ds, err
			}
		}
		c := fd.call(foundScript, key, string(action), headers)
		begun := time.Now()
		fd.d.run(ctx, c)
		answer, err := c.cmd.Slice()
		if err != nil {
			return ds, err
		}
		if len(answer) == 0 {
			continue
		}
		f, ok := answer[0].([]any)
		if !ok || len(f) < 7 || len(answer) < 2 {
			return ds, errAnswer
		}
		d := fd.delivery(f, "", begun)
		d.Redelivered, d.Token = number(f[1]) > 0, nil
		if due := number(answer[1]); due > 0 {
			d.NotBefore = time.UnixMilli(due)
		}
		ds = append(ds, d)
	}
	return ds, nil
}

// readyHeaders returns a message's headers without Guesthand-Not-Before, or "" if it has none.
func (fd *finder) readyHeaders(ctx context.Context, key string) (string, error) {
	get := redis.NewStringCmd(ctx, "hget", fd.prefix+":m:"+key, "headers")
	fd.d.do(ctx, get)
	text, err := get.Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		return "", err
	}
	h, err := records.DecodeHeaders(text)
	if _, set := h.Get(abi.HeaderNotBefore); err != nil || !set { // broken headers set no time
		return "", nil //nolint:nilerr // the delivery reports the broken headers
	}
	h.Del(abi.HeaderNotBefore)
	b, err := json.Marshal(h)
	return string(b), err
}
