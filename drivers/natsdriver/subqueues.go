package natsdriver

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

// subqueues implements drivers.Subqueues. It keeps a consumer for each subqueue, and uses the parts of the queue that
// was opened for the second stream; fair.go describes that stream.
type subqueues struct {
	*scope
	consumer *consumerSetup
	lease    *lease
	pump     *pump
	receiver *receiver
	settler  *settler
	counter  *counter

	readers sync.Map // a *reader for the name of each subqueue that is being read
}

// reader is what ReceiveFrom remembers about the consumer of a subqueue.
type reader struct {
	lease   time.Duration // the lease that this host has set on the consumer; 0 if the consumer may not exist
	checked time.Time     // when the consumer last had messages, or was last checked by checkConsumer
	missed  uint64        // the sequence of a message that the consumer had forgotten at the last check; 0 for none
}

// checkEvery is the time between two checks of a consumer that hands out nothing.
const checkEvery = 5 * time.Second

// ListSubqueues implements drivers.Subqueues.
func (s *subqueues) ListSubqueues(ctx context.Context) (names []string, err error) {
	subjects, err := s.count(ctx, s.n.subject)
	if err != nil {
		return nil, err
	}
	for subject := range subjects {
		names = append(names, subqueueOf(subject))
	}
	for name := range s.readers.Range {
		if subjects[s.n.subqueueSubject(name.(string))] == 0 {
			s.readers.Delete(name)
		}
	}
	return names, nil
}

// count returns the number of messages for each subject that matches a filter and has messages.
func (s *subqueues) count(ctx context.Context, filter string) (map[string]uint64, error) {
	var info jetstream.StreamInfo
	err := s.d.api(ctx, "STREAM.INFO."+s.n.stream, map[string]string{"subjects_filter": filter}, &info)
	if isAPIError(err, codeStreamNotFound) {
		err = s.consumer.setupAgain(ctx)
	}
	return info.State.Subjects, wrap(err, "subqueues of "+s.n.queue)
}

// ReceiveFrom implements drivers.Subqueues.
func (s *subqueues) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	s.receiver.mu.Lock()
	defer s.receiver.mu.Unlock()
	if s.closing.Load() {
		return nil, drivers.ErrClosed
	}
	if err := s.receiver.verifyIfDue(ctx); err != nil {
		return nil, wrap(err, "receive "+s.n.queue)
	}
	names := slices.Collect(maps.Keys(want))
	bytes := max(int64(queues.FetchBytes(s.o, pullBytes)/max(1, len(names))), s.d.nc.MaxPayload()+pullRoom)
	batches := make([][]*drivers.Delivery, len(names))
	err := inParallel(len(names), func(i int) (err error) {
		arrived, failed := s.readFrom(ctx, names[i], want[names[i]], bytes)
		batches[i], err = s.receiver.deliverCopies(ctx, arrived)
		return errors.Join(failed, err)
	})
	got := map[string][]*drivers.Delivery{}
	for i, name := range names {
		got[name] = batches[i]
	}
	return got, wrap(err, "receive "+s.n.queue)
}

// readFrom returns up to n messages of a subqueue. It creates the consumer if necessary.
func (s *subqueues) readFrom(ctx context.Context, name string, n int, bytes int64) ([]arrival, error) {
	stored, _ := s.readers.LoadOrStore(name, &reader{checked: time.Now()})
	r := stored.(*reader)
	for began := time.Now(); ; {
		lease := s.lease.length()
		if r.lease != lease {
			if err := s.putConsumer(ctx, name, lease); err != nil {
				return nil, err
			}
			r.lease = lease
		}
		arrived, err := s.pump.pullOnce(ctx, subqueueConsumer(name), n, bytes)
		switch {
		case len(arrived) > 0:
			r.checked = time.Now()
			return arrived, err
		case err == nil:
			return nil, s.checkConsumer(ctx, name, r)
		}
		r.lease = 0 // the consumer has expired, or it is new and has no leader yet
		if !errors.Is(err, nats.ErrNoResponders) || time.Since(began) > firstTryWait || pause(ctx, 10*time.Millisecond) != nil {
			return nil, err
		}
	}
}

func (s *subqueues) putConsumer(ctx context.Context, name string, lease time.Duration) error {
	ctx, done := s.d.boundRequest(ctx)
	_, err := s.d.js.CreateOrUpdateConsumer(ctx, s.n.stream, jetstream.ConsumerConfig{
		Durable: subqueueConsumer(name), FilterSubject: s.n.subqueueSubject(name),
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: lease, InactiveThreshold: lease + time.Minute,
		MaxDeliver: -1, MaxAckPending: maxAckPending, Metadata: ourMetadata(),
	})
	return wrap(done(err), "create a consumer of stream "+s.n.stream)
}

// checkConsumer deletes a subqueue's consumer if the consumer considers a message finished that the stream still has.
// This can happen after a crash of a host or a server. The next consumer delivers the message again.
func (s *subqueues) checkConsumer(ctx context.Context, name string, r *reader) error {
	if time.Since(r.checked) < checkEvery {
		return nil
	}
	before := r.missed
	r.checked = time.Now()
	r.missed = 0
	c, err := s.d.consumer(ctx, s.n.stream, subqueueConsumer(name))
	if err != nil || c.CachedInfo().NumAckPending > 0 {
		return err
	}
	m, err := s.d.rawMessage(ctx, s.n.stream, getRequest{Seq: 1, NextFor: s.n.subqueueSubject(name)})
	if isAPIError(err, codeNoMessage) {
		return nil
	}
	if err != nil || m.Seq > c.CachedInfo().Delivered.Stream {
		return err
	}
	if m.Seq != before { // wait for one more check, because a host may be about to delete the message
		r.missed = m.Seq
		return nil
	}
	s.log.Info("a consumer has forgotten a message, creating it again", slog.String("consumer", subqueueConsumer(name)))
	r.lease = 0
	return s.d.js.DeleteConsumer(ctx, s.n.stream, subqueueConsumer(name))
}

// settleCopies settles deliveries that came from subqueues.
func (s *subqueues) settleCopies(ctx context.Context, ss []drivers.Settlement) []error {
	return s.settler.ifCurrent(ctx, ss, func(ctx context.Context, ss []drivers.Settlement) []error {
		return partition(ctx, ss, toSubqueue, s.returnInOrder, s.settleAndDelete)
	})
}

// returnInOrder puts messages back one after the other, because the server hands them out again in that order.
func (s *subqueues) returnInOrder(ctx context.Context, ss []drivers.Settlement) (errs []error) {
	for one := range slices.Chunk(ss, 1) {
		errs = append(errs, s.settler.settleCurrent(ctx, one)...)
	}
	return errs
}

// settleAndDelete settles deliveries, and deletes the messages that have ended. A successful message is deleted before
// its acknowledgement, so that a crash in between leaves nothing behind. Other messages are deleted afterwards, because
// a dead letter is copied from the stored message.
func (s *subqueues) settleAndDelete(ctx context.Context, ss []drivers.Settlement) []error {
	deleted := make([]bool, len(ss))
	forEach(len(ss), func(i int) {
		t := ss[i].Delivery.Token.(*token)
		deleted[i] = ss[i].Verdict == drivers.Ack && t.state.Load() == tokenOpen && s.deleteCopy(ctx, t) == nil
	})
	errs := s.settler.settleCurrent(ctx, ss)
	forEach(len(ss), func(i int) {
		if !deleted[i] && errs[i] == nil && ss[i].Verdict != drivers.Requeue {
			errs[i] = s.deleteCopy(ctx, ss[i].Delivery.Token.(*token))
		}
	})
	return errs
}

func (s *subqueues) deleteCopy(ctx context.Context, t *token) error {
	if t.stream != s.inc.Load().stream { // the stream was created again, so the sequence now belongs to another message
		return nil
	}
	err := s.d.endMessages(ctx, s.n.stream, func() error { return s.d.deleteUnsynced(ctx, s.n.stream, t.seq) })
	var refused *apiError
	if errors.As(err, &refused) { // servers have different errors for a message that is gone
		if _, err := s.d.rawMessage(ctx, s.n.stream, byNumber(t.seq)); isAPIError(err, codeNoMessage) {
			return nil
		}
	}
	return wrap(err, "delete "+t.messageID)
}

// addCounts adds the messages of all subqueues to c.
func (s *subqueues) addCounts(ctx context.Context, c *drivers.Counts) error {
	stream, err := s.d.stream(ctx, s.n.stream)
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
	delayed, err := s.counter.delayed(ctx, pending)
	c.Delayed += min(delayed, pending)
	c.InFlight += max(0, pending-delayed)
	return err
}
