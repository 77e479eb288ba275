package natsdriver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// HeaderCarried has the counts of a message that came from another server, as JSON. Once the message has a tally on
// this server, the header is ignored.
const HeaderCarried = "Guesthand-Carried"

// carried is the content of HeaderCarried.
type carried struct {
	records.Carried
	// Enqueued is when the first server accepted the message. The host needs it to find the journal of a durable run.
	Enqueued time.Time `json:"enqueued,omitzero"`
	// Sequence is the Order.Number of a message before it was copied into a subqueue. Older hosts leave it out, and so does Move,
	// because the sequences of two servers cannot be compared.
	Sequence uint64 `json:"sequence,omitempty"`
}

// Moved says how much of one stream Move has transferred.
type Moved struct {
	Stream   string `json:"stream"`
	Messages int    `json:"messages"`
	// Counted is how many of the messages had failed, been delayed or stalled before.
	Counted int `json:"counted"`
	// Known is how many messages the other server already had: dead letters from an earlier Move, and values that were
	// written there since.
	Known int `json:"known"`
}

const (
	// moveBatch and moveBytes limit the messages and the bytes of one batch. After an interruption, Move repeats at
	// most one batch.
	moveBatch = 256
	moveBytes = 16 << 20
	// movePatience is how long the mover tries to send one batch. It is shorter than the server's duplicate window, so
	// a repeated message is not stored twice.
	movePatience = time.Minute
)

// Move transfers all queues with the counts of their messages, all dead letters and all values to another server. Hosts
// may already work on the target server, but no host may use the queues of the source server. Messages that have
// arrived are removed from the source, so Move can be repeated after an interruption. progress is called after each
// batch.
func (d *Driver) Move(ctx context.Context, to *Driver, progress func(Moved)) error {
	var buckets, others []*jetstream.StreamInfo
	lister := d.js.ListStreams(ctx)
	for s := range lister.Info() {
		if strings.HasPrefix(s.Config.Name, "KV_") {
			buckets = append(buckets, s)
		} else {
			others = append(others, s)
		}
	}
	if err := lister.Err(); err != nil {
		return fmt.Errorf("list the streams: %w", err)
	}
	for _, s := range slices.Concat(buckets, others) {
		if err := checkFormat(s.Config); err != nil {
			return fmt.Errorf("stream %s: %w", s.Config.Name, err)
		}
		if err := d.checkMovable(ctx, s); err != nil {
			return fmt.Errorf("stream %s: %w", s.Config.Name, err)
		}
	}
	// Buckets come first: a moved message may run at once, and must find its values and its journal.
	if err := d.moveStreams(ctx, buckets, to, progress); err != nil {
		return err
	}
	if to.o.AfterValues != nil {
		if err := to.o.AfterValues(ctx, d, to); err != nil {
			return err
		}
	}
	return d.moveStreams(ctx, others, to, progress)
}

func (d *Driver) moveStreams(ctx context.Context, streams []*jetstream.StreamInfo, to *Driver, progress func(Moved)) error {
	for _, s := range streams {
		m := mover{from: d, to: to, stream: s.Config.Name, filter: ">", moved: Moved{Stream: s.Config.Name}}
		bucket := strings.TrimPrefix(m.stream, "KV_")
		if strings.HasPrefix(bucket, tallyPrefix) {
			// Move only the tails of dead letters; the tallies travel in the headers of their messages.
			m.filter = tailPrefix(bucket) + ">"
			if _, err := m.next(ctx, 1); isAPIError(err, codeNoMessage) {
				continue
			}
		}
		if err := m.all(ctx, s.Config, progress); err != nil {
			return fmt.Errorf("stream %s: %w", m.stream, err)
		}
	}
	return nil
}

// checkMovable refuses a stream whose readers would get messages a second time. Move publishes all stored messages again, and
// consumers start from scratch on the target. Only users create such streams.
func (d *Driver) checkMovable(ctx context.Context, s *jetstream.StreamInfo) error {
	const remedy = "move it with nats stream backup and restore, which keep its consumers, and then delete it here"
	c := s.Config
	switch {
	case c.Mirror != nil, len(c.Sources) > 0:
		return errors.New("it copies another stream, and would get those messages twice: " + remedy)
	case c.RePublish != nil && s.State.Msgs > 0:
		return errors.New("it would republish all its messages: " + remedy)
	}
	isStore := strings.HasPrefix(c.Name, "KV_") || strings.HasPrefix(c.Name, fairPrefix) || coveredBy([]string{deadRoot + ">"}, c.Subjects[0])
	dropsFinished := c.Retention == jetstream.WorkQueuePolicy || (c.Retention == jetstream.InterestPolicy && s.State.Consumers == 1)
	if isStore || dropsFinished || s.State.Msgs == 0 {
		return nil
	}
	stream, err := d.stream(ctx, c.Name)
	if err != nil {
		return err
	}
	consumers := stream.ListConsumers(ctx)
	for info := range consumers.Info() {
		if info.Delivered.Stream >= s.State.FirstSeq && info.Delivered.Consumer > 0 {
			err = fmt.Errorf("it keeps messages that consumer %s has had, and would get again: %s", info.Name, remedy)
		}
	}
	return cmp.Or(err, consumers.Err())
}

// mover transfers one stream to another server.
type mover struct {
	from, to *Driver
	stream   string
	filter   string // the subjects to transfer
	// removes is true if transferred messages are removed from the source. Dead letters and values need not be removed,
	// because the target recognizes them when they are sent again.
	removes bool
	tallies []*tally // one for each consumer of the stream
	moved   Moved
}

func (m *mover) all(ctx context.Context, c jetstream.StreamConfig, progress func(Moved)) error {
	there, err := m.to.js.Stream(ctx, m.stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		_, err = m.to.createStream(ctx, c)
	} else if err == nil && hasLevels(c, c.Subjects[0]) {
		err = m.to.addLevels(ctx, &there.CachedInfo().Config, c.Subjects[0])
	} else if err == nil && c.Metadata[metaFair] != "" { // or hosts would not look for the moved subqueues
		err = m.to.markFair(ctx, m.stream)
	}
	if err != nil {
		return err
	}
	form := m.work
	switch {
	case m.filter != ">", coveredBy([]string{deadRoot + ">"}, c.Subjects[0]):
		form = m.dead
	case strings.HasPrefix(m.stream, "KV_"):
		form = m.value
	default:
		m.removes = true
		if err := m.findTallies(ctx); err != nil {
			return err
		}
	}
	for seq := uint64(1); ; {
		batch, next, err := m.read(ctx, seq, form)
		if err == nil && len(batch) > 0 {
			err = m.send(ctx, batch)
		}
		if err == nil && next > seq && m.removes {
			_, err = m.from.purge(ctx, m.stream, ">", next-1)
		}
		if err != nil {
			return err
		}
		progress(m.moved)
		if next == seq {
			return nil
		}
		seq = next
	}
}

// next returns the first message from a sequence on.
func (m *mover) next(ctx context.Context, seq uint64) (*storedMessage, error) {
	return m.from.rawMessage(ctx, m.stream, getRequest{Seq: seq, NextFor: m.filter})
}

// findTallies collects the tallies of all consumers of the stream, because a message's tally belongs to the consumer
// that has read the message. If the last host was killed, findTallies counts a stall for each message that was running.
func (m *mover) findTallies(ctx context.Context) error {
	s, err := m.from.js.Stream(ctx, m.stream)
	if err != nil {
		return err
	}
	queue := strings.TrimPrefix(m.stream, streamPrefix)
	lister := s.ConsumerNames(ctx)
	for name := range lister.Name() {
		n := names{stream: m.stream, consumer: name, bucket: bucketOf(queue, m.stream)}
		m.tallies = append(m.tallies, newTally(&scope{d: m.from, n: n, log: m.from.log}))
		if err := m.from.countStalls(ctx, n, s.CachedInfo().State.LastSeq); err != nil {
			return err
		}
	}
	return lister.Err()
}

// form converts a stored message into the message that the mover sends. It returns nil for a message that must be left
// out.
type form func(ctx context.Context, s *storedMessage) (*nats.Msg, error)

// read returns the batch that begins at seq, and the sequence at which the next batch begins. At the end of the stream,
// next equals seq.
func (m *mover) read(ctx context.Context, seq uint64, form form) (batch []*nats.Msg, next uint64, err error) {
	for size := 0; len(batch) < moveBatch && size < moveBytes; {
		s, err := m.next(ctx, seq)
		if isAPIError(err, codeNoMessage) {
			return batch, seq, nil
		}
		if err != nil {
			return nil, 0, err
		}
		out, err := form(ctx, s)
		if err != nil {
			return nil, 0, fmt.Errorf("message %d: %w", s.Seq, err)
		}
		if out != nil {
			out.Header[headerExpectStream] = []string{m.stream}
			batch = append(batch, out)
			size += len(out.Data)
		}
		seq = s.Seq + 1
	}
	return batch, seq, nil
}

// withoutCommands returns a copy of a stored message without its Nats- headers, which the server would execute as
// commands.
func withoutCommands(s *storedMessage) *nats.Msg {
	h := maps.Clone(s.Header)
	if h == nil {
		h = nats.Header{}
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool { return hasFoldedPrefix(name, "Nats-") })
	return &nats.Msg{Subject: s.Subject, Header: h, Data: s.Data}
}

// work is the form for the messages of a queue. It adds headers with the message's counts and its not-before time.
func (m *mover) work(ctx context.Context, s *storedMessage) (*nats.Msg, error) {
	out := withoutCommands(s)
	rec, err := m.tallyOf(ctx, s)
	if err != nil {
		return nil, err
	}
	h := drivers.Header(out.Header)
	d := drivers.Delivery{Headers: h}
	due := d.Steer()
	if rec != nil {
		var producers int64
		if !due.IsZero() {
			producers = due.UnixNano()
		}
		due = time.Unix(0, rec.due(producers))
		c := rec.carry()
		if c.Attempt() > 1 {
			m.moved.Counted++
		}
	} else if h[HeaderCarried] == nil {
		// It needs its time all the same, or it would look younger than the cancellation or the erasure that means it.
		rec = &record{Carried: records.Carried{Prior: h.Count(abi.HeaderPrior)}}
	}
	var c carried
	if rec != nil {
		c = carried{Carried: rec.Carried, Enqueued: s.Time}
	}
	// A header that is not JSON stays as it is, so that the next host reports it.
	if rec != nil || json.Unmarshal([]byte(h[HeaderCarried][0]), &c) == nil {
		c.Sequence = 0
		text, err := json.Marshal(c)
		if err != nil {
			return nil, err
		}
		h.Set(HeaderCarried, string(text))
	}
	if d.Broken == "" { // a broken header stays as it is, so that the next host finds the same mistake
		h.Del(abi.HeaderNotBefore)
		if time.Until(due) > 0 {
			h.Set(abi.HeaderNotBefore, due.UTC().Format(time.RFC3339Nano))
		}
	}
	if d.ID == "" {
		h.Set(abi.HeaderID, m.stream+":"+number(s.Seq))
		records.SetNumberedAt(h, s.Time)
	}
	// The message id replaces the producer's key. The source server compared a key only with the messages of a few
	// minutes. The target gets all messages at once, and would drop older messages with equal keys as duplicates.
	h.Set(headerMsgID, "moved:"+number(s.Seq)+"."+stampToken(s.Time.UnixNano()))
	return out, nil
}

func (m *mover) tallyOf(ctx context.Context, s *storedMessage) (*record, error) {
	for _, t := range m.tallies {
		rec, _, err := t.get(ctx, t.key(s.Seq, s.Time.UnixNano()))
		if rec != nil || err != nil && !streamGone(err) {
			return rec, err
		}
	}
	return nil, nil
}

// dead is the form for dead letters and their tails. Its condition makes the target refuse a message that the target
// already has.
func (m *mover) dead(_ context.Context, s *storedMessage) (*nats.Msg, error) {
	out := withoutCommands(s)
	out.Header[headerExpectSubjectSeq] = []string{"0"}
	return out, nil
}

// value returns the copy of a bucket's value for the new stream, or nil if the value has expired, been deleted or been replaced.
func (m *mover) value(ctx context.Context, s *storedMessage) (*nats.Msg, error) {
	expires := expiry(s.Header)
	left := time.Until(time.UnixMilli(expires))
	if isDeletion(s.Header) || expires != 0 && left <= 0 {
		return nil, nil
	}
	last, err := m.from.rawMessage(ctx, m.stream, lastOf(s.Subject))
	if isAPIError(err, codeNoMessage) { // the value has just expired
		return nil, nil
	}
	if err != nil || last.Seq != s.Seq {
		return nil, err
	}
	out := withoutCommands(s)
	out.Header[headerExpectSubjectSeq] = []string{"0"}
	if expires != 0 {
		out.Header[headerTTL] = []string{number(uint64((left+time.Second-1)/time.Second)) + "s"}
	}
	return out, nil
}

// send sends a batch and waits until the other server has confirmed all of it.
func (m *mover) send(ctx context.Context, batch []*nats.Msg) error {
	ctx, cancel := context.WithTimeout(ctx, movePatience)
	defer cancel()
	for {
		left, err := m.sendOnce(ctx, batch)
		if len(left) == 0 {
			return nil
		}
		m.to.log.Debug("could not send a part of the messages, trying again", slog.Int("count", len(left)), slog.Any("error", err))
		batch = left
		if pause(ctx, 500*time.Millisecond) != nil {
			return err
		}
	}
}

// sendOnce sends a batch. It returns the messages that were not confirmed, and the first error.
func (m *mover) sendOnce(ctx context.Context, batch []*nats.Msg) (left []*nats.Msg, first error) {
	futures := make([]jetstream.PubAckFuture, len(batch))
	errs := make([]error, len(batch))
	for i, msg := range batch {
		futures[i], errs[i] = m.to.js.PublishMsgAsync(msg, jetstream.WithRetryAttempts(0),
			jetstream.WithStallWait(requestTimeout))
	}
	for i, f := range futures {
		if errs[i] == nil {
			_, errs[i] = confirmed(ctx, f)
		}
		var refused *jetstream.APIError
		switch {
		case errs[i] == nil:
			m.moved.Messages++
		case errors.As(errs[i], &refused) && refused.ErrorCode == codeWrongLastSequence:
			if errs[i] = m.merge(ctx, batch[i]); errs[i] == nil {
				m.moved.Known++
			}
		}
		if errs[i] != nil {
			left = append(left, batch[i])
			first = cmp.Or(first, errs[i])
		}
	}
	return left, first
}

// merge combines a moved value with the value that the target server already has, if Options.Merge has a function for
// the bucket.
func (m *mover) merge(ctx context.Context, moved *nats.Msg) error {
	for name, merge := range m.to.o.Merge {
		b := m.to.newBucket(drivers.BucketOptions{Name: name})
		if b.stream != m.stream {
			continue
		}
		if err := b.setup(ctx); err != nil {
			return err
		}
		return retryConflicts(ctx, func() error {
			present, err := b.last(ctx, moved.Subject)
			if err != nil || !present.live() {
				return err
			}
			value, err := merge(moved.Data, present.value)
			if err != nil || bytes.Equal(value, present.value) {
				return err
			}
			return b.write(ctx, moved.Subject, value, 0, number(present.seq))
		})
	}
	return nil
}
