package pgdriver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
)

// These limit the writes and the bytes of one statement, because it keeps the bucket locked until it commits.
const (
	bulkWrites = 256
	bulkBytes  = 4 << 20
)

// WriteMany implements drivers.BulkWriter. Single writes to a bucket would each wait for the commit of the one before.
func (b *bucket) WriteMany(ctx context.Context, writes []drivers.BucketWrite) []error {
	errs := make([]error, len(writes))
	for next := 0; next < len(writes); {
		var keys, values [][]byte // a nil value deletes
		var ttls []int64
		var places []int
		for size := 0; next < len(writes) && len(places) < bulkWrites && size < bulkBytes; next++ {
			w := writes[next]
			if errs[next] = b.check(ctx, w.Key); errs[next] == nil && len(w.Value) > MaxPayload {
				errs[next] = fmt.Errorf("value of %d bytes, the driver takes %d: %w", len(w.Value), MaxPayload, drivers.ErrTooLarge)
			}
			if errs[next] != nil {
				continue
			}
			switch {
			case w.Delete:
				w.Value = nil
			case w.Value == nil:
				w.Value = []byte{}
			}
			keys, values = append(keys, w.Key), append(values, w.Value)
			ttls, places = append(ttls, ceilMicro(min(w.TTL, maxTTL))), append(places, next)
			size += len(w.Value)
		}
		if len(places) == 0 {
			break
		}
		var answers []int32
		var err error
		if slices.ContainsFunc(values, func(v []byte) bool { return v != nil }) {
			err = b.writeRow(ctx, b.d.sql.kvWrite, []any{b.o.Name, keys, values, ttls, b.o.MaxKeys, b.o.MaxBytes}, &answers)
		} else {
			answers, err = make([]int32, len(keys)), b.writeRow(ctx, b.d.sql.kvDeleteMany, []any{b.o.Name, keys})
		}
		for i, place := range places {
			switch {
			case err != nil:
				errs[place] = b.d.wrap("write to bucket "+b.o.Name, err)
			case answers[i] < 0:
				b.d.refused.Store(true)
				errs[place] = drivers.ErrQuota
			}
		}
	}
	return errs
}

var _ drivers.BulkReader = (*bucket)(nil)

// ReadMany implements drivers.BulkReader.
func (b *bucket) ReadMany(ctx context.Context, keys [][]byte) (values [][]byte, err error) {
	for _, key := range keys {
		if err := b.check(ctx, key); err != nil {
			return nil, err
		}
	}
	err = b.row(ctx, b.d.sql.kvGetMany, []any{b.o.Name, keys}, &values)
	return values, b.d.wrap("get from bucket "+b.o.Name, err)
}

var _ drivers.Clearer = (*bucket)(nil)

// Clear implements drivers.Clearer. It deletes in steps, between which other hosts can write. Then it deletes the
// bucket's row, which the next write creates again.
func (b *bucket) Clear(ctx context.Context) error {
	last := []byte{}
	for {
		err := b.row(ctx, b.d.sql.kvClear, []any{b.o.Name, last, bulkWrites}, &last)
		if errors.Is(err, pgx.ErrNoRows) {
			_, err = b.d.exec(ctx, b.d.sql.kvForget, b.o.Name)
			return b.d.wrap("clear bucket "+b.o.Name, err)
		}
		if err != nil {
			return b.d.wrap("clear bucket "+b.o.Name, err)
		}
	}
}
