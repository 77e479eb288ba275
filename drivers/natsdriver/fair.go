package natsdriver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// The subqueues of a queue NAME are in a second stream, guesthand-fair_NAME. Each subqueue has a subject, and a
// consumer that expires when it is not used any more. A message gets into a subqueue as a copy, with its carry in a
// header. The copy stays there until the message has ended, also through retries.
//
// The second stream is not a work queue: the driver itself deletes the messages that have ended. So no fault of a
// consumer can lose a message, and the consumers need no anchors.
//
// The driver opens the second stream as a second queue, to reuse the code for tallies, leases and dead letters. That
// queue's own consumer hands out nothing; it only stores the lease on which the hosts agree.

const (
	fairPrefix = "guesthand-fair_"
	// metaFair is the metadata key that marks a queue with a second stream. The mark is on the stream of dead letters,
	// which each host reads anyway, so queues without subqueues need no further request.
	metaFair = "guesthand-fair"
	// oversizeDelay is the delay of a message whose copy would be too large for the server.
	oversizeDelay = 5 * time.Second
)

// subqueues reports whether the names belong to the stream that has a fair queue's subqueues.
func (n names) subqueues() bool { return strings.HasPrefix(n.stream, fairPrefix) }

func (n names) subqueueSubject(name string) string { return "guesthand-fair." + n.queue + "." + name }

// subqueueOf returns the name of the subqueue that a subject belongs to.
func subqueueOf(subject string) string { return subject[strings.LastIndexByte(subject, '.')+1:] }

func subqueueConsumer(name string) string { return "sub-" + name }

// subjectOf returns the subject for a new message.
func (n names) subjectOf(m drivers.Message) (string, error) {
	if n.subqueues() {
		return n.subqueueSubject(m.Subqueue), nil
	}
	return n.subjectFor(m.Job)
}

// enqueued returns when the broker first accepted a message. For a copy in a subqueue, that time is in a header, and is
// earlier than stored.
func (n names) enqueued(h drivers.Header, stored time.Time) time.Time {
	text, _ := h.Get(abi.HeaderEnqueued)
	if at, err := time.Parse(time.RFC3339Nano, text); err == nil && n.subqueues() {
		return at
	}
	return stored
}

// fairQueue is a queue with subqueues. It passes each call on to the stream that the call concerns.
type fairQueue struct {
	*queue // the main stream
	*subqueues
	narrower // searches both streams

	second *queue // the stream of the subqueues
}

var (
	_ drivers.Queue         = fairQueue{}
	_ drivers.DeadLetters   = fairQueue{}
	_ drivers.Finder        = fairQueue{}
	_ drivers.TimedFinder   = fairQueue{}
	_ drivers.Narrower      = fairQueue{}
	_ drivers.Lister        = fairQueue{}
	_ drivers.Replier       = fairQueue{}
	_ drivers.Subqueues     = fairQueue{}
	_ drivers.StartRecorder = journaledFairQueue{}
)

func newFairQueue(main, second *queue) fairQueue {
	return fairQueue{
		queue:    main,
		second:   second,
		narrower: narrower{finder{first: main.narrower.first, second: second.narrower.first}},
		subqueues: &subqueues{scope: second.scope, consumer: second.consumer, lease: second.lease, pump: second.pump,
			receiver: second.receiver, settler: second.settler, counter: second.counter},
	}
}

// journaledFairQueue is a fairQueue that notes started messages in journals.
type journaledFairQueue struct{ fairQueue }

// RecordStart implements drivers.StartRecorder. Each stream ignores the deliveries of the other.
func (f journaledFairQueue) RecordStart(d *drivers.Delivery) {
	f.queue.inFlight.recordStart(d)
	f.second.inFlight.recordStart(d)
}

// withSubqueues opens the stream of the subqueues, and returns a fair queue made of both streams. If that fails, it
// closes q.
func (q *queue) withSubqueues(ctx context.Context) (drivers.Queue, error) {
	if err := q.streams.markFair(ctx); err != nil {
		return nil, errors.Join(err, q.Close(ctx))
	}
	o := q.o
	o.Names = map[string]string{nameStream: fairPrefix + o.Name, nameSubject: q.n.subqueueSubject("*"),
		nameDeadStream: q.n.deadStream}
	second, err := q.d.queues.Open(ctx, o, o.Worker, q.d.newQueue)
	if err != nil {
		return nil, errors.Join(err, q.Close(ctx))
	}
	f := newFairQueue(q, second)
	if q.inFlight.session != nil {
		return journaledFairQueue{f}, nil
	}
	return f, nil
}

// markFair marks the queue as fair on the server. Hosts without QueueOptions.Fair then open the second stream too, so
// that no message is left behind in a subqueue.
func (st *streamSetup) markFair(ctx context.Context) error {
	if st.wasFair.Load() {
		return nil
	}
	s, err := st.d.stream(ctx, st.n.deadStream)
	if err != nil {
		return wrap(err, "stream "+st.n.deadStream)
	}
	c := s.CachedInfo().Config
	if !st.o.Create || !ours(c.Metadata) {
		return fmt.Errorf("with fair, guesthand creates streams and consumers, also %s for dead letters: "+
			"set create = true and name no dead_stream of your own, or remove fair", st.n.deadStream)
	}
	c.Metadata[metaFair] = "1"
	_, err = st.d.js.UpdateStream(ctx, c)
	return wrap(err, "stream "+st.n.deadStream)
}

// partition passes the items that match to one function and the rest to another. The results are in the order of items.
func partition[T, R any](ctx context.Context, items []T, match func(T) bool, yes, no func(context.Context, []T) []R) []R {
	results := make([]R, len(items))
	for k, handle := range []func(context.Context, []T) []R{yes, no} {
		var some []T
		var places []int
		for i, item := range items {
			if match(item) == (k == 0) {
				some = append(some, item)
				places = append(places, i)
			}
		}
		if len(some) == 0 {
			continue
		}
		for i, r := range handle(ctx, some) {
			results[places[i]] = r
		}
	}
	return results
}

// Send implements drivers.Queue.
func (f fairQueue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	return partition(ctx, ms, func(m drivers.Message) bool { return m.Subqueue != "" }, f.second.Send, f.queue.Send)
}

// Renew implements drivers.Queue.
func (f fairQueue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	return partition(ctx, ds, f.second.inFlight.handedOut, f.second.Renew, f.queue.Renew)
}

// Settle implements drivers.Queue.
func (f fairQueue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	return partition(ctx, ss, func(s drivers.Settlement) bool { return f.second.inFlight.handedOut(s.Delivery) }, f.settleCopies,
		func(ctx context.Context, ss []drivers.Settlement) []error {
			return partition(ctx, ss, toSubqueue, f.moveToSubqueues, f.queue.Settle)
		})
}

func toSubqueue(s drivers.Settlement) bool { return s.Verdict == drivers.Requeue && s.Subqueue != "" }

// moveToSubqueues copies messages to their subqueues, then acknowledges the originals.
func (f fairQueue) moveToSubqueues(ctx context.Context, ss []drivers.Settlement) []error {
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	copies := make([]*outgoing, len(ss))
	for i, s := range ss {
		copies[i] = &outgoing{}
		copies[i].msg, copies[i].err = f.copyOf(s)
	}
	f.second.sender.publishAll(ctx, copies)
	errs := make([]error, len(ss))
	var next []drivers.Settlement
	var places []int
	for i, s := range ss {
		switch err := copies[i].err; {
		case err == nil, errors.Is(err, errSettled):
			s.Verdict = drivers.Ack
		case errors.Is(err, drivers.ErrTooLarge):
			s.Delay = oversizeDelay
		default:
			errs[i] = wrap(err, "copy to a subqueue")
			continue
		}
		next = append(next, s)
		places = append(places, i)
	}
	for i, err := range f.queue.Settle(ctx, next) {
		errs[places[i]] = err
	}
	i := slices.IndexFunc(errs, streamGone)
	if i >= 0 { // create the stream again, so that the caller's next try finds it
		errs[i] = errors.Join(errs[i], f.second.streams.restore(ctx))
	}
	return errs
}

var errSettled = errors.New("the delivery is settled")

// copyOf returns the copy of a message that its subqueue stores. The copy has a message id, so the server drops a
// second copy if the settlement is repeated.
func (f fairQueue) copyOf(s drivers.Settlement) (*nats.Msg, error) {
	d := s.Delivery
	t, err := f.queue.inFlight.token(d)
	switch {
	case err != nil:
		return nil, err
	case t.state.Load() >= settledAs:
		return nil, errSettled
	case t.lost.Load():
		return nil, drivers.ErrLeaseLost
	}
	var carried records.Carried
	carried.SetCarry(s.Carry)
	text, err := json.Marshal(carried)
	if err != nil {
		return nil, err
	}
	m := withoutCommands(&storedMessage{Subject: f.queue.n.subqueueSubject(s.Subqueue), Header: nats.Header(d.Headers), Data: d.Payload})
	h := drivers.Header(m.Header)
	h.Del(abi.HeaderNotBefore) // the delay is over, or the message was promoted
	h.Set(abi.HeaderID, t.messageID)
	if d.Numbered {
		records.SetNumberedAt(h, d.EnqueuedAt)
	}
	h.Set(abi.HeaderJob, t.job)
	h.Set(abi.HeaderEnqueued, d.EnqueuedAt.UTC().Format(time.RFC3339Nano))
	h.Set(HeaderCarried, string(text))
	h.Set(headerMsgID, number(t.seq)+"."+stampToken(t.stamp))
	if !f.queue.dead.fits(m) {
		return nil, drivers.ErrTooLarge
	}
	return m, nil
}

// Counts implements drivers.Queue.
func (f fairQueue) Counts(ctx context.Context) (drivers.Counts, error) {
	c, err := f.queue.Counts(ctx)
	if err == nil {
		err = wrap(f.addCounts(ctx, &c), "counts of "+f.queue.n.queue)
	}
	return c, err
}

// Close implements drivers.Queue.
func (f fairQueue) Close(ctx context.Context) error {
	return errors.Join(f.second.Close(ctx), f.queue.Close(ctx))
}
