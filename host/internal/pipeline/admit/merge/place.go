package merge

import (
	"cmp"

	"github.com/guesthand/guesthand/drivers"
)

// place orders the messages of one series.
type place struct {
	// Number is that of drivers.Order, or the message's time if it has no series. Older hosts compare only that.
	Number uint64 `json:"n"`
	// Sequence is the broker's sequence beside such a time, or 0. Older hosts drop it.
	Sequence uint64 `json:"seq,omitempty"`
}

func placeOf(d *drivers.Delivery) place {
	if d.Order.Series != "" {
		return place{Number: d.Order.Number}
	}
	return place{Number: uint64(max(1, d.EnqueuedAt.UnixNano())), Sequence: d.Order.Number}
}

// inSequence reports whether one sequence of the broker orders two places.
func (p place) inSequence(other place) bool {
	return p.Sequence != 0 && other.Sequence != 0 && p.Sequence>>63 == other.Sequence>>63
}

// compare is positive if p is the later place.
func (p place) compare(other place) int {
	if p.inSequence(other) {
		return cmp.Compare(p.Sequence, other.Sequence)
	}
	return cmp.Compare(p.Number, other.Number)
}

// setBackSince reports whether the broker's clock was set back between an earlier place and p.
func (p place) setBackSince(earlier place) bool {
	return p.inSequence(earlier) && p.Sequence > earlier.Sequence && p.Number < earlier.Number
}
