package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

const (
	// findMost and findBytes limit what one search reads.
	findMost  = 10_000
	findBytes = 64 << 20
	// findCopies is how many messages a search reads after the first hit. A producer that sent a message twice did
	// so within a short time.
	findCopies = 100
	// findSkew is how far a producer's clock may be ahead of the server's.
	findSkew = time.Second
	// findMargin excludes messages that are about to be delivered.
	findMargin = time.Second
)

// wanted is what a search looks for.
type wanted struct {
	id    string
	sent  time.Time                    // zero if it is not known
	match func(*drivers.Delivery) bool // nil accepts every message with the id
}

// errReady: the message is ready, or a worker has it.
var errReady = fmt.Errorf("the message is not delayed: %w", drivers.ErrUnsupported)

// found is a message with the id of the search.
type found struct {
	item
	rec *record // its tally, nil for none
	rev uint64
	due time.Time // zero: it is ready
	// shared: the message must not be deleted. Other consumers may read the stream, or it forbids deletions.
	shared bool
}

// replayed reports whether the message is the replay of a dead letter, and has not ended again. A search returns it even
// if a worker may have it, since the server does not tell that from a message that was put back. If it were not found,
// its death would count as its end.
func (f *found) replayed() bool { return f.t.prior > 0 && !f.shared }

// position is how far the consumer has read its stream.
type position struct {
	jetstream.SequenceInfo
	name   string // of the consumer
	shared bool
}

// findWaiting returns the messages that no worker seems to have.
func (q *queue) findWaiting(ctx context.Context, w wanted) ([]*drivers.Delivery, error) {
	return q.eachDelayed(ctx, "find", w, nil)
}

// dropWaiting deletes delayed messages. If others may read the stream, too, a message is acknowledged instead.
func (q *queue) dropWaiting(ctx context.Context, w wanted) ([]*drivers.Delivery, error) {
	return q.eachDelayed(ctx, "drop", w, func(f *found) error {
		var err error
		switch {
		case !f.shared:
			err = q.d.deleteMessage(ctx, q.n.stream, f.t.seq)
		case f.t.deliveries > 0:
			_, err = q.d.request(ctx, f.t.reply, ackBody)
		default: // it cannot be acknowledged before its first delivery
			err = errReady
		}
		if err != nil {
			return err
		}
		if f.rev > 0 {
			q.tallies().drop(ctx, f.t.q.tallies().key(f.t.seq, f.t.stamp), f.rev)
		}
		return nil
	})
}

// promoteWaiting first writes to the tally that earlier not-before times are void. Then it replaces the delay at the
// server by a short one, as the message's last worker could do.
func (q *queue) promoteWaiting(ctx context.Context, w wanted) ([]*drivers.Delivery, error) {
	ds, err := q.eachDelayed(ctx, "promote", w, func(f *found) error {
		rec := f.t.begin()
		if f.rec != nil {
			rec = f.rec
		}
		rec.NotBefore, rec.Now = 0, true
		key := f.t.q.tallies().key(f.t.seq, f.t.stamp)
		_, err := q.tallies().put(ctx, key, rec, f.rev)
		if streamGone(err) && q.o.Create { // no host has read the queue yet
			if err = q.setupTally(ctx); err == nil {
				_, err = q.tallies().put(ctx, key, rec, f.rev)
			}
		}
		if err != nil {
			return err
		}
		if f.t.deliveries == 0 { // it has no delay at the server, which will deliver it soon
			return nil
		}
		return q.putBack(ctx, &f.t, minimumDelay)
	})
	if errors.Is(err, errReady) {
		err = drivers.ErrNotFound
	}
	return ds, err
}

// tallies returns the tallies, even if the queue only sends.
func (q *queue) tallies() *tally {
	if q.tally != nil {
		return q.tally
	}
	return newTally(q.d, q.n, q.log)
}

// eachDelayed calls then for each message with this id whose delay is not over. A worker may have the others: they
// are ErrUnsupported, except for FindWaiting.
func (q *queue) eachDelayed(ctx context.Context, what string, w wanted, then func(*found) error) (ds []*drivers.Delivery, err error) {
	if q.closing.Load() {
		return nil, drivers.ErrClosed
	}
	fs, err := q.search(ctx, w)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", what, w.id, err)
	}
	ready := false
	for _, f := range fs {
		if then != nil {
			if time.Until(f.due) < findMargin {
				ready = true
				continue
			}
			if err := then(f); err != nil {
				return ds, fmt.Errorf("%s %s: %w", what, w.id, err)
			}
		} else if f.due.IsZero() && f.t.deliveries > 0 && !f.replayed() {
			continue // most likely a worker has the message
		}
		f.d.NotBefore, f.d.Token = f.due, nil
		ds = append(ds, &f.d)
	}
	switch {
	case len(ds) > 0:
		return ds, nil
	case ready:
		return nil, fmt.Errorf("%s %s: %w", what, w.id, errReady)
	}
	return nil, drivers.ErrNotFound
}

// search looks for messages with an id in the stream. The stream has no index of ids, but a UUIDv7 tells when its
// message was sent, and stream:sequence where it is. For other ids the caller may know the time. If not, and if that finds
// nothing, the search starts with the oldest message.
func (q *queue) search(ctx context.Context, w wanted) ([]*found, error) {
	id, sent := w.id, w.sent
	stream, err := q.d.stream(ctx, q.n.stream)
	if err != nil {
		return nil, err
	}
	at, err := q.position(ctx, q.n.consumer)
	if err != nil {
		return nil, err
	}
	c := stream.CachedInfo().Config
	q.noticeLevels(ctx, c)
	at.shared = (c.Retention != jetstream.WorkQueuePolicy || c.DenyDelete) && !q.n.subqueues()
	state := stream.CachedInfo().State
	if number, ok := strings.CutPrefix(id, q.n.stream+":"); ok {
		if seq, err := parseNumber(number); err == nil {
			fs, _, err := q.scan(ctx, w, seq, seq, at)
			return fs, err
		}
	}
	if u, err := uuid.Parse(id); err == nil && u.Version() == 7 && sent.IsZero() {
		sent = time.Unix(u.Time().UnixTime())
	}
	if !sent.IsZero() {
		// Most clocks agree. A second of a busy queue can have more messages than a search reads.
		for _, skew := range []time.Duration{time.Millisecond, findSkew} {
			from, err := q.firstSince(ctx, sent.Add(-skew), state)
			if err != nil {
				return nil, err
			}
			if fs, _, err := q.scan(ctx, w, from, state.LastSeq, at); err != nil || len(fs) > 0 {
				return fs, err
			}
		}
	}
	fs, all, err := q.scan(ctx, w, state.FirstSeq, state.LastSeq, at)
	if err == nil && len(fs) == 0 && !all {
		err = fmt.Errorf("not among the first %d messages, the most that a search reads: %w",
			findMost, drivers.ErrUnsupported)
	}
	return fs, err
}

func (q *queue) position(ctx context.Context, consumer string) (position, error) {
	at := position{name: consumer}
	c, err := q.d.consumer(ctx, q.n.stream, consumer)
	switch {
	case errors.Is(err, jetstream.ErrConsumerNotFound): // no host has read the queue yet
		return at, nil
	case err != nil:
		return at, err
	}
	at.SequenceInfo = c.CachedInfo().Delivered
	return at, nil
}

// firstSince returns the sequence of the first message stored at a time or later.
func (q *queue) firstSince(ctx context.Context, t time.Time, state jetstream.StreamState) (uint64, error) {
	low, high := state.FirstSeq, state.LastSeq+1
	for low < high {
		middle := low + (high-low)/2
		m, err := q.d.rawMessage(ctx, q.n.stream, getRequest{Seq: middle, NextFor: q.searched()})
		switch {
		case isAPIError(err, codeNoMessage):
			high = middle
		case err != nil:
			return 0, err
		case m.Time.Before(t):
			low = m.Seq + 1
		default:
			high = middle
		}
	}
	return low, nil
}

// scan reads messages from one sequence to another, within the limits of a search. all is true if it reached the
// end.
func (q *queue) scan(ctx context.Context, w wanted, from, to uint64, at position) (fs []*found, all bool, err error) {
	size := 0
	for left := findMost; left > 0; left-- {
		if from > to {
			return fs, true, nil
		}
		m, err := q.d.rawMessage(ctx, q.n.stream, getRequest{Seq: from, NextFor: q.searched()})
		if isAPIError(err, codeNoMessage) || err == nil && m.Seq > to {
			return fs, true, nil
		}
		if err != nil {
			return nil, false, err
		}
		var f *found
		if lane := q.laneOf(m.Subject); lane != nil {
			f, err = lane.read(ctx, w.id, m, at)
		}
		if err != nil {
			return nil, false, err
		}
		if f != nil && (w.match == nil || w.match(&f.d)) {
			fs = append(fs, f)
			left = min(left, findCopies)
		}
		from = m.Seq + 1
		size += len(m.Data)
		if size > findBytes {
			break
		}
	}
	return fs, false, nil
}

// read decodes a stored message as if it had been delivered. It returns nil if the message has another id.
func (q *queue) read(ctx context.Context, id string, m *storedMessage, at position) (*found, error) {
	f := &found{shared: at.shared}
	stamp := m.Time.UnixNano()
	reply := func(deliveries uint64) string {
		return fmt.Sprintf("$JS.ACK.%s.%s.%d.%d.%d.%d.0", q.n.stream, at.name, deliveries, m.Seq, at.Consumer,
			stamp)
	}
	msg := &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data, Reply: reply(0)}
	if err := q.fill(&f.item, &arrival{msg: msg, at: time.Now()}); err != nil || f.d.ID != id {
		return nil, err
	}
	rec, rev, err := q.tallies().get(ctx, q.tallies().key(m.Seq, stamp))
	if err != nil && !isAPIError(err, codeStreamNotFound) {
		return nil, err
	}
	if rec != nil && rec.V > recordVersion {
		return nil, fmt.Errorf("a newer version of guesthand wrote its tally: %w", drivers.ErrUnsupported)
	}
	if q.n.subqueues() {
		q.asSent(&f.d)
		if at, err = q.position(ctx, subqueueConsumer(subqueueOf(m.Subject))); err != nil {
			return nil, err
		}
	}
	if q.levels.main != nil {
		if at, err = q.position(ctx, q.n.consumer); err != nil {
			return nil, err
		}
	}
	notBefore := f.notBefore
	if m.Seq <= at.Stream {
		f.t.deliveries = 1
	}
	f.rec = rec
	f.rev = rev
	if rec != nil {
		notBefore = rec.due(f.notBefore)
		f.d.Carry = rec.carry()
		f.t.deliveries = max(f.t.deliveries, rec.N)
	}
	f.t.reply = reply(f.t.deliveries)
	f.d.Redelivered = m.Seq <= at.Stream
	if notBefore > time.Now().UnixNano() {
		f.due = time.Unix(0, notBefore)
	}
	return f, nil
}
