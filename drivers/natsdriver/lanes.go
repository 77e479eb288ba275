package natsdriver

import (
	"context"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// lanes has the queue of each level; levels.go describes them. That of the level normal is the main queue.
type lanes [drivers.Levels]*queue

// receive returns what the levels have now. If that is nothing, it waits until there may be more. The caller holds the
// main queue's lock for receiving.
func (all *lanes) receive(ctx context.Context, max int) (ds []*drivers.Delivery) {
	q := all[drivers.Normal]
	q.levels.turns.Take(max, func(l drivers.Level, n int) int {
		lane := all[l]
		if lane != q {
			lane.receiving.Lock()
			defer lane.receiving.Unlock()
			lane.pump.enter()
			defer lane.pump.leave()
		}
		some := lane.poll(ctx, n)
		ds = append(ds, some...)
		return len(some)
	})
	if len(ds) == 0 {
		q.pump.wait(ctx, q.done) // all pumps share its channel
	}
	return ds
}

// poll returns up to n messages without waiting for new ones. If there are fewer, it leaves a request for one message
// open. While that is open the level is known to be empty, so that a poll costs nothing.
func (q *queue) poll(ctx context.Context, n int) []*drivers.Delivery {
	if q.closing.Load() {
		return nil
	}
	if q.pump.mustVerify() {
		if err := q.setupAgain(ctx); err != nil {
			q.retryLater(ctx, err)
			return nil
		}
		q.pump.verified()
	}
	q.fetch(ctx, n+q.early.extra())
	q.passEarly(ctx)
	batch := q.pump.take(n)
	ds := q.deliver(ctx, batch)
	clear(batch)
	if len(ds) < n {
		q.pull(1)
		if len(batch) > len(ds) { // they were not due, and more may have arrived
			q.pump.signal()
		}
	}
	return ds
}

// fetch fills the pump up to n messages with what the consumer has now.
func (q *queue) fetch(ctx context.Context, n int) {
	p := &q.pump
	p.mu.Lock()
	n = within(min(n, maxPull), p.most.batch) - len(p.buf)
	skip := n <= 0 || p.outstanding > 0 || p.verify || time.Now().Before(p.retryAt)
	bytes := within(q.pullBytes(), p.most.bytes)
	p.mu.Unlock()
	if skip {
		return
	}
	// The messages of an interrupted request would count as stalled.
	arrived, err := q.pullOnce(context.WithoutCancel(ctx), q.n.consumer, n, bytes)
	p.mu.Lock()
	p.buf = append(p.buf, arrived...)
	p.verify = p.verify || err != nil
	if len(arrived) > 0 {
		p.failures = 0
	}
	p.mu.Unlock()
	if err != nil {
		q.retryLater(ctx, err)
	}
}

// retryLater postpones the next request after a failure.
func (q *queue) retryLater(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	if wait, first := q.pump.postpone(); first {
		q.log.Warn("could not read the queue, retrying", slog.Duration("in", wait), slog.Any("error", err))
	}
}

// settle passes each settlement to the lane that has handed out its delivery.
func (all *lanes) settle(ctx context.Context, ss []drivers.Settlement) []error {
	high, normal, low := all[drivers.High], all[drivers.Normal], all[drivers.Low]
	return divide(ctx, ss, high.settles, high.settleOwn, func(ctx context.Context, ss []drivers.Settlement) []error {
		return divide(ctx, ss, low.settles, low.settleOwn, normal.settleOwn)
	})
}

func (q *queue) settles(s drivers.Settlement) bool {
	if s.Delivery == nil {
		return false
	}
	t, ok := s.Delivery.Token.(*token)
	return ok && t.q == q
}

// addCounts adds the messages of the levels high and low to c.
func (all *lanes) addCounts(ctx context.Context, c *drivers.Counts) error {
	for _, l := range otherLevels {
		more, err := all[l].counts(ctx)
		if err != nil {
			return err
		}
		c.Depth += more.Depth
		c.InFlight += more.InFlight
		c.Delayed += more.Delayed
		if c.Oldest.IsZero() || (!more.Oldest.IsZero() && more.Oldest.Before(c.Oldest)) {
			c.Oldest = more.Oldest
		}
	}
	if c.Depth > 0 {
		return nil
	}
	return all[drivers.Normal].countNewest(ctx, c)
}

// countNewest counts the stream's newest message if it is unfinished. So a queue does not look empty because that message
// came after its level was counted.
func (q *queue) countNewest(ctx context.Context, c *drivers.Counts) error {
	s, err := q.d.stream(ctx, q.n.stream)
	if err != nil || s.CachedInfo().State.Msgs == 0 {
		return err
	}
	m, err := q.d.rawMessage(ctx, q.n.stream, byNumber(s.CachedInfo().State.LastSeq))
	if isAPIError(err, codeNoMessage) {
		return nil
	}
	if err != nil {
		return err
	}
	if lane := q.laneOf(m.Subject); lane != nil && m.Subject != lane.anchor {
		c.Depth, c.Oldest = 1, m.Time
	}
	return nil
}

// searched returns the subjects in which to search for a message.
func (q *queue) searched() string {
	if q.sharesStream() {
		return subjectRoot + ">"
	}
	return q.n.subject
}

// laneOf returns the queue that reads one of these subjects, or nil if none does.
func (q *queue) laneOf(subject string) *queue {
	all := q.levels.lanes.Load()
	if all == nil {
		return q
	}
	for _, lane := range all {
		if covers(lane.n.subject, subject) {
			return lane
		}
	}
	return nil
}

// close closes the lanes of the levels high and low, if they are open.
func (all *lanes) close(ctx context.Context) error {
	return inParallel(len(otherLevels), func(i int) error {
		if lane := all[otherLevels[i]]; lane != nil {
			return lane.Close(ctx)
		}
		return nil
	})
}
