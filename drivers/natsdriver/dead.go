package natsdriver

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// Headers of a dead letter that only this driver uses.
const (
	headerDeathSubject = "Guesthand-Death-Subject" // the message's own subject
	// headerDeathStamp says when the stream stored the message, in Unix ns. This time and the sequence together
	// identify the message.
	headerDeathStamp = "Guesthand-Death-Stamp"
)

var errDeadSubjectTaken = errors.New("the dead letter's place is taken by another message")

// deadLetter stores the dead letter, then acknowledges the message.
func (se *settler) deadLetter(ctx context.Context, t *token, s *drivers.Settlement) error {
	err := se.dead.store(ctx, se.inc.Load().stream, t, s)
	if errors.Is(err, errDeadSubjectTaken) {
		// The stream was deleted and created again, and its sequences start from 1. The stream's creation time is part
		// of a dead letter's subject, and setupConsumer reads the new time.
		if err = se.consumer.setupConsumer(ctx, false); err == nil {
			err = se.dead.store(ctx, se.inc.Load().stream, t, s)
		}
	}
	if errors.Is(err, errDeadSubjectTaken) { // the stream was restored from a backup that is older than the dead letters
		err = se.dead.store(ctx, t.stamp, t, s)
	}
	if err != nil {
		return err
	}
	if err := se.sendFinalAck(ctx, t, ackBody); err != nil {
		return fmt.Errorf("acknowledge: %w", err)
	}
	se.acked.add([]*token{t}, 2*se.lease.length())
	se.tally.dropTallies(ctx, []*token{t})
	se.dead.bounds.check(ctx, se.dead)
	return nil
}

// deadStore reads and writes the stream with a queue's dead letters. It knows their format and their limits, and does
// not use the consumer.
type deadStore struct {
	*scope
	bucket string // the bucket that has the tails of large payloads; see tail.go
	bounds deadBounds
}

// store stores the dead letter of a message, unless the stream has it already.
func (ds *deadStore) store(ctx context.Context, stream int64, t *token, s *drivers.Settlement) error {
	subject := ds.n.deadPrefix + strconv.FormatInt(stream, 10) + "." + number(t.seq)
	// The caller may have changed the delivery's bytes, so read the original from the stream.
	original, err := ds.d.rawMessage(ctx, ds.n.stream, byNumber(t.seq))
	if isAPIError(err, codeNoMessage) || err == nil && original.Time.UnixNano() != t.stamp {
		if stored, err := ds.has(ctx, subject, t); err != nil || stored {
			return err
		}
		return drivers.ErrLeaseLost // another worker finished the message
	}
	if err != nil {
		return fmt.Errorf("read the message: %w", err)
	}
	m, err := ds.message(subject, original, t, s)
	if err != nil {
		return err
	}
	if err := ds.storeTail(ctx, m); err != nil {
		return err
	}
	_, err = ds.d.publish(ctx, m)
	if !isConflict(err) {
		return wrap(err, "store the dead letter")
	}
	stored, err := ds.has(ctx, subject, t)
	if err == nil && !stored {
		err = errDeadSubjectTaken
	}
	return err
}

// has reports whether the subject has the dead letter of this very message.
func (ds *deadStore) has(ctx context.Context, subject string, t *token) (bool, error) {
	m, err := ds.d.rawMessage(ctx, ds.n.deadStream, lastOf(subject))
	if isAPIError(err, codeNoMessage) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the dead letter: %w", err)
	}
	id := unescapeText(m.Header.Get(records.HeaderDeathID))
	return m.Header.Get(headerDeathStamp) == strconv.FormatInt(t.stamp, 10) && id == t.messageID, nil
}

// message returns the dead letter of a message. The headers fit into the server's size limit, but the payload may be too
// long; see storeTail.
func (ds *deadStore) message(subject string, original *storedMessage, t *token,
	s *drivers.Settlement) (*nats.Msg, error) {
	m := nats.NewMsg(subject)
	m.Data = original.Data
	for name, values := range original.Header {
		// Do not copy the Nats- headers: they are commands that were meant for the queue's stream. A copied message id
		// would make the server drop the dead letter as a duplicate.
		if !hasFoldedPrefix(name, "Nats-") && !records.IsDeathHeader(name) && name != HeaderCarried {
			m.Header[name] = values
		}
	}
	enqueued := ds.n.enqueued(drivers.Header(original.Header), original.Time)
	for name, value := range records.DeathHeaders(records.Bury(drivers.DeadLetter{
		ID: t.messageID, Job: t.job, Queue: ds.n.queue, Enqueued: enqueued}, s, ds.o.Worker)) {
		m.Header[name] = []string{escapeText(fmt.Sprint(value))}
	}
	m.Header[headerDeathSubject] = []string{escapeText(original.Subject)}
	m.Header[headerDeathStamp] = []string{strconv.FormatInt(t.stamp, 10)}
	m.Header[headerExpectSubjectSeq] = []string{"0"}
	m.Header[headerExpectStream] = []string{ds.n.deadStream}
	errs := s.Carry.Errors
	for {
		if err := setErrors(m.Header, errs); err != nil {
			return nil, err
		}
		if ds.fits(m) {
			return m, nil
		}
		if len(errs) == 0 {
			break
		}
		errs = errs[1:]
	}
	return ds.shrink(m)
}

// maxHeaders is the largest size of a message's headers that JetStream accepts.
const maxHeaders = 64<<10 - 1

// excess returns by how many bytes a dead letter is too large, or 0.
func (ds *deadStore) excess(m *nats.Msg) int { return max(0, msgSize(m)+512-int(ds.d.nc.MaxPayload())) }

func (ds *deadStore) fits(m *nats.Msg) bool { return ds.excess(m) == 0 && headersFit(m) }

func headersFit(m *nats.Msg) bool { return msgSize(m)-len(m.Data) <= maxHeaders }

// divisible reports whether a dead letter fits into the server's limit, either as it is or after storeTail has cut off
// the end of its payload.
func (ds *deadStore) divisible(m *nats.Msg) bool {
	return ds.fits(m) || headersFit(m) && ds.excess(m)+tailRoom <= len(m.Data)
}

// shrink removes headers until the dead letter fits, the least important header first. It removes the producer's
// headers only if cutting the payload would not be enough.
func (ds *deadStore) shrink(m *nats.Msg) (*nats.Msg, error) {
	for _, name := range []string{abi.HeaderDeathDigest, abi.HeaderDeathWorker, abi.HeaderDeathCause,
		abi.HeaderEnqueued} {
		if m.Header.Del(name); ds.fits(m) {
			return m, nil
		}
	}
	r := m.Header.Get(abi.HeaderDeathReason)
	if r != "" {
		m.Header[abi.HeaderDeathReason] = []string{escapeText(drivers.Abridge(unescapeText(r), 256))}
	}
	for _, name := range drivers.Header(m.Header).Names() {
		if ds.divisible(m) {
			return m, nil
		}
		// The Nats- headers must stay. They have the condition that keeps a repeated settlement from storing a second
		// dead letter.
		if !records.HasMeaning(name) && !hasFoldedPrefix(name, "Nats-") {
			ds.log.Warn("a dead letter has too many headers, leaving one out",
				slog.String("id", m.Header.Get(records.HeaderDeathID)), slog.String("header", name))
			m.Header.Del(name)
		}
	}
	if ds.divisible(m) {
		return m, nil
	}
	return nil, fmt.Errorf("dead letter of %d bytes, the server takes %d: %w",
		msgSize(m), ds.d.nc.MaxPayload(), drivers.ErrTooLarge)
}

func setErrors(h nats.Header, errs []drivers.RunError) error {
	delete(h, abi.HeaderDeathErrors)
	if len(errs) == 0 {
		return nil
	}
	b, err := json.Marshal(errs)
	if err != nil {
		return err
	}
	h[abi.HeaderDeathErrors] = []string{string(b)}
	return nil
}

// escapeText encodes any text as a header's value. It percent-encodes control characters, percent signs, and spaces
// at the ends. Everything else stays readable.
func escapeText(s string) string {
	plain := true
	for i := range len(s) {
		plain = plain && s[i] > ' ' && s[i] != '%' && s[i] != 0x7f
	}
	if plain {
		return s
	}
	var b strings.Builder
	for i := range len(s) {
		c := s[i]
		edge := i == 0 || i == len(s)-1
		if c < ' ' || c == '%' || c == 0x7f || c == ' ' && edge {
			b.WriteString("%" + strings.ToUpper(hex.EncodeToString([]byte{c})))
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

func unescapeText(s string) string { return unescapeJob(s) }

// deadBounds warns when the stream of dead letters is about to drop dead letters because of its limits.
type deadBounds struct {
	mu      sync.Mutex
	checked time.Time
	warned  time.Time
}

const (
	boundsEvery = 5 * time.Second
	boundsWarn  = 10 * time.Minute
)

// check warns if the stream of dead letters is at its limit, where each new dead letter removes the oldest dead letter.
// It asks the server only every few seconds.
func (b *deadBounds) check(ctx context.Context, ds *deadStore) {
	now := time.Now()
	b.mu.Lock()
	due := now.Sub(b.checked) >= boundsEvery && now.Sub(b.warned) >= boundsWarn
	if due {
		b.checked = now
	}
	b.mu.Unlock()
	if !due {
		return
	}
	s, err := ds.d.stream(ctx, ds.n.deadStream)
	if err != nil {
		ds.log.Debug("could not check the limits of the dead letters", slog.Any("error", err))
		return
	}
	info := s.CachedInfo()
	full := info.Config.MaxMsgs > 0 && info.State.Msgs >= uint64(info.Config.MaxMsgs)
	full = full || info.Config.MaxBytes > 0 && info.State.Bytes >= uint64(info.Config.MaxBytes)*9/10
	old := info.Config.MaxAge > 0 && info.State.Msgs > 0 && now.Sub(info.State.FirstTime) > info.Config.MaxAge*9/10
	if !full && !old {
		return
	}
	b.mu.Lock()
	b.warned = now
	b.mu.Unlock()
	if full {
		ds.log.Warn("the dead letters have reached their limit, the oldest are dropped: replay or drop some, "+
			"or raise dead.max",
			slog.String("stream", ds.n.deadStream), slog.Uint64("count", info.State.Msgs),
			slog.Int64("max", info.Config.MaxMsgs))
		return
	}
	ds.log.Warn("the oldest dead letters will soon be dropped for their age: replay them, or raise dead.keep",
		slog.String("stream", ds.n.deadStream), slog.Duration("keep", info.Config.MaxAge))
}
