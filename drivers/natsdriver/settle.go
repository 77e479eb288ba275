package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

// minimumDelay is the shortest delay of a put-back. The server stores a NAK with a delay. It forgets a bare one
// when it restarts.
const minimumDelay = time.Millisecond

// maxReason is the most bytes of a rejection's text.
const maxReason = 1 << 10

var (
	ackBody   = []byte("+ACK")
	renewBody = []byte("+WPI")
)

// Renew implements drivers.Queue. The server does not say whether the lease was still ours. The driver knows that
// it is lost if its time is over, or if the message was handed out again in this process.
func (q *queue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	errs := make([]error, len(ds))
	_ = inParallel(len(ds), func(i int) error {
		errs[i] = q.renew(ctx, ds[i])
		return nil
	})
	return errs
}

func (q *queue) renew(ctx context.Context, d *drivers.Delivery) error {
	t, err := q.token(d)
	asked := time.Now()
	switch {
	case err != nil:
		return err
	case q.closing.Load():
		return drivers.ErrClosed
	case t.lost.Load(), t.state.Load() >= settledAs, t.expired(asked, time.Duration(t.q.ackWait.Load())):
		return drivers.ErrLeaseLost
	}
	if _, err := q.d.request(ctx, t.reply, renewBody); err != nil {
		return fmt.Errorf("renew %s: %w", d.ID, err)
	}
	t.renewed.Store(int64(asked.Sub(t.received)))
	return nil
}

func (q *queue) token(d *drivers.Delivery) (*token, error) {
	return queues.Token(d, q.n.queue, q.isOwn)
}

// isOwn reports whether the queue or one of its lanes has handed out a delivery.
func (q *queue) isOwn(t *token) bool { return t.q == q || t.q.levels.main == q }

// Settle implements drivers.Queue. Acknowledgements go as one group, all other settlements in parallel.
func (q *queue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	if all := q.levels.lanes.Load(); all != nil {
		return all.settle(ctx, ss)
	}
	return q.settleOwn(ctx, ss)
}

func (q *queue) settleOwn(ctx context.Context, ss []drivers.Settlement) []error {
	q.settling.RLock()
	defer q.settling.RUnlock()
	errs := make([]error, len(ss))
	acks := make([]*token, 0, len(ss))
	var others []int
	for i := range ss {
		t, err := q.claim(&ss[i])
		switch {
		case err != nil || t == nil: // refused, or already settled with this verdict
			errs[i] = err
		case ss[i].Verdict == drivers.Ack:
			acks = append(acks, t)
		default:
			others = append(others, i)
		}
	}
	var wg sync.WaitGroup
	if len(others) > 0 {
		wg.Go(func() {
			_ = inParallel(len(others), func(k int) error {
				s := &ss[others[k]]
				t := s.Delivery.Token.(*token)
				err := q.carryOut(ctx, t, s)
				q.conclude(t, s.Verdict, err)
				errs[others[k]] = err
				return nil
			})
		})
	}
	if len(acks) > 0 {
		failed := q.ack(ctx, acks)
		for i := range ss {
			if failed != nil && ss[i].Verdict == drivers.Ack && errs[i] == nil {
				if t, ok := ss[i].Delivery.Token.(*token); ok {
					errs[i] = failed[t]
				}
			}
		}
	}
	wg.Wait()
	for i := range errs {
		errs[i] = q.d.withDenial(errs[i])
	}
	return errs
}

// claim reserves a delivery for one settlement. It returns nil without an error if the delivery already has this
// verdict.
func (q *queue) claim(s *drivers.Settlement) (*token, error) {
	t, err := q.token(s.Delivery)
	switch {
	case err != nil:
		return nil, err
	case q.closing.Load() && q.isDone():
		return nil, drivers.ErrClosed
	case s.Verdict < drivers.Ack || s.Verdict > drivers.Reject:
		return nil, fmt.Errorf("settle %s: %s", s.Delivery.ID, s.Verdict)
	case s.Verdict == drivers.Dead && s.Death == nil:
		return nil, fmt.Errorf("settle %s: a dead letter needs a Death", s.Delivery.ID)
	}
	state := t.state.Load()
	switch {
	case state == settledAs+uint32(s.Verdict):
		return nil, nil
	case state >= settledAs:
		return nil, drivers.ErrLeaseLost
	case t.lost.Load() && s.Verdict != drivers.Ack:
		return nil, drivers.ErrLeaseLost
	case !t.state.CompareAndSwap(tokenOpen, tokenBusy):
		return nil, fmt.Errorf("settle %s: another settlement is in progress", s.Delivery.ID)
	}
	return t, nil
}

func (q *queue) isDone() bool {
	select {
	case <-q.done:
		return true
	default:
		return false
	}
}

// conclude ends a claim, with or without success.
func (q *queue) conclude(t *token, v drivers.Verdict, err error) {
	if err != nil {
		t.state.Store(tokenOpen)
		return
	}
	t.state.Store(settledAs + uint32(v))
	q.settled(t)
}

func (q *queue) carryOut(ctx context.Context, t *token, s *drivers.Settlement) error {
	var err error
	switch s.Verdict {
	case drivers.Requeue:
		err = q.requeue(ctx, t, s)
	case drivers.Dead:
		err = q.deadLetter(ctx, t, s)
	case drivers.Reject:
		err = q.reject(ctx, t, s.Reason)
	}
	if streamGone(err) && q.o.Create { // so that the next try finds the streams
		err = errors.Join(err, q.restore(ctx))
	}
	return wrap(err, s.Verdict.String()+" "+s.Delivery.ID)
}

// ack acknowledges a group. The server handles the acknowledgements of one connection in order, so the answer to
// the last one proves them all, unless the connection broke in between. In doubt each is sent again, which is
// harmless. The result has an error for each message that failed, or is nil.
func (q *queue) ack(ctx context.Context, ts []*token) map[*token]error {
	failed := map[*token]error(nil)
	// Between the nodes of a cluster, a part of a group can get lost unnoticed. These messages run again, and must
	// still have their tallies then.
	needsProof := q.d.cluster && slices.ContainsFunc(ts, func(t *token) bool { return t.rev > 0 })
	if needsProof || q.ackGroup(ctx, ts) != nil {
		failed = q.ackEach(ctx, ts)
	}
	proven := ts
	if failed != nil {
		proven = ts[:0:0]
	}
	for _, t := range ts {
		err := failed[t]
		q.conclude(t, drivers.Ack, err)
		if err == nil && failed != nil {
			proven = append(proven, t)
		}
	}
	q.acked.add(proven, 2*time.Duration(q.ackWait.Load()))
	q.dropTallies(ctx, proven)
	return failed
}

func (q *queue) ackGroup(ctx context.Context, ts []*token) error {
	nc := q.d.nc
	before := nc.Stats().Reconnects
	last := len(ts) - 1
	for _, t := range ts[:last] {
		if err := nc.Publish(t.reply, ackBody); err != nil {
			return err
		}
	}
	half, cancel := halfOf(ctx)
	defer cancel()
	if _, err := q.d.request(half, ts[last].reply, ackBody); err != nil {
		return err
	}
	if nc.Stats().Reconnects != before {
		return fmt.Errorf("the connection broke before the answer")
	}
	return nil
}

// halfOf returns a context with half of the time that is left, so that a second attempt is possible.
func halfOf(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(deadline)/2)
	}
	return context.WithCancel(ctx)
}

// finish sends the final word for a delivery and waits for the answer. A server that was killed may have forgotten
// the delivery. Then it does not answer, and delivers the message again as if for the first time.
func (q *queue) finish(ctx context.Context, t *token, body []byte) error {
	half, cancel := halfOf(ctx)
	defer cancel()
	_, err := q.d.request(half, t.reply, body)
	if err == nil || half.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	short, end := context.WithTimeout(ctx, firstAsk)
	defer end()
	cons, cerr := q.d.consumer(short, q.n.stream, q.n.consumer)
	if cerr == nil && cons.CachedInfo().Delivered.Stream < t.seq {
		return drivers.ErrLeaseLost
	}
	return err
}

func (q *queue) ackEach(ctx context.Context, ts []*token) map[*token]error {
	var mu sync.Mutex
	failed := map[*token]error{}
	_ = inParallel(len(ts), func(i int) error {
		if err := q.finish(ctx, ts[i], ackBody); err != nil {
			mu.Lock()
			failed[ts[i]] = fmt.Errorf("ack %s: %w", ts[i].d.ID, err)
			mu.Unlock()
		}
		return nil
	})
	return failed
}

// dropTallies removes the tallies of finished messages. Most have none.
func (q *queue) dropTallies(ctx context.Context, ts []*token) {
	var with []*token
	for _, t := range ts {
		if t.rev > 0 {
			with = append(with, t)
		}
	}
	_ = inParallel(len(with), func(i int) error {
		q.tally.drop(ctx, q.tally.key(with[i].seq, with[i].stamp), with[i].rev)
		return nil
	})
}

// requeue stores the tally, then puts the message back.
func (q *queue) requeue(ctx context.Context, t *token, s *drivers.Settlement) error {
	rec := q.newRecord(t, s.Carry)
	due := time.Now().Add(grouped(s.Delay))
	if s.Delay > minimumDelay {
		rec.NotBefore = due.UnixNano()
	}
	if _, err := q.write(ctx, t, rec); err != nil {
		return err
	}
	return q.putBack(ctx, t, time.Until(due))
}

// grouped lengthens a delay by up to a twentieth, at most about a second, so that it ends together with others. Each
// time at which a message is due costs the server a look at all messages that are delayed or in flight.
func grouped(d time.Duration) time.Duration {
	step := time.Millisecond
	for step < time.Second && 40*step <= d {
		step *= 2
	}
	end := time.Now().Add(d)
	return d + end.Add(step-1).Truncate(step).Sub(end)
}

// newRecord returns a tally that accounts for this delivery.
func (q *queue) newRecord(t *token, c drivers.Carry) *record {
	r := &record{N: t.deliveries, C: q.inc.Load().consumer, E: q.session.epoch(), W: q.writer}
	r.SetCarry(c)
	r.Now = t.rec != nil && t.rec.Now
	return r
}

// write stores a tally in place of the one that was read at the delivery. If there is another one by now, write
// replaces it if it belongs to an earlier delivery, or if this queue wrote it for this delivery and the answer was
// lost. Otherwise another worker has the message.
func (q *queue) write(ctx context.Context, t *token, rec *record) (uint64, error) {
	key := q.tally.key(t.seq, t.stamp)
	var refused error
	for try := range casTries {
		rev, err := q.tally.put(ctx, key, rec, t.rev)
		if err == nil {
			t.rev = rev
			return rev, nil
		}
		if !isConflict(err) {
			return 0, err
		}
		refused = err
		found, rev, err := q.tally.get(ctx, key)
		if err != nil {
			return 0, err
		}
		if found != nil {
			same := found.C == rec.C && found.E == rec.E
			switch {
			case found.V > recordVersion,
				same && found.N > t.deliveries,
				same && found.N == t.deliveries && found.W != q.writer:
				return 0, drivers.ErrLeaseLost
			}
		} else if t.rev > 0 && rev == 0 {
			return 0, drivers.ErrLeaseLost // another worker finished the message
		}
		// Without a newer record, a cluster of an older version is still storing an earlier write.
		if rev == t.rev && pause(ctx, connect.Between(10*time.Millisecond, 500*time.Millisecond, try)) != nil {
			break
		}
		t.rev = rev
	}
	return 0, refused
}

// putBack returns a message to the server, which delivers it again after d or later.
func (q *queue) putBack(ctx context.Context, t *token, d time.Duration) error {
	_, err := q.d.request(ctx, t.reply, q.delayBody(d))
	return wrap(err, "put back")
}

func (q *queue) delayBody(d time.Duration) []byte {
	d = max(d, minimumDelay)
	if most := q.d.o.MaxDelay; most > 0 {
		d = min(d, most)
	}
	if r := d % time.Millisecond; r > 0 {
		d += time.Millisecond - r
	}
	body := strconv.AppendInt([]byte(`-NAK {"delay":`), int64(d), 10)
	return append(body, '}')
}

// reject ends the message by the server's own rejection.
func (q *queue) reject(ctx context.Context, t *token, reason string) error {
	if err := q.finish(ctx, t, append([]byte("+TERM "), drivers.Abridge(reason, maxReason)...)); err != nil {
		return err
	}
	q.dropTallies(ctx, []*token{t})
	return nil
}
