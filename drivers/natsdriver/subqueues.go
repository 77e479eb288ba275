package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// subqueues reads the second stream of a fair queue; fair.go describes it.
type subqueues struct {
	second  *queue
	readers sync.Map // a *reader for the name of each subqueue that is being read
}

var _ drivers.Subqueues = fairQueue{}

// reader is what ReceiveFrom remembers about the consumer of a subqueue.
type reader struct {
	lease   time.Duration // that this host has given it; 0: the consumer may not exist
	checked time.Time     // when it last had messages, or was checked for forgotten ones
	missed  uint64        // the message that it had forgotten at that check
}

// checkEvery is the time between two checks of a consumer that hands out nothing.
const checkEvery = 5 * time.Second

// ListSubqueues implements drivers.Subqueues.
func (s *subqueues) ListSubqueues(ctx context.Context) (names []string, err error) {
	q := s.second
	var info jetstream.StreamInfo
	err = q.d.api(ctx, "STREAM.INFO."+q.n.stream, map[string]string{"subjects_filter": q.n.subject}, &info)
	if isAPIError(err, codeStreamNotFound) {
		err = q.setupAgain(ctx)
	}
	if err != nil {
		return nil, wrap(err, "subqueues of "+q.n.queue)
	}
	for subject := range info.State.Subjects {
		names = append(names, subqueueOf(subject))
	}
	for name := range s.readers.Range {
		if info.State.Subjects[q.n.subqueueSubject(name.(string))] == 0 {
			s.readers.Delete(name)
		}
	}
	return names, nil
}

// ReceiveFrom implements drivers.Subqueues.
func (s *subqueues) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	q := s.second
	q.receiving.Lock()
	defer q.receiving.Unlock()
	if q.closing.Load() {
		return nil, drivers.ErrClosed
	}
	if q.pump.mustVerify() {
		if err := q.setupAgain(ctx); err != nil {
			return nil, wrap(err, "receive "+q.n.queue)
		}
		q.pump.verified()
	}
	names := slices.Collect(maps.Keys(want))
	bytes := max(pullBytes/int64(max(1, len(names))), q.d.nc.MaxPayload()+pullRoom)
	batches := make([][]*drivers.Delivery, len(names))
	err := inParallel(len(names), func(i int) (err error) {
		arrived, failed := s.readFrom(ctx, names[i], want[names[i]], bytes)
		batches[i], err = s.deliverCopies(ctx, arrived)
		return errors.Join(failed, err)
	})
	got := map[string][]*drivers.Delivery{}
	for i, name := range names {
		got[name] = batches[i]
	}
	return got, wrap(err, "receive "+q.n.queue)
}

// readFrom returns up to n messages of a subqueue. It creates the consumer if necessary.
func (s *subqueues) readFrom(ctx context.Context, name string, n int, bytes int64) ([]arrival, error) {
	q := s.second
	stored, _ := s.readers.LoadOrStore(name, &reader{checked: time.Now()})
	r := stored.(*reader)
	for began := time.Now(); ; {
		if lease := time.Duration(q.ackWait.Load()); r.lease != lease {
			if err := s.putConsumer(ctx, name, lease); err != nil {
				return nil, err
			}
			r.lease = lease
		}
		arrived, err := q.pullOnce(ctx, subqueueConsumer(name), n, bytes)
		switch {
		case len(arrived) > 0:
			r.checked = time.Now()
			return arrived, err
		case err == nil:
			return nil, s.checkConsumer(ctx, name, r)
		}
		r.lease = 0 // the consumer has expired, or it is new and has no leader yet
		if !errors.Is(err, nats.ErrNoResponders) || time.Since(began) > firstAsk || pause(ctx, 10*time.Millisecond) != nil {
			return nil, err
		}
	}
}

func (s *subqueues) putConsumer(ctx context.Context, name string, lease time.Duration) error {
	q := s.second
	ctx, done := q.d.asking(ctx)
	_, err := q.d.js.CreateOrUpdateConsumer(ctx, q.n.stream, jetstream.ConsumerConfig{
		Durable: subqueueConsumer(name), FilterSubject: q.n.subqueueSubject(name),
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: lease, InactiveThreshold: lease + time.Minute,
		MaxDeliver: -1, MaxAckPending: maxAckPending, Metadata: ourMetadata(),
	})
	return wrap(done(err), "create a consumer of stream "+q.n.stream)
}

// pullOnce asks a consumer for the messages that it has now.
func (q *queue) pullOnce(ctx context.Context, consumer string, n int, bytes int64) (arrived []arrival, err error) {
	inbox, err := q.d.nc.SubscribeSync(q.d.nc.NewInbox())
	if err != nil {
		return nil, err
	}
	ctx, done := q.d.asking(ctx)
	defer func() { err = errors.Join(done(err), inbox.Unsubscribe()) }()
	asked := time.Now()
	err = q.d.nc.PublishRequest(q.d.apiSubject("CONSUMER.MSG.NEXT."+q.n.stream+"."+consumer), inbox.Subject,
		fmt.Appendf(nil, `{"no_wait":true,"batch":%d,"max_bytes":%d}`, n, bytes))
	if err != nil {
		return nil, err
	}
	for len(arrived) < n {
		m, err := inbox.NextMsgWithContext(ctx)
		if err != nil {
			return arrived, err
		}
		if strings.HasPrefix(m.Reply, "$JS.ACK.") {
			arrived = append(arrived, arrival{msg: m, at: asked})
			continue
		}
		// This notice ends the request. On a cluster it overtakes the messages, but it says how many will not come.
		unsent, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
		if err != nil {
			break
		}
		n -= unsent
	}
	return arrived, nil
}

// checkConsumer deletes a consumer that takes a message for finished although the stream has it. A crash of a host or a
// server can leave it so. The next consumer hands the message out again.
func (s *subqueues) checkConsumer(ctx context.Context, name string, r *reader) error {
	if time.Since(r.checked) < checkEvery {
		return nil
	}
	q, before := s.second, r.missed
	r.checked, r.missed = time.Now(), 0
	c, err := q.d.consumer(ctx, q.n.stream, subqueueConsumer(name))
	if err != nil || c.CachedInfo().NumAckPending > 0 {
		return err
	}
	m, err := q.d.rawMessage(ctx, q.n.stream, getRequest{Seq: 1, NextFor: q.n.subqueueSubject(name)})
	if isAPIError(err, codeNoMessage) {
		return nil
	}
	if err != nil || m.Seq > c.CachedInfo().Delivered.Stream {
		return err
	}
	if m.Seq != before { // a host may be about to delete it
		r.missed = m.Seq
		return nil
	}
	q.log.Info("a consumer has forgotten a message, creating it again", slog.String("consumer", subqueueConsumer(name)))
	r.lease = 0
	return q.d.js.DeleteConsumer(ctx, q.n.stream, subqueueConsumer(name))
}

// deliverCopies turns messages into deliveries. Even a first delivery may have a tally, from an earlier consumer. A
// message whose tally cannot be read comes again after its lease.
func (s *subqueues) deliverCopies(ctx context.Context, batch []arrival) (ds []*drivers.Delivery, err error) {
	q := s.second
	items, all := make([]item, len(batch)), make([]int, len(batch))
	for i := range batch {
		if err := q.fill(&items[i], &batch[i]); err != nil {
			return nil, err
		}
		q.asSent(&items[i].d)
		all[i] = i
	}
	// Hardly any have one, and a request for each would delay those for other customers.
	var tallies older
	if len(batch) >= fewFirsts {
		tallies.seqs, _ = q.tally.sequences(ctx, 8*uint64(len(batch))) // after an error, each is read on its own
	}
	all = slices.DeleteFunc(all, func(i int) bool { return q.untallied(&items[i], &tallies) })
	err = q.inspectEach(ctx, items, all)
	for i := range items {
		if items[i].state == ready {
			ds = append(ds, &items[i].d)
		}
	}
	q.inFlight.add(ds)
	return ds, err
}

// handedOut reports whether a delivery came from a subqueue.
func (s *subqueues) handedOut(d *drivers.Delivery) bool {
	if d == nil {
		return false
	}
	t, ok := d.Token.(*token)
	return ok && t.q == s.second
}

// settleCopies settles deliveries that came from subqueues.
func (s *subqueues) settleCopies(ctx context.Context, ss []drivers.Settlement) []error {
	return divide(ctx, ss, toSubqueue, s.returnInOrder, s.settleAndDelete)
}

// returnInOrder puts messages back one after the other, because the server hands them out again in that order.
func (s *subqueues) returnInOrder(ctx context.Context, ss []drivers.Settlement) (errs []error) {
	for one := range slices.Chunk(ss, 1) {
		errs = append(errs, s.second.Settle(ctx, one)...)
	}
	return errs
}

// settleAndDelete settles deliveries, and deletes the messages that have ended. A success is deleted first, so that a
// crash in between leaves nothing behind. A dead letter still needs its message.
func (s *subqueues) settleAndDelete(ctx context.Context, ss []drivers.Settlement) []error {
	deleted := make([]bool, len(ss))
	_ = inParallel(len(ss), func(i int) error {
		t := ss[i].Delivery.Token.(*token)
		deleted[i] = ss[i].Verdict == drivers.Ack && t.state.Load() == tokenOpen && s.deleteCopy(ctx, t) == nil
		return nil
	})
	errs := s.second.Settle(ctx, ss)
	_ = inParallel(len(ss), func(i int) error {
		if !deleted[i] && errs[i] == nil && ss[i].Verdict != drivers.Requeue {
			errs[i] = s.deleteCopy(ctx, ss[i].Delivery.Token.(*token))
		}
		return nil
	})
	return errs
}

func (s *subqueues) deleteCopy(ctx context.Context, t *token) error {
	q := s.second
	if t.stream != q.inc.Load().stream { // the stream was made again, and the sequence is another message's
		return nil
	}
	err := q.d.deleteMessage(ctx, q.n.stream, t.seq)
	var refused *apiError
	if errors.As(err, &refused) { // servers have different errors for a message that is gone
		if _, err := q.d.rawMessage(ctx, q.n.stream, byNumber(t.seq)); isAPIError(err, codeNoMessage) {
			return nil
		}
	}
	return wrap(err, "delete "+t.messageID)
}

// addCounts adds the messages of all subqueues to c.
func (s *subqueues) addCounts(ctx context.Context, c *drivers.Counts) error {
	q := s.second
	stream, err := q.d.stream(ctx, q.n.stream)
	if err != nil || stream.CachedInfo().State.Msgs == 0 {
		return err
	}
	state := stream.CachedInfo().State
	c.Depth += int(state.Msgs)
	if c.Oldest.IsZero() || state.FirstTime.Before(c.Oldest) {
		c.Oldest = state.FirstTime
	}
	pending := 0
	consumers := stream.ListConsumers(ctx)
	for info := range consumers.Info() {
		pending += info.NumAckPending
	}
	if err := consumers.Err(); err != nil || pending == 0 {
		return err
	}
	delayed, err := q.delayed(ctx, pending)
	c.Delayed += min(delayed, pending)
	c.InFlight += max(0, pending-delayed)
	return err
}
