package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
)

// receiver takes messages from the pump, and hands out the messages that may run now.
type receiver struct {
	*scope
	pump     *pump
	streams  *streamSetup
	consumer *consumerSetup
	decoder  *decoder
	history  *history
	early    *earlyMessages
	inFlight *inFlight
	lease    *lease
	tally    *tally

	// mu is locked during Receive, and guards the fields below. Close locks it to give back the deliveries that Receive
	// was about to return.
	mu         sync.Mutex
	lastOrder  uint64 // the consumer sequence of the last delivery
	tallyIndex tallyIndex
}

// enter begins a call of Receive. The caller must call leave afterwards.
func (rc *receiver) enter() {
	rc.mu.Lock()
	rc.pump.enter()
}

func (rc *receiver) leave() {
	rc.pump.leave()
	rc.mu.Unlock()
}

// receive returns up to n deliveries. If no message has arrived, it waits until there may be some, and returns none.
// The caller repeats the call.
func (rc *receiver) receive(ctx context.Context, n int) ([]*drivers.Delivery, error) {
	if rc.pump.mustVerify() {
		return nil, rc.verify(ctx)
	}
	rc.early.putBackBatch(ctx, rc.lastOrder)
	batch := rc.pump.take(n)
	rc.pump.pull(n - len(batch) + rc.early.extra())
	if len(batch) == 0 {
		rc.pump.wait(ctx)
		return nil, nil
	}
	ds := rc.deliver(ctx, batch)
	clear(batch) // the pump reuses the list, and would keep the payloads in memory
	return ds, nil
}

// verifyIfDue sets the consumer up again if the pump has noticed trouble. Unlike verify, it does not wait after an error.
func (rc *receiver) verifyIfDue(ctx context.Context) error {
	if !rc.pump.mustVerify() {
		return nil
	}
	err := rc.consumer.setupAgain(ctx)
	if err == nil {
		rc.verified()
	}
	return err
}

// verified lets the pump send requests again. The consumer may be a new one, whose sequences start from 1.
func (rc *receiver) verified() {
	rc.lastOrder = 0
	rc.pump.verified()
}

// poll returns up to n deliveries without waiting for new messages. If it finds fewer, it leaves a pull request for one
// message open. While that request is open, the level is known to be empty, so the next poll needs no round trip.
func (rc *receiver) poll(ctx context.Context, n int) []*drivers.Delivery {
	if rc.closing.Load() {
		return nil
	}
	if err := rc.verifyIfDue(ctx); err != nil {
		rc.pump.retryLater(ctx, err)
		return nil
	}
	rc.pump.fetch(ctx, n+rc.early.extra())
	rc.early.putBackBatch(ctx, rc.lastOrder)
	batch := rc.pump.take(n)
	ds := rc.deliver(ctx, batch)
	clear(batch)
	if len(ds) < n {
		rc.pump.pull(1)
		if len(batch) > len(ds) { // some messages were not due, and more may wait behind them
			rc.pump.signal()
		}
	}
	return ds
}

// verify checks, after trouble with the server, that stream and consumer are still the same. It creates them again if
// they are missing and the driver may create them. It returns an error only if waiting cannot help.
func (rc *receiver) verify(ctx context.Context) error {
	err := rc.consumer.setupAgain(ctx)
	if err == nil {
		rc.verified()
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, errConsumerMissing) && rc.streams.keepsFinished {
		return fmt.Errorf("receive %s: %w", rc.n.queue, err)
	}
	rc.pump.retryLater(ctx, err)
	rc.pump.wait(ctx)
	return nil
}

// deliver turns messages into deliveries. It reads a tally only if the message may have a tally: if the message was
// delivered before, is not due, or has a sequence up to the birth mark.
func (rc *receiver) deliver(ctx context.Context, batch []arrival) []*drivers.Delivery {
	batch = rc.delayAnchor(ctx, rc.dropExpired(batch))
	if rc.lostPayloads(ctx, batch) {
		return nil
	}
	items := newItems(batch)
	for i := range batch {
		it := items[i]
		if err := rc.decoder.fill(it, &batch[i]); err != nil {
			it.state = finished
			rc.log.Error("a message with an unknown subject for acknowledgements was ignored",
				slog.String("reply", batch[i].msg.Reply), slog.Any("error", err))
		}
	}
	if rc.sequenceWentBack(batch, items) {
		if err := rc.consumer.setupAgain(ctx); err != nil {
			rc.pump.putBack(batch)
			rc.pump.verifyLater()
			return nil
		}
	}
	var slow []int
	last := uint64(0)
	birth := rc.inc.Load().birth
	now := time.Now().UnixNano()
	for i := range items {
		it := items[i]
		if it.t.owner == nil {
			continue
		}
		if it.notBefore <= now {
			last = max(last, it.t.seq)
		}
		if it.t.deliveries > 1 || it.t.seq <= birth || it.notBefore > now {
			slow = append(slow, i)
		} else {
			it.state = ready
		}
	}
	rc.beforeRun(ctx, last)
	if len(slow) > 0 {
		rc.inspectAll(ctx, items, slow)
	}
	ds := make([]*drivers.Delivery, 0, len(batch))
	var later []arrival // the messages whose tallies could not be read
	for i := range items {
		switch items[i].state {
		case ready:
			ds = append(ds, &items[i].d)
		case unknown:
			later = append(later, batch[i])
		case early:
			rc.early.noteEarly(items[i].t.reply)
		}
	}
	rc.early.noteReady(len(ds))
	if len(later) > 0 {
		rc.pump.putBack(later)
	}
	rc.inFlight.add(ds)
	return ds
}

// sharedBytes is up to how many bytes of payloads the items of a batch share one allocation. A message that runs for a long time
// keeps all payloads of its allocation in memory.
const sharedBytes = 32 << 10

// newItems returns an empty item for each message.
func newItems(batch []arrival) []*item {
	items := make([]*item, 0, len(batch))
	for len(batch) > 0 {
		n := 1
		for bytes := len(batch[0].msg.Data); n < len(batch) && bytes+len(batch[n].msg.Data) <= sharedBytes; n++ {
			bytes += len(batch[n].msg.Data)
		}
		shared := make([]item, n)
		for i := range shared {
			items = append(items, &shared[i])
		}
		batch = batch[n:]
	}
	return items
}

// dropExpired leaves out messages whose lease ended on the way, or while their tallies could not be read. The
// server delivers them again.
func (rc *receiver) dropExpired(batch []arrival) []arrival {
	began := time.Now().Add(-rc.lease.length())
	return slices.DeleteFunc(batch, func(a arrival) bool { return (a.late || a.inspected) && a.at.Before(began) })
}

// lostPayloads reports whether the batch must be dropped, because an operator may have set headers_only on the consumer
// since the last check. The server delivers the dropped messages again after their leases.
func (rc *receiver) lostPayloads(ctx context.Context, batch []arrival) bool {
	bare := func(a arrival) bool { return len(a.msg.Data) == 0 && a.msg.Header.Get(nats.MsgSize) != "" }
	if !slices.ContainsFunc(batch, bare) {
		return false
	}
	err := rc.consumer.setupAgain(ctx)
	if err == nil { // the consumer is fine, so the messages were stored without payloads
		return false
	}
	rc.log.Warn("messages came without their payloads, leaving them in the queue", slog.Any("error", err))
	rc.pump.postpone()
	rc.pump.verifyLater()
	return true
}

// sequenceWentBack reports whether the consumer sequence of a delivery is not higher than the previous sequence. That
// means that the consumer was replaced, or that its server has lost some state.
func (rc *receiver) sequenceWentBack(batch []arrival, items []*item) bool {
	back := false
	for i := range items {
		if items[i].t.owner == nil || batch[i].inspected {
			continue
		}
		batch[i].inspected = true
		back = back || items[i].order <= rc.lastOrder
		rc.lastOrder = items[i].order
	}
	return back
}

// inspectAll sets the state of the items that may have a tally; slow has their indexes. It takes at most half a lease,
// so that there is time left to renew the messages whose tallies could not be read.
func (rc *receiver) inspectAll(ctx context.Context, items []*item, slow []int) {
	half, cancel := context.WithTimeout(ctx, rc.lease.length()/2)
	defer cancel()
	err := rc.readTallyIndex(half, items, slow)
	if err == nil {
		slow = slices.DeleteFunc(slow, func(i int) bool { return rc.history.readyWithoutTally(items[i], &rc.tallyIndex) })
		err = rc.history.inspectEach(half, items, slow)
	}
	if streamGone(err) && rc.o.Create {
		err = errors.Join(err, rc.streams.restore(half))
	}
	if err != nil && ctx.Err() == nil {
		if _, first := rc.pump.postpone(); first {
			rc.log.Warn("could not read tallies, retrying", slog.Any("error", err))
		}
	}
}

// tallyIndex lists the messages below the birth mark that have a tally. The list stays valid for first deliveries: a
// host writes a tally only for a message that it has received, and that message's next delivery is not the first.
type tallyIndex struct {
	inc  *incarnation // the incarnation for whose birth mark the list was read
	seqs map[uint64]bool
}

// maxIndexed is the largest number of tallies in an index. If the bucket has more, each message's tally is read
// separately.
const maxIndexed = 10_000

// minIndexBatch is the number of first deliveries in a batch from which reading an index is cheaper than reading each
// tally.
const minIndexBatch = 4

func (o *tallyIndex) lacks(seq uint64) bool { return o.seqs != nil && !o.seqs[seq] }

// readTallyIndex reads which messages below the birth mark have a tally, once for each incarnation. A new host may find
// a long backlog below the mark, and the index saves one request for each of those messages.
func (rc *receiver) readTallyIndex(ctx context.Context, items []*item, slow []int) error {
	firsts := 0
	for _, i := range slow {
		if items[i].first() {
			firsts++
		}
	}
	inc := rc.inc.Load()
	if firsts < minIndexBatch || rc.tallyIndex.inc == inc {
		return nil
	}
	seqs, err := rc.tally.sequences(ctx, maxIndexed)
	if err == nil {
		rc.tallyIndex = tallyIndex{inc: inc, seqs: seqs}
	}
	return err
}

// deliverCopies turns the messages of a subqueue into deliveries. Even a first delivery may have a tally, because the
// consumers of subqueues expire and are created again. A message whose tally cannot be read comes again after its
// lease.
func (rc *receiver) deliverCopies(ctx context.Context, batch []arrival) (ds []*drivers.Delivery, err error) {
	items := newItems(batch)
	all := make([]int, len(batch))
	for i := range batch {
		if err := rc.decoder.fill(items[i], &batch[i]); err != nil {
			return nil, err
		}
		rc.decoder.restoreOriginal(&items[i].d)
		all[i] = i
	}
	// Hardly any of the messages have a tally, and one request for each message would delay the messages of other
	// customers. So list the tallies first.
	var tallies tallyIndex
	if len(batch) >= minIndexBatch {
		// After an error the index is nil, and each tally is read separately.
		tallies.seqs, _ = rc.tally.sequences(ctx, 8*uint64(len(batch)))
	}
	all = slices.DeleteFunc(all, func(i int) bool { return rc.history.readyWithoutTally(items[i], &tallies) })
	err = rc.history.inspectEach(ctx, items, all)
	for i := range items {
		if items[i].state == ready {
			ds = append(ds, &items[i].d)
		}
	}
	rc.inFlight.add(ds)
	return ds, err
}
