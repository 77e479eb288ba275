package admin

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/drivers"
)

// payloadLimiter is a Host that knows its handlers' limits.
type payloadLimiter interface {
	PayloadLimit(queue, job string) (bytes int, known bool)
}

// overLimit is a drivers.ErrTooLarge for which the broker is not to blame.
type overLimit struct{ size, limit int }

func (overLimit) Unwrap() error { return drivers.ErrTooLarge }

func (e overLimit) Error() string {
	return fmt.Sprintf("payload of %d bytes is over the handler's limit of %d; raise payload under [handlers.JOB], "+
		"or store the data elsewhere and send its address", e.size, e.limit)
}

// sendFitting sends the messages, except those whose size would make them dead letters.
func (s *Server) sendFitting(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	if err := callerIn(ctx).allowSends(queue, ms); err != nil {
		return nil, err
	}
	if err := s.bindCustomers(ctx, queue, ms); err != nil {
		return nil, err
	}
	limiter, ok := s.host.(payloadLimiter)
	if !ok {
		return s.host.Send(ctx, queue, ms)
	}
	results := make([]drivers.Sent, len(ms))
	var fitting []drivers.Message
	var places []int
	for i, m := range ms {
		if limit, known := limiter.PayloadLimit(queue, m.Job); known && len(m.Payload) > limit {
			results[i] = drivers.Sent{ID: m.ID, Err: overLimit{len(m.Payload), limit}}
			continue
		}
		fitting = append(fitting, m)
		places = append(places, i)
	}
	if len(fitting) == 0 {
		return results, nil
	}
	sent, err := s.host.Send(ctx, queue, fitting)
	for i, one := range sent {
		results[places[i]] = one
	}
	return results, err
}
