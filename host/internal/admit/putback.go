package admit

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

const (
	// passing is how many messages of one job a queue handles each second, run or put back, so that the messages of
	// other jobs behind them are soon reached.
	passing = 2000
	// returning is how many of them return from the broker each second while the handler takes none. They return in
	// groups every returnStep. Each return costs the broker a few operations.
	returning  = 100
	returnStep = 250 * time.Millisecond
	// longestRest is when a message returns at the latest, because the handler may be free by then. A handler with a
	// rate does not become faster, so its messages may stay away for longer. Otherwise more of them would return each
	// second the more there are.
	longestRest      = 2 * time.Minute
	longestRatedRest = time.Hour
)

// PutBack returns a message to the broker. Nothing of it ran, so nothing is counted.
func (r *Room) PutBack(m *Message, delay time.Duration) { r.putBackWith(m, m.Carry, delay) }

func (r *Room) putBackWith(m *Message, c drivers.Carry, delay time.Duration) {
	if m.Owner.Cancelled() {
		r.o.EndCancelled(m)
		return
	}
	if delay == 0 && r.fair.rest(m, func() {}) { // the queue stops
		return
	}
	r.fair.pass(m)
	if delay >= time.Second {
		r.remember(m, time.Now().Add(delay))
	}
	r.o.Requeue(m, drivers.Settlement{Delivery: m.Delivery, Verdict: drivers.Requeue, Delay: delay, Carry: c}, false)
}

// inTurn waits until the message may be put back. It returns for how long: at least so long, or 0 if the queue stops. runs is
// how many messages of its job start each second meanwhile.
func (m *Message) inTurn(ctx context.Context, least time.Duration, runs float64) time.Duration {
	if !m.awaitPutBack(ctx, runs) {
		return 0
	}
	longest := longestRest
	if m.gate.limits.Load().tokens != nil {
		longest = longestRatedRest
	}
	return m.gateLevel().returns.next(time.Now(), least, longest, max(returning, 1.25*runs))
}

// awaitPutBack waits until the job may put back one more message. It returns false if the queue stops.
func (m *Message) awaitPutBack(ctx context.Context, runs float64) bool {
	if m.claim != nil { // or the messages behind it would wait too
		m.claim.Quit()
	}
	m.gate.putBackRate.SetLimit(rate.Limit(max(passing-runs, returning)))
	return m.gate.putBackRate.Wait(ctx) == nil
}

// putBacksLag reports whether the next put-back would wait longer than returnStep. Then the message should wait for a
// run instead. Otherwise such messages could fill hundreds of slots for seconds, while their handler is idle.
func (g *gate) putBacksLag(now time.Time) bool {
	return -g.putBackRate.TokensAt(now) > float64(g.putBackRate.Limit())*returnStep.Seconds()
}

// Spread returns a random delay of at least a second, so that what is put back together does not return together.
func Spread(window time.Duration) time.Duration {
	return time.Second + rand.N(max(window, time.Second))
}

// schedule spreads out the return of messages that were put back: the more there are, the longer each stays away.
type schedule struct {
	mu     sync.Mutex
	latest int64 // when the last one returns, in ticks
}

// over reports whether all of them have returned.
func (s *schedule) over(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest < clock.Ticks(now)
}

// next returns how long one more message stays away: at least so long, and until after those before it. If that is
// longer than longest, the message returns among the first again.
func (s *schedule) next(now time.Time, least, longest time.Duration, perSecond float64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := clock.Ticks(now.Add(least))
	s.latest = max(first, s.latest+int64(float64(time.Second)/perSecond))
	if s.latest > clock.Ticks(now.Add(longest)) {
		s.latest = first
	}
	step := int64(returnStep)
	group := (s.latest + step - 1) / step * step
	return time.Duration(group - clock.Ticks(now))
}
