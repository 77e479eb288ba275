package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// history finds out what happened to a message before this delivery, by comparing the server's delivery count with the
// message's tally. It also writes the tally of a message that returns to the server without a run.
type history struct {
	*scope
	tally    *tally
	session  *session // nil without a journal
	acked    *ackedSet
	inFlight *inFlight
	lease    *lease
	pump     *pump // knows when the server or the connection last had trouble
}

// itemState says what to do with a message.
type itemState uint8

const (
	unknown  itemState = iota // the message's tally could not be read
	ready                     // the message can be handed out
	early                     // the message's delay is not over
	finished                  // the message has ended, or is left for another worker
)

// inspect reads a message's tally, fills in the delivery's carry and stalls, and decides what to do with the message.
// notBefore is the not-before time that the producer has set.
func (hi *history) inspect(ctx context.Context, t *token, notBefore int64) (itemState, error) {
	if hi.acked.has(t) {
		return finished, hi.ackAgain(ctx, t)
	}
	rec, rev, err := hi.tally.get(ctx, hi.tally.key(t.seq, t.stamp))
	if err != nil {
		return unknown, err
	}
	if rec != nil && rec.V > recordVersion {
		hi.log.Error("a newer version of guesthand wrote a message's tally, leaving the message for a newer host",
			slog.String("id", t.d.ID), slog.Int("version", rec.V))
		return finished, hi.d.putBack(ctx, t.reply, newerTallyDelay)
	}
	if rec == nil && t.deliveries > 1 {
		if ended, err := hi.isRemoved(ctx, t); ended || err != nil {
			return finished, err
		}
	}
	stalled := hi.stalls(t, rec)
	if hi.session == nil {
		t.gap = stalled > 0
		// At most one of the unrecorded deliveries reached a worker; see prepare. If the broker had trouble at that
		// time, assume that the deliveries got lost on the way, and count no stall.
		stalled = min(stalled, 1)
		if hi.pump.disturbedSince(t.received.Add(-hi.lease.length())) {
			stalled = 0
		}
	}
	t.rev = rev
	told := 0
	if rec == nil {
		rec = t.initialRecord()
	} else {
		told = rec.Unreported
	}
	rec.NotBefore = rec.due(notBefore)
	rec.Stalls += stalled
	rec.Unreported = 0
	t.rec = rec
	t.d.Carry = records.Clone(rec.carry())
	// Stalled has only the stalls that no earlier delivery has reported to the host.
	t.d.Stalled = min(stalled, 1) + told
	t.d.Held = stalled > 0
	t.d.Redelivered = t.d.Redelivered || rev > 0
	if rec.NotBefore > time.Now().Add(time.Millisecond).UnixNano() {
		return early, nil
	}
	return ready, nil
}

// isRemoved reports whether the stream no longer has a message. A node that was frozen may hand out messages that have
// ended meanwhile, until it notices that it is not the leader any more.
func (hi *history) isRemoved(ctx context.Context, t *token) (bool, error) {
	if !hi.d.cluster {
		return false, nil
	}
	_, err := hi.d.rawMessage(ctx, hi.n.stream, byNumber(t.seq))
	if isAPIError(err, codeNoMessage) {
		return true, nil
	}
	return false, err
}

// newerTallyDelay is how long a message is put back if only a newer version of guesthand can read its tally.
const newerTallyDelay = 30 * time.Second

// stalls returns how many earlier deliveries ended without a record in the tally.
func (hi *history) stalls(t *token, rec *record) int {
	accounted := uint64(0)
	inc := hi.inc.Load()
	// A restore makes the stream and its consumer again, with the old messages and their delivery counts.
	restored := t.stamp < inc.stream
	switch {
	case hi.session != nil:
		if rec != nil && rec.E == hi.session.epoch() && rec.N < t.deliveries {
			accounted = rec.N
			break
		}
		accounted = hi.session.accounted(t.seq, t.deliveries)
		t.tracked = true
	case rec != nil && (rec.C == inc.consumer || restored) && rec.N < t.deliveries:
		accounted = rec.N
	case rec != nil && rec.C == inc.consumer:
		accounted = t.deliveries - 1 // the server's delivery count went back, as it can after a crash
	}
	if accounted+1 >= t.deliveries {
		return 0
	}
	return int(t.deliveries - 1 - accounted)
}

// putBackEarly puts back a message whose delay is not over. The delivery counts neither as an attempt nor as a stall.
func (hi *history) putBackEarly(ctx context.Context, t *token) error {
	due := time.Now().Add(roundDelay(time.Until(time.Unix(0, t.rec.NotBefore))))
	rec := hi.newRecord(t, t.rec.carry())
	rec.NotBefore = due.UnixNano()
	rec.Unreported = t.d.Stalled
	if _, err := hi.tally.write(ctx, t, rec); err != nil {
		if errors.Is(err, drivers.ErrLeaseLost) {
			return nil
		}
		return err
	}
	if t.tracked {
		hi.session.forget(t.seq)
	}
	return hi.d.putBack(ctx, t.reply, time.Until(due))
}

// ackAgain repeats an acknowledgement that the server has lost.
func (hi *history) ackAgain(ctx context.Context, t *token) error {
	if _, err := hi.d.request(ctx, t.reply, ackBody); err != nil {
		return fmt.Errorf("acknowledge again: %w", err)
	}
	hi.log.Debug("repeated an acknowledgement that the server had lost", slog.String("id", t.d.ID))
	return nil
}

// readyWithoutTally marks an item as ready and returns true if the index shows that the message has no tally. In any
// case, it marks earlier deliveries of the same message as lost.
func (hi *history) readyWithoutTally(it *item, o *tallyIndex) bool {
	hi.inFlight.markLost(&it.t)
	if !it.first() || !o.lacks(it.t.seq) || hi.acked.has(&it.t) {
		return false
	}
	if hi.session != nil {
		hi.session.accounted(it.t.seq, 1)
		it.t.tracked = true
	}
	it.state = ready
	return true
}

// inspectEach reads the tallies of the items whose indexes are in slow, and sets their states. An item whose tally
// cannot be read keeps the state unknown.
func (hi *history) inspectEach(ctx context.Context, items []*item, slow []int) error {
	return inParallel(len(slow), func(k int) error {
		it := items[slow[k]]
		v, err := hi.inspect(ctx, &it.t, it.notBefore)
		switch {
		case err != nil:
			return err
		case v == early:
			err = hi.putBackEarly(ctx, &it.t)
		case v == ready:
			v, err = hi.prepare(ctx, &it.t)
		}
		if err == nil {
			it.state = v
		}
		return err
	})
}

// prepare does the last steps before a message whose tally was read is handed out. It renews the lease if a third of
// the lease is over. If earlier deliveries have no record, it stores their stall in the tally now. So a later delivery
// does not lose that stall, although each delivery counts at most one new stall.
func (hi *history) prepare(ctx context.Context, t *token) (itemState, error) {
	lease := hi.lease.length()
	asked := time.Now()
	age := asked.Sub(t.received)
	switch {
	case age >= lease:
		return finished, nil // the lease is over, so the server delivers the message again
	case age >= lease/3:
		if _, err := hi.d.request(ctx, t.reply, renewBody); err != nil {
			return unknown, fmt.Errorf("renew %s: %w", t.d.ID, err)
		}
		t.received = asked
		t.d.Received = asked
	}
	if !t.gap {
		return ready, nil
	}
	rec := hi.newRecord(t, t.rec.carry())
	rec.N = t.deliveries - 1
	rec.NotBefore = t.rec.NotBefore
	_, err := hi.tally.write(ctx, t, rec)
	if errors.Is(err, drivers.ErrLeaseLost) {
		return finished, nil
	}
	return ready, err
}

// newRecord returns a tally with the carry c that records this delivery, so that the next delivery does not count it as
// a stall.
func (hi *history) newRecord(t *token, c drivers.Carry) *record {
	r := &record{N: t.deliveries, C: hi.inc.Load().consumer, E: hi.session.epoch(), W: hi.tally.writer}
	r.SetCarry(c)
	r.Now = t.rec != nil && t.rec.Now
	return r
}

// giveBack returns a message to the server without a settlement. It first records the delivery in the tally, so that
// the delivery does not count as a stall. unseen is true if Receive never returned the message.
func (hi *history) giveBack(ctx context.Context, t *token, unseen bool) error {
	if !t.state.CompareAndSwap(tokenOpen, tokenBusy) {
		return nil
	}
	// The lease began at the server, some time before the message arrived here. So the lease is treated as over after
	// three quarters of its length.
	if t.lost.Load() || t.expired(time.Now(), hi.lease.length()/4*3) {
		return nil // another worker may have the message, and a put-back would take the message away from that worker
	}
	if unseen && (t.deliveries > 1 || t.seq <= hi.inc.Load().birth) {
		v, err := hi.inspect(ctx, t, 0)
		if err != nil || v == finished {
			return err
		}
	}
	rec := hi.newRecord(t, t.carry())
	if t.rec != nil {
		rec.NotBefore = t.rec.NotBefore
		if unseen {
			rec.Unreported = t.d.Stalled
		}
	}
	if _, err := hi.tally.write(ctx, t, rec); err != nil {
		if errors.Is(err, drivers.ErrLeaseLost) {
			return nil
		}
		return err
	}
	return hi.d.putBack(ctx, t.reply, minimumDelay)
}
