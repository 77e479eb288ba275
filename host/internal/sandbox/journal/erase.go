package journal

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Erase is Abandon, but it also deletes the journals of the dead letter.
func (s *Store) Erase(ctx context.Context, queue string, l drivers.DeadLetter) error {
	return s.abandon(ctx, queue, l, true)
}

// erase lets the parts of a journal expire within a second. The first part leads to the others, so it comes last.
func (s *Store) erase(ctx context.Context, r reading) error {
	for n := r.parts - 1; n >= 0; n-- {
		if err := r.row.Expire(ctx, s.bucket, n, time.Second); err != nil && !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
	}
	return nil
}
