package natsdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	bucketPrefix = "guesthand-kv_"
	// ttlServer is the first version of nats-server that removes single messages after a time to live.
	ttlServer = "2.11.0"
	headerTTL = "Nats-TTL"
	// headerOperation is the header by which NATS marks a key as deleted.
	headerOperation = "KV-Operation"
	// headerExpires says when a value expires, in Unix ms by the server's clock. The driver needs its own header, because
	// the server's time to live is in whole seconds, and older servers have no time to live.
	headerExpires = "Guesthand-Expires"
	// A time to live of longestTTL or more means that the value never expires. The server's arithmetic overflows beyond
	// 292 years from 1970.
	longestTTL = 100 * 365 * 24 * time.Hour
	// keyHistory is how many messages a stream may keep for one key. It must be 2, so that a new value removes the old
	// value by a rollup, which the server records on disk. With 1, this limit would remove the old value, and the
	// server does not record that: after a kill, the old value would be back once the new value is deleted.
	keyHistory = 2
)

var _ drivers.KeyValue = (*Driver)(nil)

// OpenBucket implements drivers.KeyValue. NATS' own tools see the stream as the bucket guesthand-kv_NAME, with DOT for
// each dot in the name. A stream that guesthand did not create keeps its own limits.
func (d *Driver) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	if err := drivers.CheckBucketName(o.Name); err != nil {
		return nil, err
	}
	var capacity int64
	if (o.Expendable || o.LeaveRoom) && !o.Existing {
		capacity = d.capacity(ctx)
	}
	b := d.newBucket(o.Within(capacity))
	b.keeper.measurable = capacity > 0
	if err := b.setup(ctx); err != nil {
		return nil, fmt.Errorf("bucket %s: %w", o.Name, b.contractError(err))
	}
	return b, nil
}

// capacity returns the broker's limit in bytes, or 0 if it has none or does not tell.
func (d *Driver) capacity(ctx context.Context) int64 {
	_, capacity, err := d.space(ctx)
	if err != nil { // the user may lack the permission; the configured quota still applies
		d.log.Debug("could not read the account's limit for a bucket", slog.Any("error", err))
	}
	return max(0, capacity)
}

func (d *Driver) newBucket(o drivers.BucketOptions) *bucket {
	name := bucketPrefix + strings.ReplaceAll(o.Name, ".", "DOT")
	return &bucket{d: d, o: o, stream: "KV_" + name, prefix: "$KV." + name + ".",
		quota: newQuota(o), log: d.log.With(slog.String("bucket", name))}
}

// bucket implements drivers.Bucket on a stream with one message for each key. setup writes the atomic fields; all
// methods read them.
type bucket struct {
	d      *Driver
	o      drivers.BucketOptions
	stream string
	prefix string // begins the subject of each key
	quota  *quota
	keeper roomKeeper
	skew   skew
	log    *slog.Logger
	// own is true if guesthand created the stream. Only then does the driver enforce the quota.
	own atomic.Bool
	// rollup is true if the stream lets a new value remove the earlier value of its key.
	rollup atomic.Bool
	// direct is true if reads use the stream's direct get, which is faster than the API. It is false on a cluster,
	// where a follower without the latest value could answer.
	direct atomic.Bool
	// replicated is true on a cluster, where a write takes effect some time after the leader has checked its condition.
	replicated atomic.Bool
	// ttl is true if the server removes expired values by itself.
	ttl atomic.Bool
	// swept is when a sweep last reached the end of the stream, Unix ns. sweepAfter is the sequence at which it goes on.
	swept      atomic.Int64
	sweepAfter atomic.Uint64
}

func (b *bucket) streamConfig() jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: b.stream, Subjects: []string{b.prefix + ">"},
		Description: "values that the guesthand handler " + b.o.Name + " keeps",
		Storage:     jetstream.FileStorage, Discard: jetstream.DiscardNew,
		MaxMsgsPerSubject: keyHistory, MaxMsgs: -1, MaxBytes: cmp.Or(b.d.o.StoreSize, -1),
		AllowRollup: true, AllowDirect: true,
		AllowMsgTTL: connect.AtLeast(b.d.nc.ConnectedServerVersion(), ttlServer),
		Metadata:    ourMetadata(),
	}
}

// setup finds or creates the bucket's stream. It updates the settings of a stream that an older version of guesthand
// created.
func (b *bucket) setup(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	want := b.streamConfig()
	sent := time.Now()
	s, err := b.d.stream(ctx, b.stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		if b.o.Existing {
			return drivers.ErrNotFound
		}
		s, err = b.d.createStream(ctx, want)
		if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			// Another host has just created the stream with other settings.
			s, err = b.d.stream(ctx, b.stream)
		}
	}
	if err != nil {
		return fmt.Errorf("stream %s: %w", b.stream, err)
	}
	have := s.CachedInfo().Config
	if !coveredBy(have.Subjects, b.prefix+">") {
		return fmt.Errorf("stream %s does not take the subjects %s> of a key-value bucket: remove or rename it",
			b.stream, b.prefix)
	}
	if err := checkStore(have); err != nil {
		return err
	}
	if ours(have.Metadata) && (have.MaxMsgsPerSubject != keyHistory || want.AllowMsgTTL && !have.AllowMsgTTL) {
		if have.MaxMsgsPerSubject != keyHistory { // an older version enforced its quota through these limits
			have.MaxMsgsPerSubject = keyHistory
			have.MaxMsgs = -1
			have.MaxBytes = -1
		}
		have.AllowMsgTTL = have.AllowMsgTTL || want.AllowMsgTTL
		if s, err = b.d.updateStream(ctx, have); err != nil {
			return fmt.Errorf("update stream %s: %w", b.stream, err)
		}
		have = s.CachedInfo().Config
	}
	b.skew.note(s.CachedInfo(), sent, time.Now())
	b.own.Store(ours(have.Metadata))
	b.rollup.Store(have.AllowRollup)
	b.direct.Store(have.AllowDirect && !clustered(s.CachedInfo()))
	b.replicated.Store(clustered(s.CachedInfo()))
	b.ttl.Store(have.AllowMsgTTL)
	return nil
}

// contractError turns an error into what drivers.Bucket promises: after the driver was closed, every error is
// drivers.ErrClosed.
func (b *bucket) contractError(err error) error {
	if err != nil && b.d.queues.Closed() {
		return drivers.ErrClosed
	}
	if brokerFull(err) {
		return fmt.Errorf("%w: %w", drivers.ErrFull, err)
	}
	return b.d.withDenial(err)
}

// do runs one operation on a key.
func (b *bucket) do(ctx context.Context, what string, key []byte, op func(subject string) error) error {
	if err := drivers.CheckKey(key); err != nil {
		return err
	}
	return b.doOn(ctx, what, b.prefix+escapeKey(key), op)
}

// doOn runs one operation on a subject. If the stream was deleted, doOn creates it again and repeats the operation. On a
// cluster it goes on trying for a while: a stream that is new, or has just lost its leader, does not listen on every node yet.
func (b *bucket) doOn(ctx context.Context, what, subject string, op func(subject string) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	b.d.awaitConnection(ctx, requestTimeout)
	b.measureSkew(ctx)
	err := op(subject)
	for try, began := 0, time.Now(); streamGone(err); try++ {
		if try > 0 && (!b.d.cluster || time.Since(began) > requestTimeout || writeBackoff(ctx, try) != nil) {
			break
		}
		if err = b.setup(ctx); err == nil {
			err = op(subject)
		}
	}
	if err == nil || errors.Is(err, drivers.ErrNotFound) || errors.Is(err, drivers.ErrExists) {
		return err
	}
	return fmt.Errorf("%s %s: %w", what, b.o.Name, b.contractError(err))
}

// stored is a value with its place in the stream.
type stored struct {
	value   []byte
	seq     uint64
	expires int64 // Unix ms by this host's clock; 0: never
	deleted bool  // the message is a deletion marker, not a value
}

func (s *stored) expired() bool { return s.expires != 0 && time.Now().UnixMilli() >= s.expires }

// live reports whether there is a value that readers see. s may be nil.
func (s *stored) live() bool { return s != nil && !s.deleted && !s.expired() }

// find returns the value of a subject, even an expired one, or nil.
func (b *bucket) find(ctx context.Context, subject string) (*stored, error) {
	s, err := b.last(ctx, subject)
	if s == nil || s.deleted {
		return nil, err
	}
	return s, nil
}

// last returns the last message of a subject, or nil.
func (b *bucket) last(ctx context.Context, subject string) (*stored, error) {
	if b.direct.Load() {
		return b.lastDirect(ctx, subject)
	}
	m, err := b.d.rawMessage(ctx, b.stream, lastOf(subject))
	if isAPIError(err, codeNoMessage) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return &stored{value: m.Data, seq: m.Seq, expires: b.skew.own(expiry(m.Header)), deleted: isDeletion(m.Header)}, nil
}

// lastDirect returns the last message of a subject, or nil. It uses the stream's direct get in place of the API.
func (b *bucket) lastDirect(ctx context.Context, subject string) (*stored, error) {
	m, err := b.d.request(ctx, b.d.apiSubject("DIRECT.GET."+b.stream+"."+subject), nil)
	if err != nil {
		return nil, err
	}
	status := m.Header.Get("Status")
	switch status {
	case "":
	case "404":
		return nil, nil
	default:
		return nil, fmt.Errorf("the server answered: %s %s", status, m.Header.Get("Description"))
	}
	seq, err := parseNumber(m.Header.Get(jetstream.SequenceHeader))
	if err != nil {
		return nil, fmt.Errorf("the server's answer cannot be read: %w", err)
	}
	return &stored{value: m.Data, seq: seq, expires: b.skew.own(expiry(m.Header)), deleted: isDeletion(m.Header)}, nil
}

// isDeletion reports whether a message is a deletion marker, which NATS' own tools store when they delete a key.
func isDeletion(h nats.Header) bool { return h.Get(headerOperation) != "" }

func expiry(h nats.Header) int64 {
	ms, err := strconv.ParseInt(h.Get(headerExpires), 10, 64)
	if err != nil {
		return 0
	}
	return ms
}

// get returns the value of a key, or drivers.ErrNotFound.
func (b *bucket) get(ctx context.Context, key []byte) (s *stored, err error) {
	err = b.do(ctx, "get from", key, func(subject string) (err error) {
		s, err = b.find(ctx, subject)
		return err
	})
	if err != nil {
		return nil, err
	}
	if s == nil || s.expired() {
		return nil, drivers.ErrNotFound
	}
	return s, nil
}

// Get implements drivers.Bucket.
func (b *bucket) Get(ctx context.Context, key []byte) ([]byte, error) {
	s, err := b.get(ctx, key)
	if err != nil {
		return nil, err
	}
	return s.value, nil
}

// TimeLeft implements drivers.Expirer.
func (b *bucket) TimeLeft(ctx context.Context, key []byte) (time.Duration, error) {
	s, err := b.get(ctx, key)
	if err != nil || s.expires == 0 {
		return 0, err
	}
	return max(time.Millisecond, time.Until(time.UnixMilli(s.expires))), nil
}

// Put implements drivers.Bucket.
func (b *bucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.do(ctx, "put into", key, func(subject string) error {
		return b.write(ctx, subject, value, ttl, "")
	})
}

// write stores a value. If revision is not empty, the server accepts the value only if the key still has that revision.
func (b *bucket) write(ctx context.Context, subject string, value []byte, ttl time.Duration, revision string) error {
	err := b.writeOnce(ctx, subject, value, ttl, revision)
	if errors.Is(err, drivers.ErrQuota) && !b.ttl.Load() && b.sweep(ctx) {
		return b.writeOnce(ctx, subject, value, ttl, revision)
	}
	return err
}

func (b *bucket) writeOnce(ctx context.Context, subject string, value []byte, ttl time.Duration,
	revision string) error {
	m := &nats.Msg{Subject: subject, Header: nats.Header{headerExpectStream: {b.stream}}, Data: slices.Clone(value)}
	if revision != "" {
		m.Header[headerExpectSubjectSeq] = []string{revision}
	}
	if revision != "0" && b.rollup.Load() {
		m.Header[headerRollup] = rollupSubject
	}
	if ttl > 0 && ttl < longestTTL {
		m.Header[headerExpires] = []string{strconv.FormatInt(time.Now().Add(ttl+time.Millisecond-1).UnixMilli()+b.skew.ahead.Load(), 10)}
		if b.ttl.Load() {
			m.Header[headerTTL] = []string{strconv.FormatInt(int64((ttl+time.Second-1)/time.Second), 10) + "s"}
		}
	}
	size := msgSize(m)
	if size > int(b.d.nc.MaxPayload()) {
		return fmt.Errorf("value of %d bytes, the server takes %d: %w",
			len(value), payloadRoom(int(b.d.nc.MaxPayload())), drivers.ErrTooLarge)
	}
	return b.publish(ctx, m)
}

var _ drivers.Clearer = (*bucket)(nil)

// Clear implements drivers.Clearer. It also deletes a stream that guesthand created, because an account may have only so many.
// The next call that needs the stream creates it again.
func (b *bucket) Clear(ctx context.Context) error {
	err := b.doOn(ctx, "clear", b.prefix+">", func(all string) error {
		request := map[string]string{} // without a filter, the server drops whole files and reads no message
		if !b.own.Load() {             // the stream may have other subjects too
			request["filter"] = all
		}
		return b.d.deleteSynced(ctx, Deletion{Stream: b.stream}, func() error { return b.d.api(ctx, "STREAM.PURGE."+b.stream, request, nil) })
	})
	if err != nil || !b.own.Load() {
		return err
	}
	ctx, done := b.d.boundRequest(ctx)
	if err := done(b.d.deleteStream(ctx, b.stream)); err != nil && !streamGone(err) {
		b.log.Warn("the values are deleted, but their empty stream stays", slog.Any("error", b.d.withDenial(err)))
	}
	return nil
}

// Error codes for a full stream, and for a message over a stream's own size limit.
const (
	codeStoreFailed = 10077
	codeTooLarge    = 10054
)

// quotaError returns drivers.ErrQuota or ErrTooLarge if the server refused a value for its limits. The server uses
// one code for all failures of the store, so the text has to decide.
func quotaError(err error) error {
	var e *apiError
	if !errors.As(err, &e) {
		return err
	}
	switch {
	case e.ErrCode == codeStoreFailed && (e.Description == "maximum messages exceeded" ||
		e.Description == "maximum bytes exceeded"):
		return fmt.Errorf("%w: %s", drivers.ErrQuota, e.Description)
	case e.ErrCode == codeTooLarge:
		return fmt.Errorf("%w: %s", drivers.ErrTooLarge, e.Description)
	}
	return err
}

const (
	// sweepEvery is the least time between two passes through a full bucket.
	sweepEvery = 10 * time.Second
	// sweepStep is how many values one refused write reads, so that its cost does not grow with the bucket.
	sweepStep = 32
)

// sweep removes expired values on servers that are too old to remove them. It reports whether it removed any value.
func (b *bucket) sweep(ctx context.Context) (removed bool) {
	if time.Since(time.Unix(0, b.swept.Load())) < sweepEvery {
		return false
	}
	for range sweepStep {
		m, err := b.d.rawMessage(ctx, b.stream, getRequest{Seq: b.sweepAfter.Load() + 1, NextFor: b.prefix + ">"})
		if err != nil {
			if !isAPIError(err, codeNoMessage) {
				b.log.Warn("could not remove expired values from a full bucket", slog.Any("error", err))
			}
			b.swept.Store(time.Now().UnixNano())
			b.sweepAfter.Store(0)
			break
		}
		b.sweepAfter.Store(m.Seq)
		if s := (&stored{expires: b.skew.own(expiry(m.Header))}); s.expired() {
			purged, err := b.d.purge(ctx, b.stream, m.Subject, m.Seq)
			removed = removed || (purged && err == nil)
		}
	}
	return removed
}

// escapeKey encodes a key as one token of a subject that NATS' own tools accept. Bytes other than letters, digits,
// - and _ become = and two hex digits.
func escapeKey(key []byte) string {
	const hex = "0123456789ABCDEF"
	var out strings.Builder
	out.Grow(len(key) + 16)
	for _, c := range key {
		switch {
		case c >= '0' && c <= '9', c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c == '_', c == '-':
			out.WriteByte(c)
		default:
			out.WriteByte('=')
			out.WriteByte(hex[c>>4])
			out.WriteByte(hex[c&15])
		}
	}
	return out.String()
}
