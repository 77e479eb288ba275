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
	// maxSearched and maxSearchedBytes limit what one search reads.
	maxSearched      = 10_000
	maxSearchedBytes = 64 << 20
	// findCopies is how many more messages a search reads after the first hit, to find duplicates. If a producer sent a
	// message twice, both copies are close together.
	findCopies = 100
	// findSkew is how far a producer's clock may be ahead of the server's.
	findSkew = time.Second
	// findMargin is how long a message must still be delayed to be dropped or promoted. With less time left, a worker
	// may get the message meanwhile.
	findMargin = time.Second
)

// searcher finds waiting messages by their id in one stream, at all priority levels. It can drop or promote them.
type searcher struct {
	*scope
	streams    *streamSetup
	priorities *priorities
}

// query is what a search looks for.
type query struct {
	id    string
	sent  time.Time                    // when the message was sent; zero if that is not known
	match func(*drivers.Delivery) bool // nil accepts every message with the id
	entry string                       // the sequence of the only message to look at; "" to search
}

// errReady means that a message cannot be dropped or promoted, because it is ready to run or a worker has it.
var errReady = fmt.Errorf("the message is not delayed: %w", drivers.ErrUnsupported)

// errNewerTally means that a message's counts and due time are not known.
var errNewerTally = fmt.Errorf("a newer version of guesthand wrote its tally: %w", drivers.ErrUnsupported)

// found is a stored message that has the id which the search looks for.
type found struct {
	item
	tally *tally  // the tallies of the consumer that reads the message
	rec   *record // the message's tally; nil if it has none
	rev   uint64
	due   time.Time // when the delay ends; zero if the message is ready
	// shared is true if the message must not be deleted, because other consumers may read the stream or the stream
	// forbids deletions.
	shared bool
}

// replayed reports whether the message is a replayed dead letter that has not ended again. A search returns a replayed
// message even if a worker may have it, because the server shows no difference between a running message and a message
// that was put back. If the search found nothing, the host would take the earlier dead letter for the message's final
// result.
func (f *found) replayed() bool { return f.t.prior > 0 && !f.shared }

// position is how far the consumer has read its stream.
type position struct {
	jetstream.SequenceInfo
	name    string // the consumer's name
	shared  bool
	floor   uint64 // all messages up to this sequence are acknowledged
	pending int    // how many messages are delivered and not acknowledged
	listing bool   // the messages are only listed, so a request for a tally may be saved
	// others has the positions of the stream's other consumers that were needed so far, by their names.
	others map[string]position
}

// findWaiting returns the messages that no worker seems to have.
func (sr *searcher) findWaiting(ctx context.Context, w query) ([]*drivers.Delivery, error) {
	return sr.eachDelayed(ctx, "find", w, nil)
}

// dropWaiting deletes the delayed messages that match. If other consumers may read the stream, it acknowledges the
// messages instead.
func (sr *searcher) dropWaiting(ctx context.Context, w query) ([]*drivers.Delivery, error) {
	return sr.eachDelayed(ctx, "drop", w, func(f *found) error {
		var err error
		switch {
		case !f.shared:
			err = sr.d.deleteMessage(ctx, sr.n.stream, f.t.seq)
		case f.t.deliveries > 0:
			err = sr.d.deleteSynced(ctx, Deletion{Stream: sr.n.stream}, func() error {
				_, err := sr.d.request(ctx, f.t.reply, ackBody)
				return err
			})
		default: // a message cannot be acknowledged before its first delivery
			err = errReady
		}
		if err != nil {
			return err
		}
		if f.rev > 0 {
			f.tally.drop(ctx, f.tally.key(f.t.seq, f.t.stamp), f.rev)
		}
		return nil
	})
}

// promoteWaiting ends the delay of the messages that match. It first notes in the tally that all earlier not-before
// times are void. Then it replaces the delay at the server by the shortest delay, with the same request that the
// message's last worker could send.
func (sr *searcher) promoteWaiting(ctx context.Context, w query) ([]*drivers.Delivery, error) {
	ds, err := sr.eachDelayed(ctx, "promote", w, func(f *found) error {
		rec := f.t.initialRecord()
		if f.rec != nil {
			rec = f.rec
		}
		rec.NotBefore = 0
		rec.Now = true
		key := f.tally.key(f.t.seq, f.t.stamp)
		_, err := f.tally.put(ctx, key, rec, f.rev)
		if streamGone(err) && sr.o.Create { // the stream of tallies is missing, because no host has read the queue yet
			if err = sr.streams.setupTally(ctx); err == nil {
				_, err = f.tally.put(ctx, key, rec, f.rev)
			}
		}
		if err == nil {
			err = sr.d.afterWrite(ctx, f.tally.stream, false)
		}
		if err != nil || f.t.deliveries == 0 { // a message that was never delivered has no delay at the server yet
			return err
		}
		if err := sr.d.putBack(ctx, f.t.reply, minimumDelay); err != nil {
			return err
		}
		return sr.d.afterPromotion(ctx, sr.n.stream)
	})
	if errors.Is(err, errReady) {
		err = drivers.ErrNotFound
	}
	return ds, err
}

// eachDelayed searches for messages, and calls the function then for each message that is still delayed. If it finds
// only messages that are not delayed, the error is errReady, because a worker may have them. If then is nil,
// eachDelayed only returns the messages that seem to wait, whether delayed or ready.
func (sr *searcher) eachDelayed(ctx context.Context, what string, w query, then func(*found) error) (ds []*drivers.Delivery, err error) {
	if sr.closing.Load() {
		return nil, drivers.ErrClosed
	}
	fs, err := sr.search(ctx, w)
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
		f.d.NotBefore = f.due
		f.d.Token = nil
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

// search looks for the messages with an id. The stream has no index of ids, so the search needs a hint where to start.
// An id of the form stream:sequence names the place. A UUIDv7 contains the time at which its message was sent, and for
// other ids the caller may know that time. Without a hint, or if the hint leads to nothing, the search starts with the
// oldest message.
func (sr *searcher) search(ctx context.Context, w query) ([]*found, error) {
	id := w.id
	sent := w.sent
	state, at, err := sr.begin(ctx)
	if err != nil {
		return nil, err
	}
	if w.entry != "" {
		seq, ok := digits(w.entry)
		if !ok {
			return nil, nil
		}
		fs, _, err := sr.scan(ctx, w, seq, seq, at)
		return fs, err
	}
	if number, ok := strings.CutPrefix(id, sr.n.stream+":"); ok {
		if seq, err := parseNumber(number); err == nil {
			fs, _, err := sr.scan(ctx, w, seq, seq, at)
			return fs, err
		}
	}
	if u, err := uuid.Parse(id); err == nil && u.Version() == 7 && sent.IsZero() {
		sent = time.Unix(u.Time().UnixTime())
	}
	if !sent.IsZero() {
		// First assume that the clocks of producer and server agree, as most do. Starting a whole second earlier can
		// fail on a busy queue, where one second has more messages than a search reads.
		for _, skew := range []time.Duration{time.Millisecond, findSkew} {
			from, err := sr.firstSince(ctx, sent.Add(-skew), state)
			if err != nil {
				return nil, err
			}
			if fs, _, err := sr.scan(ctx, w, from, state.LastSeq, at); err != nil || len(fs) > 0 {
				return fs, err
			}
		}
	}
	fs, all, err := sr.scan(ctx, w, state.FirstSeq, state.LastSeq, at)
	if err == nil && len(fs) == 0 && !all {
		err = fmt.Errorf("not among the first %d messages, the most that a search reads: %w",
			maxSearched, drivers.ErrUnsupported)
	}
	return fs, err
}

// begin returns the state of the stream and the position of its main consumer.
func (sr *searcher) begin(ctx context.Context) (state jetstream.StreamState, at position, err error) {
	stream, err := sr.d.stream(ctx, sr.n.stream)
	if err != nil {
		return state, at, err
	}
	if at, err = sr.position(ctx, sr.n.consumer); err != nil {
		return state, at, err
	}
	c := stream.CachedInfo().Config
	sr.priorities.noticeLevels(ctx, c)
	at.shared = (c.Retention != jetstream.WorkQueuePolicy || c.DenyDelete) && !sr.n.subqueues()
	at.others = map[string]position{}
	return stream.CachedInfo().State, at, nil
}

// readerOf returns the position of the consumer that reads a subject. main is what begin has returned.
func (sr *searcher) readerOf(ctx context.Context, lv *level, subject string, main position) (at position, err error) {
	name := lv.n.consumer
	switch {
	case sr.n.subqueues():
		name = subqueueConsumer(subqueueOf(subject))
	case !lv.isLevel:
		return main, nil
	}
	at, known := main.others[name]
	if !known {
		at, err = sr.position(ctx, name)
		main.others[name] = at
	}
	return at, err
}

// searched returns the subjects in which to search for a message.
func (sr *searcher) searched() string {
	if sr.sharesStream() {
		return subjectRoot + ">"
	}
	return sr.n.subject
}

func (sr *searcher) position(ctx context.Context, consumer string) (position, error) {
	at := position{name: consumer}
	c, err := sr.d.consumer(ctx, sr.n.stream, consumer)
	switch {
	case errors.Is(err, jetstream.ErrConsumerNotFound): // no host has read the queue yet
		return at, nil
	case err != nil:
		return at, err
	}
	at.SequenceInfo = c.CachedInfo().Delivered
	at.floor = c.CachedInfo().AckFloor.Stream
	at.pending = c.CachedInfo().NumAckPending
	return at, nil
}

// firstSince returns the sequence of the first message stored at a time or later.
func (sr *searcher) firstSince(ctx context.Context, t time.Time, state jetstream.StreamState) (uint64, error) {
	low := state.FirstSeq
	high := state.LastSeq + 1
	for low < high {
		middle := low + (high-low)/2
		m, err := sr.d.rawMessage(ctx, sr.n.stream, getRequest{Seq: middle, NextFor: sr.searched()})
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
func (sr *searcher) scan(ctx context.Context, w query, from, to uint64, at position) (fs []*found, all bool, err error) {
	size := 0
	for left := maxSearched; left > 0; left-- {
		if from > to {
			return fs, true, nil
		}
		m, err := sr.d.rawMessage(ctx, sr.n.stream, getRequest{Seq: from, NextFor: sr.searched()})
		if isAPIError(err, codeNoMessage) || err == nil && m.Seq > to {
			return fs, true, nil
		}
		if err != nil {
			return nil, false, err
		}
		var f *found
		lv := sr.priorities.levelOf(m.Subject)
		if lv != nil {
			f, err = sr.read(ctx, lv, m, at, func(id string) bool { return id == w.id })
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
		if size > maxSearchedBytes {
			break
		}
	}
	return fs, false, nil
}

// read decodes a stored message as if it had been delivered. It returns nil if the message's id is not wanted. With
// errNewerTally, it also returns the message.
func (sr *searcher) read(ctx context.Context, lv *level, m *storedMessage, at position, wanted func(id string) bool) (*found, error) {
	f := &found{tally: lv.tally, shared: at.shared}
	stamp := m.Time.UnixNano()
	reply := func(deliveries uint64) string {
		return fmt.Sprintf("$JS.ACK.%s.%s.%d.%d.%d.%d.0", sr.n.stream, at.name, deliveries, m.Seq, at.Consumer,
			stamp)
	}
	msg := &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data, Reply: reply(0)}
	if err := lv.decoder.fill(&f.item, &arrival{msg: msg, at: time.Now()}); err != nil || !wanted(f.d.ID) {
		return nil, err
	}
	if sr.n.subqueues() {
		lv.decoder.restoreOriginal(&f.d)
	}
	reader, err := sr.readerOf(ctx, lv, m.Subject, at)
	if err != nil {
		return nil, err
	}
	// Only a delivery or a promotion writes a tally. A subqueue's consumer is often made again, so its position says too little.
	if at.listing && m.Seq > reader.Stream && f.notBefore == 0 && !sr.n.subqueues() {
		return f, nil
	}
	rec, rev, err := lv.tally.get(ctx, lv.tally.key(m.Seq, stamp))
	if err != nil && !isAPIError(err, codeStreamNotFound) {
		return nil, err
	}
	if rec != nil && rec.V > recordVersion {
		return f, errNewerTally
	}
	at = reader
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
