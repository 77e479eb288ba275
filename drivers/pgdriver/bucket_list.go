package pgdriver

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/listing"
)

var _ drivers.KeyLister = (*bucket)(nil)

// ListKeys implements drivers.KeyLister. It reads a range of the primary key. The position is the first key that is left.
func (b *bucket) ListKeys(ctx context.Context, prefix []byte, after string, limit int) (keys [][]byte, next string, err error) {
	page, err := listing.BeginKeys[[]byte]("postgres", b.o.Name, prefix, after, limit)
	if err != nil {
		return nil, "", err
	}
	first := append([]byte{}, prefix...) // not nil, which would be NULL
	if bytes.HasPrefix(page.At, prefix) {
		first = append(first, page.At[len(prefix):]...)
	}
	last := slices.Concat(prefix, bytes.Repeat([]byte{0xff}, drivers.MaxKey-len(prefix)))
	if err := b.check(ctx, last); err != nil {
		return nil, "", err
	}
	read := 0
	err = b.d.handlers.Do(ctx, func() error {
		return b.d.each(ctx, b.d.sql.kvList, []any{b.o.Name, first, last, page.Limit + 1}, func(rows pgx.Rows) error {
			var key []byte
			var live bool
			err := rows.Scan(&key, &live)
			if read++; read > page.Limit {
				next = page.Cursor(key)
			} else if live {
				keys = append(keys, key)
			}
			return err
		})
	})
	if err == nil && read == 0 && b.o.Existing && after == "" {
		err = b.row(ctx, b.d.sql.kvExists, []any{b.o.Name})
	}
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil, "", drivers.ErrNotFound
	case err != nil:
		return nil, "", b.d.wrap("list bucket "+b.o.Name, err)
	}
	return keys, next, nil
}
