package admit

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// No rule is asked about a message without a handler. It goes back to the broker.

// Loading puts back a message whose handler is being loaded.
func (r *Room) Loading(ctx context.Context, m *Message) {
	m.waits(NoHandler)
	r.sendAway(ctx, m, &Wait{delay: func(context.Context) time.Duration { return r.loading.unhurried(slotWait) }})
}

// Broken puts back a message whose handler cannot be loaded, for at least so long.
func (r *Room) Broken(ctx context.Context, m *Message, least time.Duration) {
	m.waits(NoHandler)
	r.sendAway(ctx, m, &Wait{
		aside: func(ctx context.Context) { clock.Sleep(ctx, standbyWait) },
		delay: func(context.Context) time.Duration { return r.unserved.unhurried(least) },
	})
}

// Absent puts back a message that has no handler, for at least so long. Its carry counts how often that happened.
func (r *Room) Absent(m *Message, c drivers.Carry, least time.Duration) {
	m.waits(NoHandler)
	r.putBackWith(m, c, r.unserved.unhurried(least))
}

// unhurried is next for messages that no handler waits for.
func (s *schedule) unhurried(least time.Duration) time.Duration {
	return s.next(time.Now(), least, longestRest, passing/4)
}
