package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// Metadata of streams and consumers that guesthand made. Only those are changed when the configuration changes. The
// value is the version of what a stream holds: messages, dead letters, values or birth marks.
const (
	metaOwner    = "guesthand"
	metaOurs     = "1"
	streamFormat = 1 // metaOurs as a number
)

func ours(metadata map[string]string) bool { return metadata[metaOwner] == metaOurs }

func ourMetadata() map[string]string { return map[string]string{metaOwner: metaOurs} }

// checkFormat refuses a stream that a newer guesthand has made or changed.
func checkFormat(c jetstream.StreamConfig) error {
	if n, err := strconv.Atoi(c.Metadata[metaOwner]); err == nil && n > streamFormat {
		return fmt.Errorf("it has format %d, made by a newer guesthand; this one reads up to %d: use a newer guesthand",
			n, streamFormat)
	}
	return nil
}

// setup finds or creates everything a queue needs.
func (q *queue) setup(ctx context.Context) error {
	stream, err := q.setupStream(ctx)
	if err != nil {
		return err
	}
	if err := q.setupDead(ctx); err != nil {
		return err
	}
	q.streamLimits(stream)
	q.config = stream.Config
	q.info.Caps.Priorities = q.mayHaveLevels() && ours(q.config.Metadata) && (q.o.Create || hasLevels(q.config, q.n.subject))
	// The first version had no subqueues. On the user's own subjects, other programs would get the probes.
	if stream.Config.Metadata[metaKeys] != "" || q.n.subqueues() || !strings.HasPrefix(q.n.subject, subjectRoot) {
		q.former.forget()
	}
	q.checkAnchor(ctx, stream)
	if q.o.SendOnly {
		q.inc.Store(&incarnation{stream: stream.Created.UnixNano()})
		return nil
	}
	if err := q.setupTally(ctx); err != nil {
		return err
	}
	if err := q.setupConsumer(ctx, true); err != nil {
		return err
	}
	q.accountFindings(ctx)
	if q.o.KeepSettings { // a host finds out by receiving
		q.permissionFindings(ctx)
	}
	q.fillReserve(ctx)
	return nil
}

func (q *queue) setupStream(ctx context.Context) (*jetstream.StreamInfo, error) {
	if main := q.levels.main; main != nil {
		return main.setupLevels(ctx)
	}
	s, err := q.d.stream(ctx, q.n.stream)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound) && !q.o.Create:
		return nil, fmt.Errorf("stream %s does not exist: create it with subjects %s, or set create = true",
			q.n.stream, q.wanted())
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return q.createStream(ctx)
	case err != nil:
		return nil, fmt.Errorf("stream %s: %w", q.n.stream, err)
	}
	return s.CachedInfo(), q.findSubject(s.CachedInfo().Config)
}

func (q *queue) wanted() string {
	if q.n.subject == "" {
		return "of your choice"
	}
	return q.n.subject
}

func (q *queue) createStream(ctx context.Context) (*jetstream.StreamInfo, error) {
	if q.n.subject == "" {
		q.n.subject = subjectRoot + q.n.queue + ".>"
	}
	want := jetstream.StreamConfig{
		Name: q.n.stream, Subjects: []string{q.n.subject},
		Description: "work of the guesthand queue " + q.n.queue,
		Retention:   jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage,
		Metadata: ourMetadata(),
	}
	if q.d.o.QueueSize > 0 {
		want.MaxBytes, want.Discard = q.d.o.QueueSize, jetstream.DiscardNew
	}
	if q.n.subqueues() {
		want.Retention = jetstream.LimitsPolicy
	} else {
		want.Metadata[metaKeys] = "job"
	}
	s, err := q.d.createStream(ctx, want)
	if err != nil {
		return nil, fmt.Errorf("create stream %s with subject %s: %w", q.n.stream, q.n.subject, err)
	}
	info := s.CachedInfo()
	if info.Config.Retention != want.Retention || !ours(info.Config.Metadata) {
		return nil, fmt.Errorf("the server made stream %s with other settings than asked for: "+
			"is a server of the cluster older than %s?", q.n.stream, minimumServer)
	}
	q.logRecreated(q.n.stream)
	return info, nil
}

// logRecreated warns about a stream that was deleted while the queue was open.
func (q *queue) logRecreated(stream string) {
	if q.inc.Load() != nil {
		q.log.Warn("a stream of this queue was deleted, it was created again", slog.String("stream", stream))
	}
}

func (q *queue) addFinding(warning bool, format string, args ...any) {
	q.info.Findings = append(q.info.Findings, drivers.Finding{Warning: warning, Text: fmt.Sprintf(format, args...)})
}

func (q *queue) setupTally(ctx context.Context) error {
	name := q.tallies().stream
	s, err := q.d.stream(ctx, name)
	if err == nil {
		return q.adjustTally(ctx, s.CachedInfo().Config)
	}
	if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("stream %s: %w", name, err)
	}
	if !q.o.Create {
		return fmt.Errorf("key-value bucket %s does not exist: create it (nats kv add %s --history 2), "+
			"or set create = true", q.n.bucket, q.n.bucket)
	}
	// Other than a bucket made by NATS' own tools, this one allows single keys to be deleted without a trace, and
	// only its leader answers reads: a follower may not have the latest tally yet.
	_, err = q.d.createStream(ctx, jetstream.StreamConfig{
		Name: name, Subjects: []string{"$KV." + q.n.bucket + ".>"},
		Description: "tallies of the guesthand queue " + q.n.queue,
		Storage:     jetstream.FileStorage, Discard: jetstream.DiscardNew,
		MaxBytes: q.d.o.StoreSize, MaxMsgsPerSubject: keyHistory, MaxAge: tallyKeep, AllowRollup: true,
		Metadata: ourMetadata(),
	})
	if err == nil {
		q.logRecreated(name)
	}
	return wrap(err, "create stream "+name)
}

// adjustTally checks the stream of tallies, and updates one that an older version of guesthand made.
func (q *queue) adjustTally(ctx context.Context, c jetstream.StreamConfig) error {
	if err := checkStore(c); err != nil {
		return err
	}
	q.storeFindings(c, "counts")
	if !c.AllowRollup {
		return fmt.Errorf("stream %s does not allow rollups, which replace old tallies: "+
			"set allow_rollup_hdrs", c.Name)
	}
	if !ours(c.Metadata) || c.MaxMsgsPerSubject == keyHistory || !q.mayConfigure() {
		return nil
	}
	c.MaxMsgsPerSubject = keyHistory
	_, err := q.d.js.UpdateStream(ctx, c)
	return wrap(err, "stream "+c.Name)
}

func (q *queue) setupDead(ctx context.Context) error {
	want := jetstream.StreamConfig{
		Name: q.n.deadStream, Subjects: []string{q.n.deadPrefix + ">"},
		Description: "dead letters of the guesthand queue " + q.n.queue,
		Storage:     jetstream.FileStorage, Retention: jetstream.LimitsPolicy, Discard: jetstream.DiscardOld,
		MaxAge: q.o.DeadKeep, MaxMsgs: -1, MaxBytes: q.d.o.StoreSize, Metadata: ourMetadata(),
	}
	if q.o.DeadMax > 0 {
		want.MaxMsgs = int64(q.o.DeadMax)
	}
	s, err := q.d.stream(ctx, q.n.deadStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		if !q.o.Create {
			return fmt.Errorf("stream %s for dead letters does not exist: create it with subject %s, "+
				"or set create = true", q.n.deadStream, q.n.deadPrefix+">")
		}
		if _, err = q.d.createStream(ctx, want); err == nil {
			q.logRecreated(q.n.deadStream)
		}
		return wrap(err, "create stream "+q.n.deadStream)
	}
	if err != nil {
		return fmt.Errorf("stream %s: %w", q.n.deadStream, err)
	}
	have := s.CachedInfo().Config
	q.wasFair.Store(have.Metadata[metaFair] != "")
	if !coveredBy(have.Subjects, q.n.deadPrefix+">") {
		return fmt.Errorf("stream %s has the subjects %q and does not take %s: add that subject",
			q.n.deadStream, have.Subjects, q.n.deadPrefix+">")
	}
	if err := q.checkDeadStore(s.CachedInfo()); err != nil {
		return err
	}
	if !ours(have.Metadata) || !q.mayConfigure() || have.MaxAge == want.MaxAge && have.MaxMsgs == want.MaxMsgs {
		return nil
	}
	q.log.Info("changing the limits of the dead letters", slog.String("stream", q.n.deadStream),
		slog.Duration("keep", want.MaxAge), slog.Int64("max", want.MaxMsgs))
	have.MaxAge, have.MaxMsgs = want.MaxAge, want.MaxMsgs
	if have.Duplicates > have.MaxAge && have.MaxAge > 0 {
		have.Duplicates = have.MaxAge
	}
	_, err = q.d.js.UpdateStream(ctx, have)
	return wrap(err, "stream "+q.n.deadStream)
}

var errAway = errors.New("no connection to the server")

// wrap adds to an error what was being done; nil stays nil.
func wrap(err error, what string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrReconnectBufExceeded): // nats.go's error for a connection that is down
		err = errAway
	}
	return fmt.Errorf("%s: %w", what, err)
}

// incarnation identifies a stream and its consumer. Both may be deleted and made again under the same names.
type incarnation struct {
	stream, consumer int64 // when they were created, Unix ns
	// birth is the birth mark: first deliveries up to this sequence may have a tally.
	birth  uint64
	server string // the id of the server process
}

// setupConsumer finds or creates the consumer and sets the birth mark. opening is false when an open queue has to
// find its consumer again.
func (q *queue) setupConsumer(ctx context.Context, opening bool) error {
	stream, err := q.d.stream(ctx, q.n.stream)
	if err != nil {
		return fmt.Errorf("stream %s: %w", q.n.stream, err)
	}
	cons, err := q.d.consumer(ctx, q.n.stream, q.n.consumer)
	created := false
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		created = true
		cons, err = q.createConsumer(ctx, stream, opening)
	}
	if errors.Is(err, jetstream.ErrConsumerExists) { // a host with other settings was faster
		cons, err = q.d.consumer(ctx, q.n.stream, q.n.consumer)
	}
	if err != nil {
		return fmt.Errorf("consumer %s of stream %s: %w", q.n.consumer, q.n.stream, err)
	}
	info := cons.CachedInfo()
	if info, err = q.adjustConsumer(ctx, info, opening); err != nil {
		return err
	}
	if opening {
		if err := q.adjustFilter(ctx, info.Config, stream.CachedInfo().Config); err != nil {
			return err
		}
		q.filterFindings(info.Config, stream.CachedInfo().Config)
	}
	// Read the stream after the consumer: messages stored later can only have been handed out by this consumer.
	sinfo, err := stream.Info(ctx)
	if err != nil {
		return fmt.Errorf("stream %s: %w", q.n.stream, err)
	}
	if !created && opening && q.ahead(info, sinfo) {
		return q.replaceStuckConsumer(ctx, stream)
	}
	if err := q.setAnchor(ctx, sinfo); err != nil {
		q.log.Warn("delayed messages may be lost if nodes of the cluster are killed", slog.Any("error", err))
	}
	return q.markBirth(ctx, info, sinfo)
}

func (q *queue) createConsumer(ctx context.Context, stream jetstream.Stream, opening bool) (jetstream.Consumer, error) {
	known, _, err := q.tally.readBirth(ctx)
	if err != nil {
		return nil, err
	}
	again := !opening || known != nil && known.Consumer != 0 && known.Stream == stream.CachedInfo().Created.UnixNano()
	if again && stream.CachedInfo().Config.Retention == jetstream.LimitsPolicy && !q.n.subqueues() {
		return nil, fmt.Errorf("%w: it was deleted, and on a stream that keeps finished messages a new one would run "+
			"all of them again; "+
			"create it yourself with the start sequence you want", errGone)
	}
	if !q.o.Create {
		return nil, fmt.Errorf("%w: create it as a durable pull consumer with explicit acknowledgement and unlimited "+
			"deliveries, or set create = true", errGone)
	}
	if again {
		q.log.Warn("the consumer was deleted, creating it again", slog.String("consumer", q.n.consumer))
	}
	return q.newConsumer(ctx, stream)
}

func (q *queue) newConsumer(ctx context.Context, stream jetstream.Stream) (jetstream.Consumer, error) {
	c := stream.CachedInfo().Config
	if stored := storedAs(c, q.n.subject); len(c.Sources) == 0 && !overlap(stored, q.n.subject) {
		return nil, fmt.Errorf("it would get nothing, because the stream's subject transform turns %s into %s: "+
			"create it yourself with the filter %[2]s", q.n.subject, stored)
	}
	return stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: q.n.consumer, FilterSubject: q.filter(c),
		Description: "workers of the guesthand queue " + q.n.queue,
		AckPolicy:   jetstream.AckExplicitPolicy, AckWait: q.o.Lease,
		DeliverPolicy: jetstream.DeliverAllPolicy,
		// The host decides when to give up on a message, so the server must not. A back-off at the server would
		// change every delay.
		MaxDeliver: -1, MaxAckPending: maxAckPending,
		Metadata: ourMetadata(),
	})
}

// filter returns the subject that a new consumer reads, or "" if the whole stream belongs to this queue. The server
// matches a filter at each delivery and each acknowledgement. Clusters keep it, because the failover soaks ran with it.
func (q *queue) filter(c jetstream.StreamConfig) string {
	own := ours(c.Metadata) && c.Name == streamPrefix+q.n.queue && slices.Equal(c.Subjects, []string{q.n.subject})
	if own && !q.d.cluster {
		return ""
	}
	return q.n.subject
}

// adjustFilter gives a consumer of ours a filter if it has none, and the stream no longer belongs to this queue alone.
// Otherwise the queue would take the messages of other readers.
func (q *queue) adjustFilter(ctx context.Context, c jetstream.ConsumerConfig, s jetstream.StreamConfig) error {
	filtered := c.FilterSubject != "" || len(c.FilterSubjects) > 0
	if !ours(c.Metadata) || filtered || slices.Equal(s.Subjects, []string{q.n.subject}) {
		return nil
	}
	if !q.mayConfigure() {
		q.addFinding(true, "consumer %s has no filter, so it reads all subjects %q of stream %s: "+
			"set its filter to %s, or start a host with create = true", q.n.consumer, s.Subjects, q.n.stream, q.n.subject)
		return nil
	}
	q.log.Info("the stream has other subjects too, setting the consumer's filter",
		slog.String("stream", q.n.stream), slog.String("filter", q.n.subject))
	c.FilterSubject = q.n.subject
	_, err := q.d.js.UpdateConsumer(ctx, q.n.stream, c)
	return wrap(err, fmt.Sprintf("stream %s has the subjects %q: set the filter of consumer %s to %s",
		q.n.stream, s.Subjects, q.n.consumer, q.n.subject))
}

// errGone: the consumer is missing, and the driver must not create it.
var errGone = errors.New("it does not exist")

// adjustConsumer checks a consumer. When the queue is opened it also applies a changed lease to a consumer of ours,
// and reports settings that interfere with a policy.
func (q *queue) adjustConsumer(ctx context.Context, info *jetstream.ConsumerInfo,
	opening bool) (*jetstream.ConsumerInfo, error) {
	c := info.Config
	if err := checkConsumer(c); err != nil {
		return nil, fmt.Errorf("consumer %s %w", q.n.consumer, err)
	}
	if !opening {
		return info, nil
	}
	if q.mayConfigure() && q.wantsOther(c) {
		var err error
		if info, err = q.setLease(ctx, c, !q.onlyReader()); err != nil {
			return nil, err
		}
	}
	q.consumerFindings(info)
	return info, nil
}

// ahead reports whether the consumer's position is beyond the end of its stream. A power cut can leave it so. The
// consumer would not see new messages until the stream has caught up.
func (q *queue) ahead(c *jetstream.ConsumerInfo, s *jetstream.StreamInfo) bool {
	return c.AckFloor.Stream > s.State.LastSeq || c.Delivered.Stream > s.State.LastSeq
}

func (q *queue) replaceStuckConsumer(ctx context.Context, stream jetstream.Stream) error {
	if q.limits || !q.o.Create {
		return fmt.Errorf("consumer %s is ahead of its stream %s, as after a power cut, "+
			"and would not see new messages: "+
			"delete and create it with the start sequence you want", q.n.consumer, q.n.stream)
	}
	q.log.Warn("the consumer is ahead of its stream, as after a power cut, creating it again",
		slog.String("consumer", q.n.consumer))
	if err := stream.DeleteConsumer(ctx, q.n.consumer); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return fmt.Errorf("consumer %s: %w", q.n.consumer, err)
	}
	return q.setupConsumer(ctx, false)
}

// markBirth reads the birth mark, and raises it if the server's delivery counts may have gone back: the consumer is
// new, or the server process is one that was not seen before. On a cluster or in another domain, the counts are at
// another server than the connection, so the mark is always raised.
func (q *queue) markBirth(ctx context.Context, c *jetstream.ConsumerInfo, s *jetstream.StreamInfo) error {
	raise, counted := uint64(0), true
	if q.session != nil {
		err := q.recover(ctx, s.State.LastSeq)
		if err != nil && !noRoom(err) {
			return fmt.Errorf("count stalls of the last process: %w", err)
		}
		counted = err == nil
		raise = q.session.raise
	}
	server := q.d.nc.ConnectedServerId()
	// A journal tells about the servers of earlier processes, but not about one that was restarted in this one.
	last := q.inc.Load()
	restarted := last != nil && last.server != server
	b, err := q.tally.updateBirth(ctx, func(b *birth) bool {
		old := *b
		if b.Consumer != c.Created.UnixNano() || b.Stream != s.Created.UnixNano() {
			*b = birth{Seq: s.State.LastSeq, Consumer: c.Created.UnixNano(), Stream: s.Created.UnixNano(),
				Server: server}
		}
		if (b.Server != server || clustered(s) || q.d.o.Domain != "") && q.session == nil || restarted {
			b.Seq = max(b.Seq, s.State.LastSeq)
		}
		b.Seq = max(b.Seq, raise)
		b.Server = server
		return *b != old
	})
	if err != nil && !noRoom(err) {
		return err
	}
	// Only a host can empty a full server, so the queue goes on with the mark in memory. The next host finds the same
	// reason to raise it.
	if err != nil && q.inc.Load() == nil {
		q.addFinding(true, "the server has no room left (%v): messages that succeed make room; "+
			"until then nothing can be sent, retried or stored", err)
	}
	if raise > 0 && counted && err == nil {
		if err := q.session.journal.Recovered(); err != nil {
			return fmt.Errorf("journal of started messages: %w", err)
		}
	}
	if old := q.inc.Load(); old == nil || old.stream != b.Stream {
		q.acked.reset(b.Stream)
	}
	q.inc.Store(&incarnation{stream: b.Stream, consumer: b.Consumer, birth: b.Seq, server: server})
	q.takeLease(c.Config)
	q.pump.limitTo(c.Config)
	return nil
}
