package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

const (
	// sendWindow limits the unconfirmed messages of the whole connection. sendBytes roughly limits the bytes that one
	// call of Send has in flight.
	sendWindow = 512
	sendBytes  = 32 << 20
	// confirmWait is how long an unanswered message counts against sendWindow. On a cluster, repeatWait applies
	// instead, and the message is then sent again. sendWait limits the sending of one batch. It is longer than the
	// other two, so that a caller who waits for room in the window gets its turn.
	confirmWait = 2 * requestTimeout
	repeatWait  = 2 * time.Second
	sendWait    = 3 * requestTimeout
)

// These prefixes of NATS message ids keep three kinds of ids apart: the keys of producers, ids for resending on a
// cluster, and replayed dead letters.
const (
	keyNamespace    = "key:"
	sendNamespace   = "send:"
	replayNamespace = "replay:"
)

// sender stores new messages in the queue's stream. Its methods may be called concurrently.
type sender struct {
	*scope
	streams    *streamSetup
	priorities *priorities
	former     *formerKeys
	early      *earlyMessages
}

// Send implements drivers.Queue.
func (sn *sender) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	sent := make([]drivers.Sent, len(ms))
	for from := 0; from < len(ms); {
		to := from
		bytes := 0
		for to < len(ms) && to-from < sendWindow && (to == from || bytes+len(ms[to].Payload) <= sendBytes) {
			bytes += len(ms[to].Payload)
			to++
		}
		sn.early.yield(ctx, ms[from:to])
		sn.sendSome(ctx, ms[from:to], sent[from:to])
		from = to
	}
	return sent
}

func (sn *sender) sendSome(ctx context.Context, ms []drivers.Message, sent []drivers.Sent) {
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	out := make([]*outgoing, len(ms))
	keeps := sn.streams.checkIntake(ctx)
	for i, m := range ms {
		m, err := records.Outgoing(m)
		out[i] = &outgoing{key: m.Key, continues: records.ContinuesWork(m), err: err}
		sent[i].ID = m.ID
		if err == nil {
			out[i].msg, out[i].err = sn.message(ctx, m, keeps)
		}
		admit := sn.d.o.Admit
		if admit != nil && out[i].err == nil {
			out[i].err = admit(msgSize(out[i].msg), out[i].continues)
		}
	}
	sn.markKnownDuplicates(out)
	sn.markFormerDuplicates(ctx, out)
	sn.guardReserve(ctx, out)
	sn.publishAll(ctx, out)
	forEach(len(out), func(i int) {
		s := &sent[i]
		o := out[i]
		if o.continues {
			o.err = sn.d.useReserve(ctx, o.err, func() error {
				o.err = nil
				o.tries-- // the refused try stored nothing, so it does not count
				sn.publishAll(ctx, out[i:i+1])
				return o.err
			})
		}
		s.Err = wrap(sn.d.withDenial(o.err), "send to "+sn.n.queue)
		if o.ack == nil || !o.ack.Duplicate {
			return
		}
		id := sn.idOf(ctx, o.ack.Sequence)
		if o.tries == 1 || ms[i].Key != "" && id != s.ID { // otherwise the duplicate is only an earlier try of this same send
			s.ID = id
			s.Duplicate = true
		}
	})
	sn.remember(out)
	gone := func(s drivers.Sent) bool { return streamGone(s.Err) }
	// If the stream was deleted, create it again for the caller's next try. There may be no running host that would
	// create it.
	i := slices.IndexFunc(sent, gone)
	if i >= 0 && (sn.o.Create || sn.named.stream != nil) {
		sent[i].Err = errors.Join(sent[i].Err, sn.streams.restore(ctx))
	}
	if slices.ContainsFunc(out, func(o *outgoing) bool { return o.ack != nil }) {
		sn.named.stream.answered()
	}
}

// guardReserve refuses the new messages that would take the room of the account's reserve.
func (sn *sender) guardReserve(ctx context.Context, out []*outgoing) {
	if sn.d.reserve.removed.Load() == 0 {
		return
	}
	room, err := sn.d.roomForNewWork(ctx)
	for _, o := range out {
		switch {
		case o.err != nil, o.ack != nil, o.continues:
		case err != nil:
			o.err = err
		case int64(msgSize(o.msg)) > room:
			o.err = errReserved
		default:
			room -= int64(msgSize(o.msg))
		}
	}
}

// outgoing is a message that is being sent, together with the server's answer or the error.
type outgoing struct {
	msg       *nats.Msg
	key       string // the producer's key for deduplication, or ""
	continues bool   // a message that is in a queue ends when this one is stored
	tries     int
	ack       *jetstream.PubAck
	err       error
}

// publishAll sends messages and waits for the answers. On a cluster it sends unanswered messages again, because the
// leader may have died. The server recognizes repeated messages by their ids, so it stores no message twice.
func (sn *sender) publishAll(ctx context.Context, ms []*outgoing) {
	ms = slices.DeleteFunc(slices.Clone(ms), func(m *outgoing) bool { return m.err != nil || m.ack != nil })
	defer sn.afterSends(ctx, ms)
	for len(ms) > 0 {
		sn.d.awaitConnection(ctx, requestTimeout)
		futures := make([]jetstream.PubAckFuture, len(ms))
		for i, m := range ms {
			m.tries++
			futures[i], m.err = sn.publish(ctx, m.msg)
		}
		var again []*outgoing
		for i, m := range ms {
			if futures[i] == nil {
				continue
			}
			m.ack, m.err = confirmed(ctx, futures[i])
			if sn.mustResend(m) {
				again = append(again, m)
			}
		}
		ms = again
		if len(ms) > 0 && pause(ctx, firstTryWait/4) != nil {
			return
		}
	}
}

// afterSends waits until the stored messages may be confirmed. That includes duplicates, whose first copy may still be on its way.
func (sn *sender) afterSends(ctx context.Context, ms []*outgoing) {
	if !slices.ContainsFunc(ms, func(m *outgoing) bool { return m.ack != nil }) {
		return
	}
	err := sn.d.afterWrite(ctx, sn.n.stream, !slices.ContainsFunc(ms, func(m *outgoing) bool { return m.continues }))
	for _, m := range ms {
		if err != nil && m.ack != nil {
			m.ack, m.err = nil, err
		}
	}
}

// mustResend reports whether a message must be sent again.
func (sn *sender) mustResend(m *outgoing) bool {
	if m.err == nil || !sn.d.cluster || sn.streams.window > 0 && sn.streams.window < 2*sendWait {
		return false
	}
	if errors.Is(m.err, jetstream.ErrAsyncPublishTimeout) || errors.Is(m.err, nats.ErrDisconnected) {
		return true
	}
	// During a resend, the stream may have no leader yet, or the new leader may just be storing the first copy.
	var refused *jetstream.APIError
	return m.tries > 1 && (errors.Is(m.err, jetstream.ErrNoStreamResponse) ||
		errors.As(m.err, &refused) && refused.ErrorCode == codeDuplicateInProgress)
}

// idOf returns the id of a message in the stream, or "" if the message has ended.
func (sn *sender) idOf(ctx context.Context, seq uint64) string {
	m, err := sn.d.rawMessage(ctx, sn.n.stream, byNumber(seq))
	if err != nil {
		if !isAPIError(err, codeNoMessage) {
			sn.log.Debug("could not look up the first message with a key",
				slog.Uint64("sequence", seq), slog.Any("error", err))
		}
		return ""
	}
	d := drivers.Delivery{Headers: drivers.Header(m.Header)}
	d.Steer()
	return d.ID
}

// confirmed waits for the server's answer to one message. If ctx has ended, an answer that has already arrived still
// counts, because waiting for earlier messages may have used up the time.
func confirmed(ctx context.Context, f jetstream.PubAckFuture) (*jetstream.PubAck, error) {
	select {
	case ack := <-f.Ok():
		return ack, nil
	case err := <-f.Err():
		return nil, refusal(err)
	case <-ctx.Done():
	}
	select {
	case ack := <-f.Ok():
		return ack, nil
	default:
		return nil, fmt.Errorf("no confirmation: %w", ctx.Err())
	}
}

// refusal turns the server's error for an oversized message into drivers.ErrTooLarge, so that the caller does not try
// again.
func refusal(err error) error {
	var e *jetstream.APIError
	if errors.As(err, &e) && e.ErrorCode == codeTooLarge {
		return fmt.Errorf("%w: %s", drivers.ErrTooLarge, e.Description)
	}
	return err
}

// awaitConnection waits a limited time for a broken connection to be restored. Callers use it before they send, when
// waiting is safe because no request can have reached the server yet.
func (d *Driver) awaitConnection(ctx context.Context, maximum time.Duration) {
	if d.nc.IsConnected() {
		return
	}
	back := d.nc.StatusChanged(nats.CONNECTED)
	defer d.nc.RemoveStatusListener(back)
	if d.nc.IsConnected() {
		return
	}
	t := time.NewTimer(maximum)
	defer t.Stop()
	select {
	case <-back:
	case <-t.C:
	case <-ctx.Done():
	}
}

func (sn *sender) publish(ctx context.Context, m *nats.Msg) (jetstream.PubAckFuture, error) {
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case sn.isDone():
		return nil, drivers.ErrClosed
	case !sn.d.nc.IsConnected():
		return nil, sn.d.explain(nats.ErrDisconnected)
	}
	deadline, _ := ctx.Deadline() // every caller has set a deadline
	return sn.d.js.PublishMsgAsync(m, jetstream.WithExpectStream(sn.n.stream), jetstream.WithRetryAttempts(0),
		jetstream.WithStallWait(max(time.Until(deadline), time.Millisecond)))
}

// message converts a message into the form in which NATS stores it. keeps is the function that checkIntake has
// returned.
func (sn *sender) message(ctx context.Context, m drivers.Message, keeps func(subject string) error) (*nats.Msg, error) {
	if len(m.Payload) > sn.streams.maxPayload {
		return nil, fmt.Errorf("payload of %d bytes, the server takes %d: %w",
			len(m.Payload), sn.streams.maxPayload, drivers.ErrTooLarge)
	}
	if m.NeedsPriorities() && !sn.streams.hasPriorities && !sn.n.subqueues() {
		return nil, errNoLevels
	}
	subject, err := sn.n.subjectOf(m)
	if err == nil {
		err = keeps(subject)
	}
	if err == nil {
		subject, err = sn.priorities.atLevel(ctx, subject, m.Headers)
	}
	if err != nil {
		return nil, err
	}
	h := m.Headers
	if err := checkHeaders(h); err != nil {
		return nil, err
	}
	if isResent(m) && !sn.n.subqueues() {
		h.Del(abi.HeaderFirstSubject) // the message has that subject itself
	}
	switch {
	case m.Key != "":
		h[headerMsgID] = []string{keyNamespace + m.ScopedKey()}
	case sn.d.cluster:
		// The id lets publishAll resend the message without a duplicate.
		h[headerMsgID] = []string{sendNamespace + records.NewID()}
	}
	msg := &nats.Msg{Subject: subject, Header: nats.Header(h), Data: slices.Clone(m.Payload)}
	size := msgSize(msg)
	if size > int(sn.d.nc.MaxPayload()) {
		return nil, fmt.Errorf("headers and payload of %d bytes, the server takes %d: %w",
			size, sn.d.nc.MaxPayload(), drivers.ErrTooLarge)
	}
	return msg, nil
}

// msgSize returns the size that counts against the server's max_payload.
func msgSize(m *nats.Msg) int { return m.Size() - len(m.Subject) - len(m.Reply) + 64 }

// checkHeaders refuses headers that would be commands to the server.
func checkHeaders(h drivers.Header) error {
	for _, name := range h.Names() {
		if hasFoldedPrefix(name, "Nats-") {
			return fmt.Errorf("header %q: names that begin with Nats- are commands to the server: %w",
				name, drivers.ErrInvalid)
		}
	}
	return nil
}

func hasFoldedPrefix(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}
