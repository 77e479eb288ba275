package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queues"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

const (
	// scanBatch is the largest number of messages that a scan fetches with one request.
	scanBatch = 256
	// scanStart is how long a cluster may need until all nodes know the consumer of a scan.
	scanStart = 2 * time.Second
	// scanIdle is how long a scan waits for a message before it asks whether any is left.
	scanIdle = 100 * time.Millisecond
)

// deadLetters lists, replays and drops the dead letters of a queue.
type deadLetters struct {
	*scope
	dead *deadStore
}

// entryOf returns the entry, which is the name by which callers address a dead letter. It consists of the sequence and
// the time of storing. The time distinguishes equal sequences in a stream that was deleted and created again.
func entryOf(seq uint64, stored time.Time) string {
	return number(seq) + "." + stampToken(stored.UnixNano())
}

func parseEntry(entry string) (seq uint64, stamp int64, err error) {
	a, b, found := strings.Cut(entry, ".")
	if seq, err = parseNumber(a); err == nil && found {
		stamp, err = parseStamp(b)
	}
	if err != nil || !found || seq == 0 {
		return 0, 0, fmt.Errorf("dead letter %q: %w", entry, drivers.ErrNotFound)
	}
	return seq, stamp, nil
}

// ListDead implements drivers.DeadLetters.
func (dl *deadLetters) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	if dl.isDone() {
		return nil, drivers.ErrClosed
	}
	from := uint64(1)
	if after != "" {
		seq, _, err := parseEntry(after)
		if err != nil {
			return nil, err
		}
		from = seq + 1
	}
	var out []drivers.DeadLetter
	for room := queues.DeadPageBytes(dl.o); len(out) < limit && room > 0; {
		m, err := dl.dead.read(ctx, getRequest{Seq: from, NextFor: dl.n.deadPrefix + ">"})
		if isAPIError(err, codeNoMessage) {
			break
		}
		if err != nil {
			return nil, wrap(err, "dead letters of "+dl.n.queue)
		}
		l := dl.dead.letterOf(m)
		out = append(out, l)
		room -= l.Size()
		from = m.Seq + 1
	}
	return out, nil
}

// DeadSize returns how full the stream of dead letters is, for a host that makes room before the server drops the oldest letters.
func (dl *deadLetters) DeadSize(ctx context.Context) (drivers.BucketSize, error) {
	s, err := dl.d.stream(ctx, dl.n.deadStream)
	if err != nil {
		return drivers.BucketSize{}, wrap(err, "dead letters of "+dl.n.queue)
	}
	info := s.CachedInfo()
	return drivers.BucketSize{Keys: int(info.State.Msgs), Bytes: int64(info.State.Bytes),
		MaxKeys: int(max(0, info.Config.MaxMsgs)), MaxBytes: max(0, info.Config.MaxBytes)}, nil
}

// BrokerBytes returns how much the account may store, or 0 if that is not known. A host with customers bounds their dead letters by it.
func (dl *deadLetters) BrokerBytes(ctx context.Context) int64 { return dl.d.capacity(ctx) }

// GetDead implements drivers.DeadLetters. A search by id reads the headers of all dead letters.
func (dl *deadLetters) GetDead(ctx context.Context, entryOrID string) ([]drivers.DeadLetter, error) {
	if m, err := dl.deadEntry(ctx, entryOrID); err == nil {
		return []drivers.DeadLetter{dl.dead.letterOf(m)}, nil
	} else if !errors.Is(err, drivers.ErrNotFound) {
		return nil, err
	}
	var seqs []uint64
	err := dl.d.scan(ctx, scanOptions{stream: dl.n.deadStream, filter: dl.n.deadPrefix + ">",
		from: 1, headersOnly: true}, func(m jetstream.Msg, meta *jetstream.MsgMetadata) bool {
		if deadID(drivers.Header(m.Headers())) == entryOrID {
			seqs = append(seqs, meta.Sequence.Stream)
		}
		return true
	})
	if err != nil {
		return nil, fmt.Errorf("dead letters of %s: %w", dl.n.queue, err)
	}
	var out []drivers.DeadLetter
	for _, seq := range seqs {
		m, err := dl.dead.read(ctx, byNumber(seq))
		if isAPIError(err, codeNoMessage) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("dead letters of %s: %w", dl.n.queue, err)
		}
		out = append(out, dl.dead.letterOf(m))
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("dead letter %q of %s: %w", entryOrID, dl.n.queue, drivers.ErrNotFound)
	}
	return out, nil
}

// deadEntry reads a dead letter by its entry.
func (dl *deadLetters) deadEntry(ctx context.Context, entry string) (*storedMessage, error) {
	if dl.isDone() {
		return nil, drivers.ErrClosed
	}
	seq, stamp, err := parseEntry(entry)
	if err != nil {
		return nil, err
	}
	m, err := dl.dead.read(ctx, byNumber(seq))
	switch {
	case isAPIError(err, codeNoMessage),
		err == nil && (m.Time.UnixNano() != stamp || !strings.HasPrefix(m.Subject, dl.n.deadPrefix)):
		return nil, fmt.Errorf("dead letter %q of %s: %w", entry, dl.n.queue, drivers.ErrNotFound)
	case err != nil:
		return nil, fmt.Errorf("dead letter %q of %s: %w", entry, dl.n.queue, err)
	}
	return m, nil
}

// DropDead implements drivers.DeadLetters.
func (dl *deadLetters) DropDead(ctx context.Context, entry string) error {
	m, err := dl.deadEntry(ctx, entry)
	if err != nil {
		return err
	}
	return wrap(dl.dead.remove(ctx, m), "drop dead letter "+entry)
}

// replay passes the message of a dead letter to publish, and then removes the dead letter. The message's subject is "" if it
// is not known.
func (dl *deadLetters) replay(ctx context.Context, entry string, publish func(m *nats.Msg, job string) error) error {
	m, err := dl.deadEntry(ctx, entry)
	if err != nil {
		return err
	}
	if err := m.replayable(); err != nil {
		return fmt.Errorf("replay %s: %w", entry, err)
	}
	d := dl.dead.letterOf(m)
	h := d.Headers.Clone()
	h.Del(abi.HeaderNotBefore)
	h.Set(abi.HeaderFirstEnqueued, records.FirstEnqueued(d))
	h.Set(abi.HeaderReplays, fmt.Sprint(d.Replays+1))
	h.Set(abi.HeaderPrior, fmt.Sprint(d.Tally.Replayed().Prior))
	if d.ID != "" {
		h.Set(abi.HeaderID, d.ID)
	}
	if seq, ok := strings.CutPrefix(d.ID, dl.n.stream+":"); ok && d.Replays == 0 && strings.Trim(seq, "0123456789") == "" {
		records.SetNumberedAt(h, d.Enqueued)
	}
	h[headerMsgID] = []string{replayNamespace + dl.n.deadStream + ":" + entry}
	if err := publish(&nats.Msg{Subject: dl.dead.subjectOf(m), Header: nats.Header(h), Data: m.Data}, d.Job); err != nil {
		return fmt.Errorf("replay %s: %w", entry, err)
	}
	return wrap(dl.dead.remove(ctx, m), "replayed, but could not remove the dead letter "+entry)
}

func deadID(h drivers.Header) string {
	if id, ok := h.Get(records.HeaderDeathID); ok {
		return unescapeText(id)
	}
	id, _ := h.Get(abi.HeaderID)
	return id
}

// letterOf decodes a stored dead letter. If another program stored it, the fields for which it has no header stay
// empty.
func (ds *deadStore) letterOf(m *storedMessage) drivers.DeadLetter {
	h := drivers.Header(m.Header)
	d, err := records.ReadDeath(h, func(name string) string {
		v, _ := h.Get(name)
		return unescapeText(v)
	}, m.Time)
	if err != nil {
		ds.log.Debug("could not read the errors of a dead letter",
			slog.String("subject", m.Subject), slog.Any("error", err))
	}
	d.ID = deadID(h)
	d.Entry = entryOf(m.Seq, m.Time)
	d.Queue = ds.n.queue
	d.Payload = m.Data
	d.Headers = drivers.Header{}
	if d.Job == "" {
		d.Job, _ = h.Get(abi.HeaderJob)
	}
	d.Subject = ownSubject(ds.subjectOf(m), d.Job)
	for name, values := range h {
		if !records.IsDeathHeader(name) && !hasFoldedPrefix(name, "Nats-") &&
			name != abi.HeaderEnqueued && name != abi.HeaderPrior && name != abi.HeaderFirstSubject {
			d.Headers[name] = values
		}
	}
	return d
}

// subjectOf returns the subject with which the message of a dead letter was first sent, or "".
func (ds *deadStore) subjectOf(m *storedMessage) string {
	subject := unescapeText(m.Header.Get(headerDeathSubject))
	if covers(ds.n.subqueueSubject("*"), subject) {
		return m.Header.Get(abi.HeaderFirstSubject)
	}
	return subject
}

// scanOptions select what a scan reads.
type scanOptions struct {
	stream, filter string // an empty filter reads all subjects, which is cheaper for the server
	from           uint64
	headersOnly    bool
}

// scan reads a stream from a sequence up to its present end, or until visit returns false.
func (d *Driver) scan(ctx context.Context, o scanOptions,
	visit func(jetstream.Msg, *jetstream.MsgMetadata) bool) error {
	s, err := d.stream(ctx, o.stream)
	if err != nil {
		return err
	}
	if s.CachedInfo().State.LastSeq < o.from {
		return nil
	}
	c, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{
		FilterSubject: o.filter, AckPolicy: jetstream.AckNonePolicy, HeadersOnly: o.headersOnly,
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: o.from,
		InactiveThreshold: 30 * time.Second, MemoryStorage: true, Replicas: 1,
	})
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
		defer cancel()
		if err := s.DeleteConsumer(ctx, c.CachedInfo().Name); err != nil {
			d.log.Debug("the consumer of a scan stays until it expires", slog.Any("error", err))
		}
	}()
	for read, all, began := 0, int(c.CachedInfo().NumPending), time.Now(); read < all; {
		n, more, err := scanOnce(ctx, c, read, min(scanBatch, all-read), visit)
		if n == 0 && errors.Is(err, nats.ErrNoResponders) && time.Since(began) < scanStart {
			if err := pause(ctx, 10*time.Millisecond); err != nil { // this node does not know the new consumer yet
				return err
			}
			continue
		}
		if err != nil || !more {
			return err
		}
		if n == 0 {
			return ctx.Err()
		}
		read += n
	}
	return nil
}

// scanOnce reads one batch of a scan that has read some messages before.
func scanOnce(ctx context.Context, c jetstream.Consumer, before, batch int,
	visit func(jetstream.Msg, *jetstream.MsgMetadata) bool) (n int, more bool, err error) {
	if err := ctx.Err(); err != nil {
		return 0, false, err
	}
	got, err := c.Fetch(batch, jetstream.FetchMaxWait(2*time.Second))
	if err != nil {
		return 0, false, err
	}
	for {
		select {
		case m, open := <-got.Messages():
			if !open {
				return n, true, got.Error()
			}
			n++
			meta, err := m.Metadata()
			if err != nil || !visit(m, meta) {
				return n, false, err
			}
		case <-time.After(scanIdle): // messages that were deleted during the scan never come
			if isExhausted(ctx, c, before+n) {
				return n, false, nil
			}
		}
	}
}

// isExhausted reports whether a consumer has no message left, and all that it has sent were read. If the server does not say so
// at once, the scan waits until its batch expires.
func isExhausted(ctx context.Context, c jetstream.Consumer, read int) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*scanIdle)
	defer cancel()
	info, err := c.Info(ctx)
	return err == nil && info.NumPending == 0 && info.Delivered.Consumer == uint64(read)
}
