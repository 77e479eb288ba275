package deadquota

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
)

const (
	// spareBytes is the most that the hosts leave free of a broker's bound in bytes. They leave at most half of it.
	spareBytes = 256 << 20
	// brokerShare is the part of a broker that the letters of all customers may take in one queue. Otherwise one customer's large
	// letters could fill the broker long before dead.max, and all sends would fail.
	brokerShare = 8
	// passes is into how many parts the spare room is divided. One part may pass a host's gate between two looks.
	passes = 32
)

// sizer is a queue whose broker knows the bytes of its dead letters, and may bound them.
type sizer interface {
	DeadSize(ctx context.Context) (drivers.BucketSize, error)
}

// limited is a queue whose broker may have a limit for all its data.
type limited interface {
	BrokerBytes(ctx context.Context) int64
}

// level is how full a room is by one measure. Beyond limit plus spare, the broker may drop letters itself.
type level struct{ used, limit, spare int64 }

func (l level) over() int64 { return l.used - l.limit }

// state says how full a room is: by number, by bytes, and by the bytes of the customers alone.
type state struct {
	letters, bytes, owned level
	sized                 bool // the broker has told bytes.used
}

// within reports whether the room has at most a share of each limit, plus a share of the spare room.
func (s state) within(limit, spare float64) bool {
	over := func(l level) bool { return float64(l.used) > limit*float64(l.limit)+spare*float64(l.spare) }
	return !over(s.letters) && !over(s.bytes) && !over(s.owned)
}

// roomy reports whether the room is certainly less than half full, so that no list of its letters is needed.
func (s state) roomy() bool {
	return s.within(0.5, 0) && (s.owned.limit == unbounded || (s.sized && s.bytes.used <= s.owned.limit/2))
}

func (s state) pass() amount {
	return amount{max(1, s.letters.spare/passes), max(1, min(s.bytes.spare, s.owned.spare)/passes)}
}

func (r *room) measure(ctx context.Context, q queue) (s state, err error) {
	size := drivers.BucketSize{MaxKeys: q.Info().DeadMax}
	sized, ok := q.(sizer)
	if ok {
		size, err = sized.DeadSize(ctx)
	} else {
		var n drivers.Counts
		n, err = q.Counts(ctx)
		size.Keys = n.Dead
	}
	s = state{letters: level{int64(size.Keys), unbounded, unbounded}, bytes: level{size.Bytes, unbounded, unbounded},
		owned: level{r.owned(), unbounded, unbounded}, sized: ok}
	if bound := int64(size.MaxKeys); bound > 0 {
		s.letters.limit = bound - min(dead.SpareLetters, bound/4)
		if r.deadMax > 0 {
			s.letters.limit = min(s.letters.limit, r.deadMax)
		}
		s.letters.spare = min(dead.SpareLetters, bound-s.letters.limit)
	}
	if size.MaxBytes > 0 {
		s.bytes.spare = min(spareBytes, size.MaxBytes/2)
		s.bytes.limit = size.MaxBytes - s.bytes.spare
	}
	if broker, ok := q.(limited); ok {
		if share := broker.BrokerBytes(ctx) / brokerShare; share > 0 {
			s.owned.limit, s.owned.spare = share, share
		}
	}
	return s, err
}
