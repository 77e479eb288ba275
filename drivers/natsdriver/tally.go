package natsdriver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

const (
	recordVersion = 1
	// casTries is how often a write is repeated if others have changed the key meanwhile.
	casTries = 4
	// tallyKeep is the age at which the server removes a tally that was left behind. It is longer than any delay,
	// and each return of a message writes its tally again.
	tallyKeep = abi.MaxDelay + 35*24*time.Hour
	// headerNotBefore has a tally's not-before time in Unix ms, so that Counts needs to read only the headers of
	// tallies.
	headerNotBefore = "Guesthand-Tally-Not-Before"
)

// record is a message's tally as the bucket stores it. The JSON names are short because every failed run writes a
// record.
type record struct {
	V int `json:"v"`
	records.Carried

	N          uint64 `json:"n"`             // the server's delivery count up to which the record accounts for deliveries
	C          int64  `json:"c,omitempty"`   // the creation time of the consumer that counted N, in Unix ns
	E          uint64 `json:"e,omitempty"`   // the epoch of the journal in which N was counted, 0 without a journal
	W          string `json:"w,omitempty"`   // the id of the queue that wrote the record; see tally.writer
	NotBefore  int64  `json:"nb,omitempty"`  // no delivery before this time, Unix ns
	Unreported int    `json:"k,omitempty"`   // stalls that no delivery has reported yet
	Now        bool   `json:"now,omitempty"` // the message was promoted, so the producer's not-before time no longer applies
}

// due returns when the message may run, in Unix ns. producers is the not-before time that the producer has set.
func (r *record) due(producers int64) int64 {
	if r.Now {
		return r.NotBefore
	}
	return max(r.NotBefore, producers)
}

func (r *record) carry() drivers.Carry {
	if r == nil {
		return drivers.Carry{}
	}
	return r.Carried.Carry()
}

// tally reads and writes the tallies of one consumer's messages. All consumers of a stream share one bucket for them.
type tally struct {
	*scope
	stream string // the bucket's stream: KV_<bucket>
	prefix string // of this consumer's keys: $KV.<bucket>.<consumer>.
	writer string // a random id, by which the queue recognizes its own records after a lost answer
}

func newTally(sc *scope) *tally {
	return &tally{
		scope:  sc,
		stream: "KV_" + sc.n.bucket,
		prefix: "$KV." + sc.n.bucket + "." + keyToken(sc.n.consumer) + ".",
		writer: uuid.NewString()[:13],
	}
}

// key returns the key of a message's tally. stamp is when the message was stored; it distinguishes messages with the
// same sequence in a stream that was deleted and created again.
func (tl *tally) key(seq uint64, stamp int64) string {
	return tl.prefix + number(seq) + "." + stampToken(stamp)
}

// get returns a key's record and revision, or nil and 0 if the key has no record. If the record is damaged, get logs an
// error and returns an empty record, with the revision that is needed to replace it.
func (tl *tally) get(ctx context.Context, key string) (*record, uint64, error) {
	m, err := tl.d.rawMessage(ctx, tl.stream, lastOf(key))
	if isAPIError(err, codeNoMessage) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("tally %s: %w", key, err)
	}
	if len(m.Data) == 0 {
		return nil, m.Seq, nil // deleted by an operator's tool, which leaves an empty message
	}
	r := &record{}
	if err := json.Unmarshal(m.Data, r); err != nil && r.V <= recordVersion {
		tl.log.Error("could not read a message's tally, its counts start from 0",
			slog.String("key", key), slog.Any("error", err))
		return &record{}, m.Seq, nil
	}
	return r, m.Seq, nil
}

// sequences returns the sequences of all messages that have a tally. It returns nil if the number of entries in the
// bucket exceeds the parameter maximum.
func (tl *tally) sequences(ctx context.Context, maximum uint64) (map[uint64]bool, error) {
	s, err := tl.d.stream(ctx, tl.stream)
	if err != nil {
		return nil, fmt.Errorf("stream %s: %w", tl.stream, err)
	}
	seqs := make(map[uint64]bool)
	n := s.CachedInfo().State.Msgs
	switch {
	case n > maximum:
		return nil, nil
	case n < 2: // the bucket has only the birth mark
		return seqs, nil
	}
	info, err := s.Info(ctx, jetstream.WithSubjectFilter(tl.prefix+"*.*"))
	if err != nil {
		return nil, fmt.Errorf("stream %s: %w", tl.stream, err)
	}
	for key := range info.State.Subjects {
		text, _, _ := strings.Cut(strings.TrimPrefix(key, tl.prefix), ".")
		seq, err := parseNumber(text)
		if err != nil {
			return nil, fmt.Errorf("tally %s: %w", key, err)
		}
		seqs[seq] = true
	}
	return seqs, nil
}

// put writes a record in place of the given revision, 0 for none, and returns the new revision. It does not wait for the disk, because
// many records only count a delivery.
func (tl *tally) put(ctx context.Context, key string, r *record, revision uint64) (uint64, error) {
	r.V = recordVersion
	body, err := json.Marshal(r)
	if err != nil {
		return 0, err
	}
	m := nats.NewMsg(key)
	m.Data = body
	m.Header[headerExpectSubjectSeq] = []string{number(revision)}
	m.Header[headerExpectStream] = []string{tl.stream}
	if revision > 0 {
		m.Header[headerRollup] = rollupSubject
	}
	if r.NotBefore > 0 {
		m.Header[headerNotBefore] = []string{strconv.FormatInt(r.NotBefore/1e6, 10)}
	}
	p, err := tl.d.publishUnsynced(ctx, m)
	if err != nil {
		return 0, fmt.Errorf("tally %s: %w", key, err)
	}
	return p.Seq, nil
}

// drop removes the record of a finished message. If that fails, the record does no harm, and the server removes it
// after tallyKeep.
func (tl *tally) drop(ctx context.Context, key string, revision uint64) {
	if _, err := tl.d.purgeUnsynced(ctx, tl.stream, key, revision); err != nil {
		tl.log.Debug("could not remove the tally of a finished message",
			slog.Uint64("revision", revision), slog.Any("error", err))
	}
}

// write stores the tally of a delivery, in place of the tally that was read when the message was delivered. If the
// stored tally has changed since then, write still replaces it in two cases: it belongs to an earlier delivery, or this
// queue wrote it for this delivery and the answer was lost. In all other cases another worker has the message, and the
// error is drivers.ErrLeaseLost.
func (tl *tally) write(ctx context.Context, t *token, rec *record) (uint64, error) {
	key := tl.key(t.seq, t.stamp)
	var refused error
	for try := range casTries {
		rev, err := tl.put(ctx, key, rec, t.rev)
		if err == nil {
			t.rev = rev
			return rev, nil
		}
		if !isConflict(err) {
			return 0, err
		}
		refused = err
		found, rev, err := tl.get(ctx, key)
		if err != nil {
			return 0, err
		}
		if found != nil {
			same := found.C == rec.C && found.E == rec.E
			switch {
			case found.V > recordVersion,
				same && found.N > t.deliveries,
				same && found.N == t.deliveries && found.W != tl.writer:
				return 0, drivers.ErrLeaseLost
			}
		} else if t.rev > 0 && rev == 0 {
			return 0, drivers.ErrLeaseLost // another worker finished the message
		}
		// If the write was refused although the revision is unchanged, a cluster of an older server version is still
		// storing an earlier write. So wait before the next try.
		if rev == t.rev && pause(ctx, connect.Between(10*time.Millisecond, 500*time.Millisecond, try)) != nil {
			break
		}
		t.rev = rev
	}
	return 0, refused
}

// dropTallies removes the tallies of finished messages. Most messages have no tally, and need no request.
func (tl *tally) dropTallies(ctx context.Context, ts []*token) {
	var with []*token
	for _, t := range ts {
		if t.rev > 0 {
			with = append(with, t)
		}
	}
	forEach(len(with), func(i int) {
		tl.drop(ctx, tl.key(with[i].seq, with[i].stamp), with[i].rev)
	})
}

// carriedRecord returns the counts that a message brought along in a header, from another server or into a subqueue. It
// returns nil if the message brought none. It also gives the delivery the time and the order that the message had before.
func (tl *tally) carriedRecord(d *drivers.Delivery) *record {
	values := d.Headers[HeaderCarried]
	if len(values) == 0 || !tl.d.o.Moved && !tl.n.subqueues() {
		return nil
	}
	c := carried{Enqueued: d.EnqueuedAt}
	if err := json.Unmarshal([]byte(values[0]), &c); err != nil {
		tl.log.Error("could not read the counts of a message from another server, they start from 0", slog.Any("error", err))
		return nil
	}
	d.EnqueuedAt = c.Enqueued
	d.Order.Number = c.Sequence
	return &record{Carried: c.Carried}
}

// birth is the birth mark of a consumer: the stream's last sequence when the server's delivery counts last started
// from zero. Messages up to Seq may have a tally even if the server reports a first delivery. For later messages, a first
// delivery needs no read of the tally.
type birth struct {
	Seq      uint64 `json:"seq"`
	Consumer int64  `json:"consumer"` // when the consumer was created, in Unix ns
	Stream   int64  `json:"stream"`
	Server   string `json:"server"` // the id of the last server process seen
}

// readBirth returns the consumer's birth mark and its revision. The mark is nil if no queue has used the consumer yet.
func (tl *tally) readBirth(ctx context.Context) (*birth, uint64, error) {
	m, err := tl.d.rawMessage(ctx, tl.stream, lastOf(tl.prefix+"birth"))
	if isAPIError(err, codeNoMessage) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("birth mark: %w", err)
	}
	b := &birth{}
	if err := json.Unmarshal(m.Data, b); err != nil {
		// The mark is damaged, so every message's tally is read until the mark is written again.
		return &birth{Seq: math.MaxUint64}, m.Seq, nil
	}
	return b, m.Seq, nil
}

// updateBirth lets change modify the birth mark, and stores the new mark if change returns true. If the server refuses
// the write, updateBirth returns the new mark together with the error.
func (tl *tally) updateBirth(ctx context.Context, change func(b *birth) bool) (birth, error) {
	began := time.Now()
	for try := range 8 * casTries {
		if try > casTries {
			if err := pause(ctx, connect.Between(10*time.Millisecond, 500*time.Millisecond, try-casTries)); err != nil {
				return birth{}, err
			}
		}
		b, rev, err := tl.readBirth(ctx)
		if err != nil {
			return birth{}, err
		}
		if b == nil {
			b = &birth{}
		}
		if !change(b) {
			return *b, nil
		}
		body, err := json.Marshal(b)
		if err != nil {
			return birth{}, err
		}
		m := nats.NewMsg(tl.prefix + "birth")
		m.Data = body
		m.Header[headerExpectSubjectSeq] = []string{number(rev)}
		m.Header[headerRollup] = rollupSubject
		if _, err = tl.d.publish(ctx, m); err == nil {
			return *b, nil
		}
		// The leader of a cluster that has just started refuses writes until the other nodes have its latest writes.
		starting := isAPIError(err, codeWriteInProgress) && time.Since(began) < leaderWait
		if !isConflict(err) && !starting {
			return *b, fmt.Errorf("birth mark: %w", err)
		}
	}
	return birth{}, errors.New("birth mark: other writers change it all the time")
}
