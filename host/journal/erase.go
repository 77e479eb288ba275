package journal

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// EraseDead makes the journals of a dead letter expire within a second. It is for the host, and may change.
func EraseDead(ctx context.Context, s *Store, queue string, l drivers.DeadLetter) error {
	m := &Message{Queue: queue, Max: math.MaxInt64, Delivery: &drivers.Delivery{ID: l.ID, Job: l.Job, Headers: l.Headers, Payload: l.Payload}}
	names, err := s.graves(ctx, m)
	if err != nil {
		return err
	}
	for _, name := range names {
		r, err := s.load(ctx, m, name, m.sameSend)
		if errors.Is(err, errOthers) {
			continue
		}
		if err != nil && !errors.As(err, new(*BadError)) {
			return err
		}
		for n := range r.parts {
			if err := r.row.Expire(ctx, s.bucket, n, time.Second); err != nil && !errors.Is(err, drivers.ErrNotFound) {
				return err
			}
		}
	}
	return s.Abandon(ctx, queue, l)
}
