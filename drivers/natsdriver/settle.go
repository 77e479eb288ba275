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
)

// minimumDelay is the shortest delay of a put-back. The server stores a NAK on disk only if the NAK has a delay, and
// forgets a NAK without a delay when it restarts.
const minimumDelay = time.Millisecond

// maxReason limits the bytes of the reason that is sent with a rejection.
const maxReason = 1 << 10

var (
	ackBody   = []byte("+ACK")
	renewBody = []byte("+WPI")
)

// settler renews and settles the deliveries of one consumer. Its methods may be called concurrently.
type settler struct {
	*scope
	inFlight *inFlight
	acked    *ackedSet
	lease    *lease
	tally    *tally
	history  *history
	dead     *deadStore
	streams  *streamSetup
	consumer *consumerSetup

	// mu is locked for reading during a settlement, and for writing while Close gives the unsettled messages back.
	mu sync.RWMutex
}

// renewAll extends the leases of deliveries. The server does not say whether this worker still had a lease. The driver
// knows that a lease is lost if its time is over, or if the message was handed out again in this process.
func (se *settler) renewAll(ctx context.Context, ds []*drivers.Delivery) []error {
	errs := make([]error, len(ds))
	forEach(len(ds), func(i int) { errs[i] = se.renew(ctx, ds[i]) })
	return errs
}

func (se *settler) renew(ctx context.Context, d *drivers.Delivery) error {
	t, err := se.inFlight.token(d)
	asked := time.Now()
	switch {
	case err != nil:
		return err
	case se.closing.Load():
		return drivers.ErrClosed
	case t.lost.Load(), t.state.Load() >= settledAs, t.expired(asked, t.owner.lease.length()):
		return drivers.ErrLeaseLost
	}
	if _, err := se.d.request(ctx, t.reply, renewBody); err != nil {
		return fmt.Errorf("renew %s: %w", d.ID, err)
	}
	t.renewed.Store(int64(asked.Sub(t.received)))
	return nil
}

// settles reports whether the delivery of a settlement came from this consumer.
func (se *settler) settles(s drivers.Settlement) bool { return se.inFlight.handedOut(s.Delivery) }

func (se *settler) settle(ctx context.Context, ss []drivers.Settlement) []error {
	return se.ifCurrent(ctx, ss, se.settleCurrent)
}

func (se *settler) settleCurrent(ctx context.Context, ss []drivers.Settlement) []error {
	se.mu.RLock()
	defer se.mu.RUnlock()
	errs := make([]error, len(ss))
	acks := make([]*token, 0, len(ss))
	var others []int
	for i := range ss {
		t, err := se.claim(&ss[i])
		switch {
		case err != nil || t == nil: // the settlement is refused, or the delivery already has this verdict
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
			forEach(len(others), func(k int) {
				s := &ss[others[k]]
				t := s.Delivery.Token.(*token)
				err := se.applyVerdict(ctx, t, s)
				se.endClaim(t, s.Verdict, err)
				errs[others[k]] = err
			})
		})
	}
	if len(acks) > 0 {
		failed := se.ack(ctx, acks)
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
		errs[i] = se.d.withDenial(errs[i])
	}
	return errs
}

// claim reserves a delivery for one settlement. It returns nil without an error if the delivery already has this
// verdict.
func (se *settler) claim(s *drivers.Settlement) (*token, error) {
	t, err := se.inFlight.token(s.Delivery)
	switch {
	case err != nil:
		return nil, err
	case se.closing.Load() && se.isDone():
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

// endClaim marks a claimed delivery as settled. If the settlement failed with err, it opens the delivery for another
// try.
func (se *settler) endClaim(t *token, v drivers.Verdict, err error) {
	if err != nil {
		t.state.Store(tokenOpen)
		return
	}
	t.state.Store(settledAs + uint32(v))
	se.inFlight.settled(t)
}

func (se *settler) applyVerdict(ctx context.Context, t *token, s *drivers.Settlement) error {
	var err error
	switch s.Verdict {
	case drivers.Requeue:
		err = se.requeue(ctx, t, s)
	case drivers.Dead:
		err = se.deadLetter(ctx, t, s)
	case drivers.Reject:
		err = se.reject(ctx, t, s.Reason)
	}
	if streamGone(err) && se.o.Create { // create the streams again, so that the caller's next try finds them
		err = errors.Join(err, se.streams.restore(ctx))
	}
	return wrap(err, s.Verdict.String()+" "+s.Delivery.ID)
}

// ack acknowledges a group of messages. The server handles the acknowledgements of one connection in order, so the
// answer to the last acknowledgement confirms all of them, unless the connection broke in between. In case of doubt,
// each acknowledgement is sent again and confirmed separately, which is harmless. The result has an error for each
// message that failed, or is nil.
func (se *settler) ack(ctx context.Context, ts []*token) map[*token]error {
	failed := map[*token]error(nil)
	// Between the nodes of a cluster, some acknowledgements of a group can get lost unnoticed. Those messages run
	// again, and must still have their tallies then. So if any message has a tally, each acknowledgement is confirmed
	// before the tallies are removed.
	needsProof := se.d.cluster && slices.ContainsFunc(ts, func(t *token) bool { return t.rev > 0 })
	if needsProof || se.d.endMessages(ctx, se.n.stream, func() error { return se.ackGroup(ctx, ts) }) != nil {
		failed = se.ackEach(ctx, ts)
	}
	proven := ts
	if failed != nil {
		proven = ts[:0:0]
	}
	for _, t := range ts {
		err := failed[t]
		se.endClaim(t, drivers.Ack, err)
		if err == nil && failed != nil {
			proven = append(proven, t)
		}
	}
	se.acked.add(proven, 2*se.lease.length())
	se.tally.dropTallies(ctx, proven)
	return failed
}

func (se *settler) ackGroup(ctx context.Context, ts []*token) error {
	nc := se.d.nc
	before := nc.Stats().Reconnects
	last := len(ts) - 1
	for _, t := range ts[:last] {
		if err := nc.Publish(t.reply, ackBody); err != nil {
			return err
		}
	}
	half, cancel := halfTimeout(ctx)
	defer cancel()
	if _, err := se.d.request(half, ts[last].reply, ackBody); err != nil {
		return err
	}
	if nc.Stats().Reconnects != before {
		return fmt.Errorf("the connection broke before the answer")
	}
	return nil
}

// halfTimeout returns a context with half of the time that is left, so that a second attempt is possible.
func halfTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(deadline)/2)
	}
	return context.WithCancel(ctx)
}

// sendFinalAck sends an acknowledgement or a rejection, and waits for the answer. A server that was killed may have
// forgotten the delivery. It then does not answer, and delivers the message again as if for the first time; the error
// is drivers.ErrLeaseLost in that case.
func (se *settler) sendFinalAck(ctx context.Context, t *token, body []byte) error {
	half, cancel := halfTimeout(ctx)
	defer cancel()
	err := se.d.endMessages(half, se.n.stream, func() error {
		_, err := se.d.request(half, t.reply, body)
		return err
	})
	if err == nil || half.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	short, end := context.WithTimeout(ctx, firstTryWait)
	defer end()
	cons, cerr := se.d.consumer(short, se.n.stream, se.n.consumer)
	if cerr == nil && cons.CachedInfo().Delivered.Stream < t.seq {
		return drivers.ErrLeaseLost
	}
	return err
}

func (se *settler) ackEach(ctx context.Context, ts []*token) map[*token]error {
	var mu sync.Mutex
	failed := map[*token]error{}
	forEach(len(ts), func(i int) {
		if err := se.sendFinalAck(ctx, ts[i], ackBody); err != nil {
			mu.Lock()
			failed[ts[i]] = fmt.Errorf("ack %s: %w", ts[i].d.ID, err)
			mu.Unlock()
		}
	})
	return failed
}

// requeue stores the tally, then puts the message back.
func (se *settler) requeue(ctx context.Context, t *token, s *drivers.Settlement) error {
	rec := se.history.newRecord(t, s.Carry)
	due := time.Now().Add(roundDelay(s.Delay))
	if s.Delay > minimumDelay {
		rec.NotBefore = due.UnixNano()
	}
	if _, err := se.tally.write(ctx, t, rec); err != nil {
		return err
	}
	if !toSubqueue(*s) { // such a message has not run, and is returned by itself
		if err := se.d.afterWrite(ctx, se.tally.stream, false); err != nil {
			return err
		}
	}
	return se.d.putBack(ctx, t.reply, time.Until(due))
}

// roundDelay lengthens a delay by up to a twentieth, and by at most about a second, so that many delays end at the same
// time. At each time at which a message is due, the server goes through all messages that are delayed or in flight.
func roundDelay(d time.Duration) time.Duration {
	step := time.Millisecond
	for step < time.Second && 40*step <= d {
		step *= 2
	}
	end := time.Now().Add(d)
	return d + end.Add(step-1).Truncate(step).Sub(end)
}

// putBack returns a message to the server, which delivers it again after the delay or later.
func (d *Driver) putBack(ctx context.Context, reply string, delay time.Duration) error {
	_, err := d.request(ctx, reply, d.delayBody(delay))
	return wrap(err, "put back")
}

func (d *Driver) delayBody(delay time.Duration) []byte {
	delay = max(delay, minimumDelay)
	maximum := d.o.MaxDelay
	if maximum > 0 {
		delay = min(delay, maximum)
	}
	r := delay % time.Millisecond
	if r > 0 {
		delay += time.Millisecond - r
	}
	body := strconv.AppendInt([]byte(`-NAK {"delay":`), int64(delay), 10)
	return append(body, '}')
}

// reject ends a message with +TERM, which tells the server not to deliver the message again.
func (se *settler) reject(ctx context.Context, t *token, reason string) error {
	if err := se.sendFinalAck(ctx, t, append([]byte("+TERM "), drivers.Abridge(reason, maxReason)...)); err != nil {
		return err
	}
	se.tally.dropTallies(ctx, []*token{t})
	return nil
}
