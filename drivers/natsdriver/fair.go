package natsdriver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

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
//
// A queue that is not fair gets a second stream when a replay needs one: see again.go. So every queue watches for it.

const (
	fairPrefix = "guesthand-fair_"
	// metaFair is the metadata key that marks a queue with a second stream. The mark is on the stream of dead letters,
	// which each host reads anyway when it opens the queue.
	metaFair = "guesthand-fair"
	// secondEvery is how often a host looks for the second stream, and for copies in it that other hosts have sent.
	secondEvery = time.Second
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
	if !isResent(m) {
		return n.subjectFor(m.Job)
	}
	first, _ := m.Headers.Get(abi.HeaderFirstSubject)
	return n.subjectAgain(first, m.Job)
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

// fairQueue is a queue with its subqueues, if it has any. It passes each call on to the stream that the call concerns.
type fairQueue struct {
	*queue   // the main stream
	narrower // searches both streams

	second  atomic.Pointer[secondStream] // nil until it is open
	opening sync.Mutex                   // locked while the second stream is opened or closed
	// hidden is true if the user's permissions leave out the second stream. A queue with the user's own streams works without it.
	hidden bool
}

// secondStream is the stream of the subqueues.
type secondStream struct {
	*queue
	subqueues *subqueues
}

var (
	_ drivers.Queue         = (*fairQueue)(nil)
	_ drivers.DeadLetters   = (*fairQueue)(nil)
	_ drivers.FaultReporter = (*fairQueue)(nil)
	_ drivers.Finder        = (*fairQueue)(nil)
	_ drivers.TimedFinder   = (*fairQueue)(nil)
	_ drivers.Narrower      = (*fairQueue)(nil)
	_ drivers.Lister        = (*fairQueue)(nil)
	_ drivers.Replier       = (*fairQueue)(nil)
	_ drivers.Subqueues     = (*fairQueue)(nil)
	_ drivers.StartRecorder = journaledQueue{}
)

// journaledQueue is a queue that notes started messages in journals.
type journaledQueue struct{ *fairQueue }

// RecordStart implements drivers.StartRecorder. Each stream ignores the deliveries of the other.
func (f journaledQueue) RecordStart(d *drivers.Delivery) {
	f.inFlight.recordStart(d)
	if second := f.second.Load(); second != nil {
		second.inFlight.recordStart(d)
	}
}

// withSubqueues returns the queue made of both streams. If that fails, it closes q.
func (q *queue) withSubqueues(ctx context.Context) (drivers.Queue, error) {
	f := &fairQueue{queue: q}
	f.narrower = narrower{finder{first: q.searcher, second: f.secondSearcher}}
	var err error
	switch {
	case q.streams.wasFair.Load():
		_, err = f.openSecond(ctx)
	case q.o.Fair && (!q.o.Create || q.streams.foreignDead.Load()):
		err = fmt.Errorf("with fair, guesthand creates streams and consumers, also %s for dead letters: "+
			"set create = true and name no dead_stream of your own, or remove fair", q.n.deadStream)
	case q.o.Fair:
		_, err = f.openSecond(ctx)
	case q.streams.foreignDead.Load():
		f.hidden, err = q.d.denies(ctx, q.d.apiSubject("STREAM.INFO."+fairPrefix+q.n.queue), "")
		if err := f.notice(ctx); err != nil {
			q.auditor.addFinding(true, "replayed messages may wait in stream %s: %v", fairPrefix+q.n.queue, err)
		}
	}
	if err != nil {
		return nil, errors.Join(err, q.Close(ctx))
	}
	if q.o.KeepSettings {
		f.againFindings(ctx)
	}
	if !q.o.SendOnly {
		q.untilDone(f.watch)
	}
	if q.inFlight.session != nil {
		return journaledQueue{f}, nil
	}
	return f, nil
}

// openSecond opens the second stream, unless it is open. It creates the stream if necessary.
func (f *fairQueue) openSecond(ctx context.Context) (*secondStream, error) {
	f.opening.Lock()
	defer f.opening.Unlock()
	if f.closing.Load() {
		return nil, drivers.ErrClosed
	}
	if second := f.second.Load(); second != nil {
		return second, nil
	}
	o := f.o
	o.Names = map[string]string{nameStream: fairPrefix + o.Name, nameSubject: f.n.subqueueSubject("*"),
		nameDeadStream: f.n.deadStream}
	if !o.Fair { // the host may already renew by the longer lease of the user's own consumer
		o.Lease = max(o.Lease, f.lease.reported())
	}
	q, err := f.d.queues.Open(ctx, o, o.Worker, func(ctx context.Context, o drivers.QueueOptions) (*queue, error) {
		return f.d.newQueueOf(ctx, o, f.queue, false)
	})
	if err != nil {
		return nil, err
	}
	if err := q.streams.markFair(ctx); err != nil {
		return nil, errors.Join(err, q.Close(ctx))
	}
	q.settler.dead.bucket = f.n.bucket // the main queue reads all dead letters, and their tails
	second := &secondStream{q, &subqueues{scope: q.scope, consumer: q.consumer, lease: q.lease, pump: q.pump,
		receiver: q.receiver, settler: q.settler, counter: q.counter}}
	f.again.from.Store(second.subqueues)
	f.second.Store(second)
	return second, nil
}

// markFair notes on the server that the queue has this second stream. Hosts without QueueOptions.Fair then open it too, so
// that no message is left behind in a subqueue. markFair first creates all that they need, because they cannot start without it.
func (st *streamSetup) markFair(ctx context.Context) error {
	if st.wasFair.Load() {
		return nil
	}
	if err := st.setupTally(ctx); err != nil {
		return err
	}
	if _, _, err := st.ensureInterest(ctx); err != nil {
		return err
	}
	return st.d.markFair(ctx, st.n.deadStream)
}

// markFair sets the mark on a stream of dead letters, unless the user has created that stream.
func (d *Driver) markFair(ctx context.Context, deadStream string) error {
	s, err := d.stream(ctx, deadStream)
	if err == nil && ours(s.CachedInfo().Config.Metadata) {
		c := s.CachedInfo().Config
		c.Metadata[metaFair] = "1"
		_, err = d.updateStream(ctx, c)
	}
	return wrap(err, "stream "+deadStream)
}

// notice opens the second stream if another host has created it.
func (f *fairQueue) notice(ctx context.Context) error {
	name := f.n.deadStream
	switch foreign := f.streams.foreignDead.Load(); {
	case f.second.Load() != nil, f.hidden:
		return nil
	case foreign: // the user's stream of dead letters has no mark
		name = fairPrefix + f.n.queue
	}
	s, err := f.d.stream(ctx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err == nil && (name != f.n.deadStream || s.CachedInfo().Config.Metadata[metaFair] != "") {
		_, err = f.openSecond(ctx)
	}
	return err
}

// watch wakes Receive whenever the subqueue "again" has messages, until ctx ends. It also checks the stream of dead letters.
func (f *fairQueue) watch(ctx context.Context) {
	for failed := false; ; {
		if err := f.streams.checkNamedDead(ctx); err != nil && ctx.Err() == nil {
			f.log.Debug("could not check the stream of dead letters, retrying", slog.Any("error", err))
		}
		err := f.notice(ctx)
		if second := f.second.Load(); second != nil {
			var subjects map[string]uint64
			if subjects, err = second.subqueues.count(ctx, f.n.subqueueSubject(againSubqueue)); len(subjects) > 0 {
				f.again.wake()
			}
		}
		if err != nil && !failed && ctx.Err() == nil {
			level := slog.LevelWarn
			if errors.Is(err, context.DeadlineExceeded) || failingOver(err) || !f.d.nc.IsConnected() {
				level = slog.LevelDebug // Receive reports a server that is away
			}
			f.log.Log(ctx, level, "could not look for replayed messages, retrying", slog.Any("error", err))
		}
		failed = err != nil
		if pause(ctx, secondEvery) != nil {
			return
		}
	}
}

func (f *fairQueue) secondSearcher() *searcher {
	if second := f.second.Load(); second != nil {
		return second.searcher
	}
	return nil
}

// Info implements drivers.Queue.
func (f *fairQueue) Info() drivers.Info {
	info := f.queue.Info()
	if second := f.second.Load(); second != nil {
		info.Lease = min(info.Lease, second.lease.reported())
	}
	return info
}

// ListSubqueues implements drivers.Subqueues.
func (f *fairQueue) ListSubqueues(ctx context.Context) ([]string, error) {
	second := f.second.Load()
	if second == nil {
		return nil, nil
	}
	names, err := second.subqueues.ListSubqueues(ctx)
	return slices.DeleteFunc(names, func(name string) bool { return name == againSubqueue }), err
}

// ReceiveFrom implements drivers.Subqueues.
func (f *fairQueue) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	if second := f.second.Load(); second != nil {
		return second.subqueues.ReceiveFrom(ctx, want)
	}
	return nil, nil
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
func (f *fairQueue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	if slices.ContainsFunc(ms, isResent) {
		return partition(ctx, ms, isResent, f.resend, f.Send)
	}
	if f.second.Load() == nil {
		return f.queue.Send(ctx, ms)
	}
	return partition(ctx, ms, func(m drivers.Message) bool { return m.Subqueue != "" }, f.sendToSubqueues, f.queue.Send)
}

// Renew implements drivers.Queue.
func (f *fairQueue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	second := f.second.Load()
	if second == nil {
		return f.queue.Renew(ctx, ds)
	}
	return partition(ctx, ds, second.inFlight.handedOut, second.Renew, f.queue.Renew)
}

// Settle implements drivers.Queue.
func (f *fairQueue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	second := f.second.Load()
	if second == nil {
		return f.queue.Settle(ctx, ss)
	}
	// The caller got a message of the subqueue "again" from Receive, so it expects the message in the subqueue that it names.
	moves := func(s drivers.Settlement) bool {
		return toSubqueue(s) && (!second.settler.settles(s) || isAgain(s.Delivery))
	}
	return partition(ctx, ss, moves, f.moveToSubqueues, f.settleInPlace)
}

// settleInPlace settles each delivery in the stream that it came from. The second stream must be open.
func (f *fairQueue) settleInPlace(ctx context.Context, ss []drivers.Settlement) []error {
	second := f.second.Load()
	return partition(ctx, ss, second.settler.settles, second.subqueues.settleCopies, f.queue.Settle)
}

func toSubqueue(s drivers.Settlement) bool { return s.Verdict == drivers.Requeue && s.Subqueue != "" }

// moveToSubqueues copies messages to their subqueues, then acknowledges the originals.
func (f *fairQueue) moveToSubqueues(ctx context.Context, ss []drivers.Settlement) []error {
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	copies := make([]*outgoing, len(ss))
	for i, s := range ss {
		copies[i] = &outgoing{continues: true}
		copies[i].msg, copies[i].err = f.copyOf(s)
	}
	f.second.Load().publishAll(ctx, copies)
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
	for i, err := range f.settleInPlace(ctx, next) {
		errs[places[i]] = err
	}
	i := slices.IndexFunc(errs, streamGone)
	if i >= 0 { // create the stream again, so that the caller's next try finds it
		errs[i] = errors.Join(errs[i], f.second.Load().streams.restore(ctx))
	}
	return errs
}

var errSettled = errors.New("the delivery is settled")

// copyOf returns the copy of a message that its subqueue stores. The copy has a message id, so the server drops a
// second copy if the settlement is repeated.
func (f *fairQueue) copyOf(s drivers.Settlement) (*nats.Msg, error) {
	d := s.Delivery
	from := f.inFlight
	if second := f.second.Load(); second.inFlight.handedOut(d) {
		from = second.inFlight
	}
	t, err := from.token(d)
	switch {
	case err != nil:
		return nil, err
	case t.state.Load() >= settledAs:
		return nil, errSettled
	case t.lost.Load():
		return nil, drivers.ErrLeaseLost
	}
	c := carried{Sequence: d.Order.Number}
	c.SetCarry(s.Carry)
	text, err := json.Marshal(c)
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
	if !f.o.HostFindsJobs {
		h.Set(abi.HeaderJob, t.job)
	}
	keepSubject(h, d.Subject, t.job)
	h.Set(abi.HeaderEnqueued, d.EnqueuedAt.UTC().Format(time.RFC3339Nano))
	h.Set(HeaderCarried, string(text))
	h.Set(headerMsgID, number(t.seq)+"."+stampToken(t.stamp))
	if !f.queue.dead.fits(m) {
		return nil, drivers.ErrTooLarge
	}
	return m, nil
}

// Counts implements drivers.Queue.
func (f *fairQueue) Counts(ctx context.Context) (drivers.Counts, error) {
	c, err := f.queue.Counts(ctx)
	if err != nil {
		return c, err
	}
	err = f.notice(ctx)
	if second := f.second.Load(); second != nil {
		err = second.subqueues.addCounts(ctx, &c)
	}
	return c, wrap(err, "counts of "+f.n.queue)
}

// Close implements drivers.Queue.
func (f *fairQueue) Close(ctx context.Context) error {
	err := f.queue.Close(ctx) // first, so that nothing opens the second stream any more
	f.opening.Lock()
	defer f.opening.Unlock()
	if second := f.second.Load(); second != nil {
		err = errors.Join(err, second.Close(ctx))
	}
	return err
}
