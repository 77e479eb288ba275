package admin

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// sendFitting sends the messages, except those whose size would make them dead letters.
func (s *Server) sendFitting(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	if err := callerIn(ctx).AllowSends(queue, ms); err != nil {
		return nil, err
	}
	if h, ok := s.host.(configuredHost); ok {
		if err := callerIn(ctx).BindCustomers(h.Config(), s.ownerOf, queue, ms); err != nil {
			return nil, err
		}
	}
	results := make([]drivers.Sent, len(ms))
	var fitting []drivers.Message
	var places []int
	for i, m := range ms {
		if err := api.CheckSize(s.host, queue, m); err != nil {
			results[i] = drivers.Sent{ID: m.ID, Err: err}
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
