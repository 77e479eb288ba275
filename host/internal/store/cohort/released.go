package cohort

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Released hosts name a run's cohorts and additions without the mark of its message (see Sender). If such a run is cut short,
// the next one must use the same names, or it adds the members again. But a second send with the same id and payload has these
// names too, and its members must not be dropped. So in doubt, a run uses its mark.

// MayRepeatReleased reports whether a delivery may repeat a run that a released host could not finish. A message that a newer
// host has sent, with a ticket or a mark, was promised cohorts of its own.
func MayRepeatReleased(d *drivers.Delivery) bool {
	if d.Carry.Stalls+d.Carry.Interruptions == 0 {
		return false
	}
	_, marked := tree.PlaceOf(d.Headers)
	return !marked && len(d.Headers[abi.HeaderTicket]) == 0
}

// OpenedByReleased reports whether a released host has opened a cohort in a run of this message.
func (s *Store) OpenedByReleased(ctx context.Context, queue, job string, d *drivers.Delivery) (bool, error) {
	member, _ := d.Headers.Get(abi.HeaderCohortMember)
	first := ID(ID(queue, job, d.ID, member, string(d.Payload)), "1")
	h, err := s.head(ctx, first, time.Now())
	if errors.Is(err, drivers.ErrNotFound) {
		return false, nil
	}
	return err == nil && h.Opened.UnixMilli() >= d.EnqueuedAt.UnixMilli(), err
}

// useReleasedKey gives an order the key under which a released host has carried it out, if one has.
func (s *Store) useReleasedKey(ctx context.Context, h *head, o *Order) error {
	if o.releasedKey == "" {
		return nil
	}
	_, found, err := s.earlier(ctx, h, ID(o.releasedKey))
	if found {
		o.add.Key = o.releasedKey
	}
	return err
}
