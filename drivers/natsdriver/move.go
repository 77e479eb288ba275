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
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// HeaderCarried has the counts of a message that came from another server, as JSON. A tally replaces it.
const HeaderCarried = "Guesthand-Carried"

// carried is the content of HeaderCarried.
type carried struct {
	records.Carried
	// Enqueued is when the first server accepted the message. The host needs it to find the journal of a durable run.
	Enqueued time.Time `json:"enqueued,omitzero"`
}

// Moved says what Move has carried over of one stream.
type Moved struct {
	Stream   string `json:"stream"`
	Messages int    `json:"messages"`
	// Counted is how many of the messages had failed, been delayed or stalled before.
	Counted int `json:"counted"`
	// Known is how many the other server already had: dead letters of an earlier Move, and values that were written
	// there since.
	Known int `json:"known"`
}

const (
	// moveBatch and moveBytes limit what is on its way at a time. An interrupted Move repeats at most this much.
	moveBatch = 256
	moveBytes = 16 << 20
	// movePatience is how long a message is tried. It is less than the time in which the server notices duplicates.
	movePatience = time.Minute
)

// Move carries all queues with the counts of their messages, all dead letters and all values over to another server.
// Hosts may already work there. Messages that have arrived are removed here, so Move can be repeated after an
// interruption. No host may use the queues here. progress is called after each batch.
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
	streams := append(buckets, others...) // a message may run at once, and must find its values and its journal
	for _, s := range streams {
		if err := checkFormat(s.Config); err != nil {
			return fmt.Errorf("stream %s: %w", s.Config.Name, err)
		}
	}
	for _, s := range streams {
		m := mover{from: d, to: to, stream: s.Config.Name, filter: ">", moved: Moved{Stream: s.Config.Name}}
		bucket := strings.TrimPrefix(m.stream, "KV_")
		if strings.HasPrefix(bucket, tallyPrefix) {
			m.filter = tailPrefix(bucket) + ">" // the counts go with their messages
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

// mover carries one stream over.
type mover struct {
	from, to *Driver
	stream   string
	filter   string   // the subjects to carry over
	removes  bool     // messages are removed when they have arrived; the others can be recognised there
	tallies  []*tally // of the stream's consumers
	moved    Moved
}

func (m *mover) all(ctx context.Context, c jetstream.StreamConfig, progress func(Moved)) error {
	there, err := m.to.js.Stream(ctx, m.stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		_, err = m.to.createStream(ctx, c)
	} else if err == nil && hasLevels(c, c.Subjects[0]) {
		err = m.to.addLevels(ctx, &there.CachedInfo().Config, c.Subjects[0])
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
			_, err = m.from.purge(ctx, m.stream, "", next-1)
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

// findTallies finds the tallies of the stream's messages. They belong to the consumer that has read the message. If the
// host was killed, it counts a stall for each message that was running.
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

// form returns a message as it is sent, or nil for one that is not.
type form func(ctx context.Context, s *storedMessage) (*nats.Msg, error)

// read returns the next batch, and the sequence after it: the given one at the stream's end.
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

// withoutCommands returns a message without its commands to the server.
func withoutCommands(s *storedMessage) *nats.Msg {
	h := maps.Clone(s.Header)
	if h == nil {
		h = nats.Header{}
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool { return hasFoldedPrefix(name, "Nats-") })
	return &nats.Msg{Subject: s.Subject, Header: h, Data: s.Data}
}

// work gives a message its counts, and the time before which it must not run.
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
		text, err := json.Marshal(carried{rec.Carried, s.Time})
		if err != nil {
			return nil, err
		}
		h.Set(HeaderCarried, string(text))
		c := rec.carry()
		if c.Attempt() > 1 {
			m.moved.Counted++
		}
	}
	if d.Broken == "" { // otherwise the next host must find the mistake, too
		h.Del(abi.HeaderNotBefore)
		if time.Until(due) > 0 {
			h.Set(abi.HeaderNotBefore, due.UTC().Format(time.RFC3339Nano))
		}
	}
	if d.ID == "" {
		h.Set(abi.HeaderID, m.stream+":"+number(s.Seq))
	}
	// A key is only compared with messages of the last minutes, and here it would drop all but one of older ones.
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

// dead leaves out a dead letter, or the end of one, that is there already.
func (m *mover) dead(_ context.Context, s *storedMessage) (*nats.Msg, error) {
	out := withoutCommands(s)
	out.Header[headerExpectSubjectSeq] = []string{"0"}
	return out, nil
}

// value leaves out values that have expired, been deleted or been replaced.
func (m *mover) value(ctx context.Context, s *storedMessage) (*nats.Msg, error) {
	expires := expiry(s.Header)
	left := time.Until(time.UnixMilli(expires))
	if isDeletion(s.Header) || expires != 0 && left <= 0 {
		return nil, nil
	}
	last, err := m.from.rawMessage(ctx, m.stream, lastOf(s.Subject))
	if isAPIError(err, codeNoMessage) { // it has just expired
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

// sendOnce returns the messages that were not confirmed, and the first reason.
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

// merge combines a value with the one that the other server has, if Options.Merge says how.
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
