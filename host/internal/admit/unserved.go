package admit

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// The methods in this file put back messages that have no usable handler. No rule is asked about these messages.

// Loading puts back a message whose handler is being loaded.
func (r *Room) Loading(ctx context.Context, m *Message) {
	m.waits(NoHandler)
	r.returnToBroker(ctx, m, &Wait{delay: func(context.Context) time.Duration { return r.loading.nextSlow(slotWait) }})
}

// Broken puts back a message whose handler cannot be loaded. least is the minimum delay.
func (r *Room) Broken(ctx context.Context, m *Message, least time.Duration) {
	m.waits(NoHandler)
	r.returnToBroker(ctx, m, &Wait{
		awaitResume: func(ctx context.Context) { clock.Sleep(ctx, standbyWait) },
		delay:       func(context.Context) time.Duration { return r.unserved.nextSlow(least) },
	})
}

// Absent puts back a message for whose job no handler exists. least is the minimum delay. c is the message's
// new carry, which counts how often the handler was missing.
func (r *Room) Absent(m *Message, c drivers.Carry, least time.Duration) {
	m.waits(NoHandler)
	r.putBackWith(m, c, r.unserved.nextSlow(least))
}

// nextSlow is like next, with a low fixed rate of returns. It is for messages that have no handler which could run
// them.
func (s *schedule) nextSlow(least time.Duration) time.Duration {
	return s.next(time.Now(), least, maxPutBack, passRate/4)
}
