package records

import (
	"encoding/binary"
	"time"

	"github.com/google/uuid"

	"github.com/guesthand/guesthand/drivers"
)

// Counted returns the order of a message on a broker that numbers them. For a number below 1 it returns the zero Order.
func Counted(n int64) drivers.Order {
	if n < 1 {
		return drivers.Order{}
	}
	return drivers.Order{Series: "broker", Number: uint64(n)}
}

// OrderOfID returns the order of a message whose id is a UUIDv7 from the time it was sent, as those of NewID are. For
// other messages it returns the zero Order.
func OrderOfID(d *drivers.Delivery) drivers.Order {
	if len(d.ID) != 36 || d.ID[14] != '7' {
		return drivers.Order{}
	}
	id, err := uuid.Parse(d.ID)
	n := binary.BigEndian.Uint64(id[:8]) // milliseconds, the version, and a fraction that only grows
	if err != nil || d.EnqueuedAt.Sub(time.UnixMilli(int64(n>>16))).Abs() > time.Minute {
		return drivers.Order{}
	}
	return drivers.Order{Series: "id", Number: n}
}
