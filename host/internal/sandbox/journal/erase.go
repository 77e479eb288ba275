package journal

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/parts"
)

// eraseIfAsked lets the parts of a journal expire within a second, under a context of parts.Erasing. The first part leads to the
// others, so it comes last.
func (s *Store) eraseIfAsked(ctx context.Context, r reading) error {
	for n := r.parts - 1; n >= 0 && parts.Erases(ctx); n-- {
		if err := r.row.Expire(ctx, s.bucket, n, time.Second); err != nil && !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
	}
	return nil
}
