package redisdriver

import (
	"cmp"
	"context"
	"slices"

	"github.com/guesthand/guesthand/drivers"
)

// These limit the keys and the bytes of one round trip, because the server does nothing else meanwhile.
const (
	bulkKeys  = 256
	bulkBytes = 1 << 20
)

var (
	_ drivers.BulkReader = (*bucket)(nil)
	_ drivers.BulkWriter = (*bucket)(nil)
)

var kvGetManyScript = load(drains, "kv_common", "kv_get_many")

// ReadMany implements drivers.BulkReader.
func (b *bucket) ReadMany(ctx context.Context, keys [][]byte) (values [][]byte, err error) {
	for step := range slices.Chunk(keys, bulkKeys) {
		c := &call{script: kvGetManyScript, keys: b.keys}
		for _, key := range step {
			if err := b.check(ctx, key); err != nil {
				return nil, err
			}
			c.args = append(c.args, key)
		}
		b.d.run(ctx, c)
		found, err := c.cmd.Slice()
		if err == nil && len(found) != len(step) {
			err = errAnswer
		}
		if err != nil {
			return nil, b.d.wrap("get from bucket "+b.o.Name, err)
		}
		for _, v := range found {
			if text, ok := v.(string); ok {
				values = append(values, append([]byte{}, text...))
			} else {
				values = append(values, nil)
			}
		}
	}
	return values, nil
}

// WriteMany implements drivers.BulkWriter.
func (b *bucket) WriteMany(ctx context.Context, writes []drivers.BucketWrite) []error {
	if b.o.LeaveRoom { // each value has to ask for the server's room
		return slices.Repeat([]error{drivers.ErrUnsupported}, len(writes))
	}
	errs := make([]error, len(writes))
	for next := 0; next < len(writes); {
		var places []int
		for size := 0; next < len(writes) && len(places) < bulkKeys && size < bulkBytes; next++ {
			w := writes[next]
			if errs[next] = cmp.Or(b.check(ctx, w.Key), b.d.server.fits("value", len(w.Value))); errs[next] == nil {
				places, size = append(places, next), size+len(w.Value)
			}
		}
		if refused, full := b.writeTogether(ctx, writes, places, errs, nil); full != nil {
			b.writeTogether(ctx, writes, refused, errs, full)
		}
	}
	return errs
}

// writeTogether sends the writes with the indexes in places in one round trip, and sets their errs. If the server is full, it returns the
// indexes from the first refused write on, and the error. The caller then passes that error as full, to repeat them with the reserve.
func (b *bucket) writeTogether(ctx context.Context, writes []drivers.BucketWrite, places []int, errs []error,
	full error) (refused []int, _ error) {
	if len(places) == 0 {
		return nil, nil
	}
	var calls []*call
	callOf := make([]*call, len(places))
	for i, place := range places {
		switch w := writes[place]; {
		case !w.Delete:
			calls = append(calls, b.putCall(w.Key, w.Value, w.TTL, full != nil))
		case i > 0 && callOf[i-1].script == kvDeleteScript:
			callOf[i-1].args = append(callOf[i-1].args, w.Key)
		default:
			calls = append(calls, &call{script: kvDeleteScript, keys: b.keys, args: []any{w.Key}})
		}
		callOf[i] = calls[len(calls)-1]
	}
	b.d.run(ctx, calls...)
	for i, c := range callOf {
		switch err := c.cmd.Err(); {
		case isFull(err) && full == nil:
			return places[i:], err
		case c.script == kvDeleteScript:
			errs[places[i]] = b.d.wrap("delete from bucket "+b.o.Name, err)
		default:
			errs[places[i]] = b.putResult(c, full)
		}
	}
	return nil, nil
}
