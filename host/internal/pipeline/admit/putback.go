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
	// passRate is how many messages of one job a queue runs or puts back each second, so that it soon reaches the
	// messages of other jobs behind them.
	passRate = 2000
	// returnRate is how many put-back messages of a job return from the broker each second while the handler starts
	// none. They return in batches, one every returnStep. The rate is low because each return costs the broker a few
	// operations.
	returnRate = 100
	returnStep = 250 * time.Millisecond
	// maxPutBack is the longest delay of a put-back, because the handler may be free by then. A handler with a rate
	// does not become faster, so its messages may be delayed for up to maxRatedPutBack. With the shorter bound, the
	// number of returns each second would grow with the backlog.
	maxPutBack      = 2 * time.Minute
	maxRatedPutBack = time.Hour
)

// PutBack returns a message to the broker with a delay. The message has not run, so no attempt is counted.
func (r *Room) PutBack(m *Message, delay time.Duration) { r.putBackWith(m, m.Carry, delay) }

func (r *Room) putBackWith(m *Message, c drivers.Carry, delay time.Duration) {
	if m.Owner.Cancelled() {
		r.o.EndCancelled(m)
		return
	}
	if delay == 0 && r.fair.suspend(m, func() {}) {
		// A delay of 0 means that the queue stops. A fair queue then keeps the customer's order in its subqueue.
		return
	}
	r.fair.pass(m)
	if delay >= time.Second {
		r.remember(m, time.Now().Add(delay))
	}
	r.o.Requeue(m, drivers.Settlement{Delivery: m.Delivery, Verdict: drivers.Requeue, Delay: delay, Carry: c}, false)
}

// putBackDelay waits until the message may be put back, and returns the delay to use. minimum is the shortest delay.
// It returns 0 if the queue stops. runs is how many messages of the job start each second meanwhile.
func (m *Message) putBackDelay(ctx context.Context, minimum time.Duration, runs float64) time.Duration {
	if !m.awaitPutBack(ctx, runs) {
		return 0
	}
	longest := maxPutBack
	if m.gate.limits.Load().tokens != nil {
		longest = maxRatedPutBack
	}
	return m.gateLevel().returns.next(time.Now(), minimum, longest, max(returnRate, 1.25*runs))
}

// awaitPutBack waits until the job's rate of put-backs allows one more. It returns false if the queue stops.
func (m *Message) awaitPutBack(ctx context.Context, runs float64) bool {
	if m.claim != nil {
		// Give up the position among the waiters of the shared limit, or the messages behind this one would wait too.
		m.claim.Quit()
	}
	m.gate.putBackRate.SetLimit(rate.Limit(max(passRate-runs, returnRate)))
	return m.gate.putBackRate.Wait(ctx) == nil
}

// putBacksLag reports whether the next put-back would be throttled for longer than returnStep. The message should then
// wait for a run instead. Otherwise messages that wait to be put back could fill hundreds of slots for seconds, while
// their handler is idle.
func (g *gate) putBacksLag(now time.Time) bool {
	return -g.putBackRate.TokensAt(now) > float64(g.putBackRate.Limit())*returnStep.Seconds()
}

// Spread returns a random delay of at least a second, so that messages which are put back together do not return
// together.
func Spread(window time.Duration) time.Duration {
	return time.Second + rand.N(max(window, time.Second))
}

// schedule spreads out the return of put-back messages: the more messages there are, the longer the delay of each new
// one.
type schedule struct {
	mu     sync.Mutex
	latest int64 // when the most recently scheduled message returns, in ticks
}

// over reports whether the return times of all scheduled messages have passed.
func (s *schedule) over(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest < clock.Ticks(now)
}

// reset forgets the scheduled messages.
func (s *schedule) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = 0
}

// next schedules one more message and returns its delay. The message returns after the previously scheduled messages,
// at the rate perSecond, and no sooner than after minimum. If the delay would exceed longest, the schedule starts again
// at least.
func (s *schedule) next(now time.Time, minimum, longest time.Duration, perSecond float64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := clock.Ticks(now.Add(minimum))
	s.latest = max(first, s.latest+int64(float64(time.Second)/perSecond))
	if s.latest > clock.Ticks(now.Add(longest)) {
		s.latest = first
	}
	step := int64(returnStep)
	group := (s.latest + step - 1) / step * step
	return time.Duration(group - clock.Ticks(now))
}
