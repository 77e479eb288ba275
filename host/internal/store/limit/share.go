package limit

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// A busy host would keep its slots for as long as it has work, and the messages of other hosts would wait. So a host that
// gets no slot of a group leaves a request in the bucket. The first host that finds it gives up half of its slots.

const (
	// shareAfter is how long a host waits until it leaves a request, and how often the others look for one.
	shareAfter = time.Second
	// lastSlotFor replaces shareAfter for a host with a single slot, because the slot is unused while it changes hands.
	lastSlotFor = 4 * time.Second
)

// sharing is what a group needs to pass slots on.
type sharing struct {
	refused time.Time // since when this host has got no slot, or when it last left a request
	looked  time.Time // when it got its first slot, or last looked for a request
	started bool      // a run has started since
	giving  int       // slots that it returns as soon as their runs end
}

func requestEntry(g *group) []byte { return []byte(drivers.Shorten("wanted/" + g.name)) }

// starves reports whether a message waits in this host for a group of which other hosts have all slots.
func (g *group) starves() bool {
	return g.limit.Running > 0 && g.slots == 0 && len(g.line) > 0 && !g.line[0].patient
}

// request leaves a request if this host has waited long enough. The caller holds the lock, which is released meanwhile.
func (l *Limiter) request(ctx context.Context, g *group) {
	now, id := time.Now(), l.lease.id
	switch {
	case !g.starves():
		g.refused = time.Time{}
	case g.refused.IsZero():
		g.refused = now
	case now.Sub(g.refused) >= shareAfter:
		g.refused = now
		_ = l.unlocked(ctx, g, func(ctx context.Context) error { // it logs the error, and the request is repeated
			_, err := l.change(ctx, string(requestEntry(g)), nil, []byte(id), 2*lastSlotFor)
			return err
		})
	}
}

// mustLook reports whether it is time to look for a request.
func (g *group) mustLook(now time.Time) bool {
	after := shareAfter
	if g.slots == 1 {
		after = lastSlotFor
	}
	return g.slots > 0 && g.started && g.giving == 0 && now.Sub(g.looked) >= after
}

// answerRequest takes the request of another host, if there is one. The caller holds the lock, which is released meanwhile.
func (l *Limiter) answerRequest(ctx context.Context, g *group) {
	g.looked, g.started = time.Now(), false
	var from []byte
	err := l.unlocked(ctx, g, func(ctx context.Context) (err error) {
		if from, err = l.o.Bucket.Get(ctx, requestEntry(g)); err == nil {
			err = l.o.Bucket.Delete(ctx, requestEntry(g))
		}
		if errors.Is(err, drivers.ErrNotFound) {
			from = nil
			return nil
		}
		return err
	})
	if err == nil && from != nil && string(from) != l.lease.id {
		g.giving = min(g.slots, max(1, g.slots/2))
	}
}
