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
	// headerNotBefore has a tally's not-before time, Unix ms, so that Counts needs to read only headers.
	headerNotBefore = "Guesthand-Tally-Not-Before"
)

// record is a message's tally in the bucket. Its JSON names are short because every failure writes one.
type record struct {
	V int `json:"v"`
	records.Carried

	N          uint64 `json:"n"`             // deliveries accounted for, by the server's count
	C          int64  `json:"c,omitempty"`   // when the consumer was made, Unix ns; N is its count
	E          uint64 `json:"e,omitempty"`   // the epoch of the journal in which N was counted, 0 without a journal
	W          string `json:"w,omitempty"`   // the writer of the queue that wrote the record
	NotBefore  int64  `json:"nb,omitempty"`  // no delivery before this time, Unix ns
	Unreported int    `json:"k,omitempty"`   // stalls that no delivery has reported yet
	Now        bool   `json:"now,omitempty"` // the message was promoted, so the producer's own time is void
}

// due returns when the message may run, Unix ns. producers is the producer's own time.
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

// tally is the bucket of a stream, as one of its consumers uses it.
type tally struct {
	d      *Driver
	stream string // KV_<bucket>
	prefix string // $KV.<bucket>.<consumer>.
	log    *slog.Logger
}

func newTally(d *Driver, n names, log *slog.Logger) *tally {
	return &tally{
		d: d, stream: "KV_" + n.bucket, log: log,
		prefix: "$KV." + n.bucket + "." + keyToken(n.consumer) + ".",
	}
}

// key returns the key of a message. The time stored tells apart messages with the same sequence in a stream that
// was deleted and made again.
func (t *tally) key(seq uint64, stamp int64) string {
	return t.prefix + number(seq) + "." + stampToken(stamp)
}

// get returns a key's record and revision, or nil and 0. If a record cannot be read, get logs an error and returns
// an empty one, with the revision to replace it.
func (t *tally) get(ctx context.Context, key string) (*record, uint64, error) {
	m, err := t.d.rawMessage(ctx, t.stream, lastOf(key))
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
		t.log.Error("could not read a message's tally, its counts start from 0",
			slog.String("key", key), slog.Any("error", err))
		return &record{}, m.Seq, nil
	}
	return r, m.Seq, nil
}

// sequences returns the sequences of all messages that have a tally, or nil if the bucket has more than most.
func (t *tally) sequences(ctx context.Context, most uint64) (map[uint64]bool, error) {
	s, err := t.d.stream(ctx, t.stream)
	if err != nil {
		return nil, fmt.Errorf("stream %s: %w", t.stream, err)
	}
	seqs := make(map[uint64]bool)
	switch n := s.CachedInfo().State.Msgs; {
	case n > most:
		return nil, nil
	case n < 2: // only the birth mark
		return seqs, nil
	}
	info, err := s.Info(ctx, jetstream.WithSubjectFilter(t.prefix+"*.*"))
	if err != nil {
		return nil, fmt.Errorf("stream %s: %w", t.stream, err)
	}
	for key := range info.State.Subjects {
		text, _, _ := strings.Cut(strings.TrimPrefix(key, t.prefix), ".")
		seq, err := parseNumber(text)
		if err != nil {
			return nil, fmt.Errorf("tally %s: %w", key, err)
		}
		seqs[seq] = true
	}
	return seqs, nil
}

// put writes a record in place of the given revision, 0 for none, and returns the new revision.
func (t *tally) put(ctx context.Context, key string, r *record, revision uint64) (uint64, error) {
	r.V = recordVersion
	body, err := json.Marshal(r)
	if err != nil {
		return 0, err
	}
	m := nats.NewMsg(key)
	m.Data = body
	m.Header[headerExpectSubjectSeq] = []string{number(revision)}
	m.Header[headerExpectStream] = []string{t.stream}
	if revision > 0 {
		m.Header[headerRollup] = rollupSubject
	}
	if r.NotBefore > 0 {
		m.Header[headerNotBefore] = []string{strconv.FormatInt(r.NotBefore/1e6, 10)}
	}
	rev, err := t.d.publish(ctx, m)
	if err != nil {
		return 0, fmt.Errorf("tally %s: %w", key, err)
	}
	return rev, nil
}

// drop removes the record of a finished message. If that fails, the record does no harm, and the server removes it
// after tallyKeep.
func (t *tally) drop(ctx context.Context, key string, revision uint64) {
	if _, err := t.d.purge(ctx, t.stream, key, revision); err != nil {
		t.log.Debug("could not remove the tally of a finished message",
			slog.Uint64("revision", revision), slog.Any("error", err))
	}
}

// birth is the birth mark of a consumer: messages up to Seq may have a tally even at their first delivery.
type birth struct {
	Seq      uint64 `json:"seq"`
	Consumer int64  `json:"consumer"` // when it was made, Unix ns
	Stream   int64  `json:"stream"`
	Server   string `json:"server"` // the id of the last server process seen
}

// readBirth returns nil if no queue has used the consumer yet.
func (t *tally) readBirth(ctx context.Context) (*birth, uint64, error) {
	m, err := t.d.rawMessage(ctx, t.stream, lastOf(t.prefix+"birth"))
	if isAPIError(err, codeNoMessage) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("birth mark: %w", err)
	}
	b := &birth{}
	if err := json.Unmarshal(m.Data, b); err != nil {
		return &birth{Seq: math.MaxUint64}, m.Seq, nil // unknown: read all tallies until the mark is written again
	}
	return b, m.Seq, nil
}

// updateBirth lets change modify the mark, and stores the result if change returns true. If the server refuses the
// result, it is returned with the error.
func (t *tally) updateBirth(ctx context.Context, change func(b *birth) bool) (birth, error) {
	began := time.Now()
	for try := range 8 * casTries {
		if try > casTries {
			if err := pause(ctx, connect.Between(10*time.Millisecond, 500*time.Millisecond, try-casTries)); err != nil {
				return birth{}, err
			}
		}
		b, rev, err := t.readBirth(ctx)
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
		m := nats.NewMsg(t.prefix + "birth")
		m.Data = body
		m.Header[headerExpectSubjectSeq] = []string{number(rev)}
		m.Header[headerRollup] = rollupSubject
		if _, err = t.d.publish(ctx, m); err == nil {
			return *b, nil
		}
		// The leader of a cluster that has just started refuses writes until others have its last ones.
		starting := isAPIError(err, codeWriteInProgress) && time.Since(began) < askWait
		if !isConflict(err) && !starting {
			return *b, fmt.Errorf("birth mark: %w", err)
		}
	}
	return birth{}, errors.New("birth mark: other writers change it all the time")
}
