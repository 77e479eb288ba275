package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// streamSetup finds or creates the queue's three streams: for messages, for tallies and for dead letters. It creates
// them again if they are deleted, and tells the other parts what the stream of messages allows.
type streamSetup struct {
	*scope
	auditor *auditor
	tally   *tally
	main    *streamSetup // for the priority high or low, the setup of the main queue; otherwise nil

	// These fields describe the stream of messages when the queue was opened. They do not change afterwards.
	config        jetstream.StreamConfig
	keepsFinished bool          // the stream keeps messages after their acknowledgement
	window        time.Duration // how long the stream recognizes duplicates; 0 if unknown
	maxPayload    int
	opened        time.Time
	lastAtOpen    uint64 // its last sequence
	hasPriorities bool   // messages can be sent with the priority high or low
	intake        intake

	wasFair     atomic.Bool // some host has opened the queue with subqueues; written by setupDead
	foreignDead atomic.Bool // the user has created the stream of dead letters; written by setupDead
	restoring   sync.Mutex  // locked while deleted streams are created again
}

// This metadata marks the streams and consumers that guesthand created. The driver changes only marked streams and
// consumers when the configuration changes. The value is the version of the format in which a stream holds its
// messages, dead letters, values or birth marks.
const (
	metaOwner    = "guesthand"
	metaFormat   = "1"
	streamFormat = 1 // metaFormat as a number
)

func ours(metadata map[string]string) bool { return metadata[metaOwner] == metaFormat }

func ourMetadata() map[string]string { return map[string]string{metaOwner: metaFormat} }

// checkFormat refuses a stream that a newer guesthand has made or changed.
func checkFormat(c jetstream.StreamConfig) error {
	if n, err := strconv.Atoi(c.Metadata[metaOwner]); err == nil && n > streamFormat {
		return fmt.Errorf("it has format %d, made by a newer guesthand; this one reads up to %d: use a newer guesthand",
			n, streamFormat)
	}
	return nil
}

func (st *streamSetup) setupStream(ctx context.Context) (*jetstream.StreamInfo, error) {
	if st.main != nil {
		return st.main.setupLevels(ctx)
	}
	st.noteEarlierUse(ctx)
	s, err := st.d.stream(ctx, st.n.stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		if err := st.awaitOwner(); err != nil {
			return nil, err
		}
	}
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound) && !st.o.Create:
		return nil, fmt.Errorf("stream %s does not exist: create it with subjects %s, or set create = true",
			st.n.stream, st.subjectText())
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return st.createStream(ctx)
	case err != nil:
		return nil, fmt.Errorf("stream %s: %w", st.n.stream, err)
	}
	st.named.stream.found(s.CachedInfo().Config.Metadata)
	return s.CachedInfo(), st.findSubject(s.CachedInfo().Config)
}

// awaitOwner notes that the stream is missing, and returns an error if it must not be created yet.
func (st *streamSetup) awaitOwner() error {
	err := st.named.stream.missing()
	if err == nil || st.o.SendOnly {
		return err
	}
	// The consumer has gone with its stream, so the wait for both begins now.
	return errors.Join(err, st.named.consumer.missing())
}

func (st *streamSetup) subjectText() string {
	if st.n.subject == "" {
		return "of your choice"
	}
	return st.n.subject
}

func (st *streamSetup) createStream(ctx context.Context) (*jetstream.StreamInfo, error) {
	if st.n.subject == "" {
		st.n.subject = subjectRoot + st.n.queue + ".>"
	}
	want := jetstream.StreamConfig{
		Name: st.n.stream, Subjects: []string{st.n.subject},
		Description: "work of the guesthand queue " + st.n.queue,
		Retention:   jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage,
		Metadata: ourMetadata(),
	}
	if st.d.o.QueueSize > 0 {
		want.MaxBytes = st.d.o.QueueSize
		want.Discard = jetstream.DiscardNew
	}
	if st.n.subqueues() {
		want.Retention = jetstream.LimitsPolicy
	} else {
		want.Metadata[metaKeys] = "job"
	}
	s, err := st.d.createStream(ctx, want)
	if err != nil {
		return nil, fmt.Errorf("create stream %s with subject %s: %w", st.n.stream, st.n.subject, err)
	}
	info := s.CachedInfo()
	if info.Config.Retention != want.Retention || !ours(info.Config.Metadata) {
		return nil, fmt.Errorf("the server made stream %s with other settings than asked for: "+
			"is a server of the cluster older than %s?", st.n.stream, minimumServer)
	}
	st.logRecreated(st.n.stream)
	st.named.stream.made()
	return info, nil
}

// logRecreated warns about a stream that was deleted while the queue was open.
func (st *streamSetup) logRecreated(stream string) {
	if st.inc.Load() != nil {
		st.log.Warn("a stream of this queue was deleted, it was created again", slog.String("stream", stream))
	}
}

func (st *streamSetup) setupTally(ctx context.Context) error {
	name := st.tally.stream
	s, err := st.d.stream(ctx, name)
	if err == nil {
		return st.adjustTally(ctx, s.CachedInfo().Config)
	}
	if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("stream %s: %w", name, err)
	}
	if !st.o.Create {
		return fmt.Errorf("key-value bucket %s does not exist: create it (nats kv add %s --history 2), "+
			"or set create = true", st.n.bucket, st.n.bucket)
	}
	// This bucket differs in two ways from a bucket that NATS' own tools create. Single keys can be deleted without a
	// deletion marker. And only the leader answers reads, because a follower may not have the latest tally yet.
	_, err = st.d.createStream(ctx, jetstream.StreamConfig{
		Name: name, Subjects: []string{"$KV." + st.n.bucket + ".>"},
		Description: "tallies of the guesthand queue " + st.n.queue,
		Storage:     jetstream.FileStorage, Discard: jetstream.DiscardNew,
		MaxBytes: st.d.o.StoreSize, MaxMsgsPerSubject: keyHistory, MaxAge: tallyKeep, AllowRollup: true,
		Metadata: ourMetadata(),
	})
	if err == nil && !st.o.SendOnly { // a queue that only sends has not seen this stream before
		st.logRecreated(name)
	}
	return wrap(err, "create stream "+name)
}

// adjustTally checks the settings of the stream of tallies. It updates them if an older version of guesthand created
// the stream.
func (st *streamSetup) adjustTally(ctx context.Context, c jetstream.StreamConfig) error {
	if err := checkStore(c); err != nil {
		return err
	}
	st.auditor.storeFindings(c, "counts")
	if !c.AllowRollup {
		return fmt.Errorf("stream %s does not allow rollups, which replace old tallies: "+
			"set allow_rollup_hdrs", c.Name)
	}
	if !ours(c.Metadata) || c.MaxMsgsPerSubject == keyHistory || !st.mayConfigure() {
		return nil
	}
	c.MaxMsgsPerSubject = keyHistory
	_, err := st.d.updateStream(ctx, c)
	return wrap(err, "stream "+c.Name)
}

func (st *streamSetup) setupDead(ctx context.Context) error {
	want := jetstream.StreamConfig{
		Name: st.n.deadStream, Subjects: []string{st.n.deadPrefix + ">"},
		Description: "dead letters of the guesthand queue " + st.n.queue,
		Storage:     jetstream.FileStorage, Retention: jetstream.LimitsPolicy, Discard: jetstream.DiscardOld,
		MaxAge: st.o.DeadKeep, MaxMsgs: -1, MaxBytes: st.d.o.StoreSize, Metadata: ourMetadata(),
	}
	if st.o.DeadMax > 0 {
		want.MaxMsgs = int64(st.o.DeadMax)
	}
	s, err := st.d.stream(ctx, st.n.deadStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		if err := st.named.dead.missing(); err != nil {
			return err
		}
		if !st.o.Create {
			return fmt.Errorf("stream %s for dead letters does not exist: create it with subject %s, "+
				"or set create = true", st.n.deadStream, st.n.deadPrefix+">")
		}
		if _, err = st.d.createStream(ctx, want); err == nil {
			st.logRecreated(st.n.deadStream)
			st.named.dead.made()
		}
		return wrap(err, "create stream "+st.n.deadStream)
	}
	if err != nil {
		return fmt.Errorf("stream %s: %w", st.n.deadStream, err)
	}
	have := s.CachedInfo().Config
	st.wasFair.Store(have.Metadata[metaFair] != "")
	st.foreignDead.Store(!ours(have.Metadata))
	if !coveredBy(have.Subjects, st.n.deadPrefix+">") {
		return fmt.Errorf("stream %s has the subjects %q and does not take %s: add that subject",
			st.n.deadStream, have.Subjects, st.n.deadPrefix+">")
	}
	if err := st.auditor.checkDeadStore(s.CachedInfo()); err != nil {
		return err
	}
	if !ours(have.Metadata) || !st.mayConfigure() || have.MaxAge == want.MaxAge && have.MaxMsgs == want.MaxMsgs {
		return nil
	}
	st.log.Info("changing the limits of the dead letters", slog.String("stream", st.n.deadStream),
		slog.Duration("keep", want.MaxAge), slog.Int64("max", want.MaxMsgs))
	have.MaxAge = want.MaxAge
	have.MaxMsgs = want.MaxMsgs
	if have.Duplicates > have.MaxAge && have.MaxAge > 0 {
		have.Duplicates = have.MaxAge
	}
	_, err = st.d.updateStream(ctx, have)
	return wrap(err, "stream "+st.n.deadStream)
}

func (st *streamSetup) newConsumer(ctx context.Context, stream jetstream.Stream) (jetstream.Consumer, error) {
	c := stream.CachedInfo().Config
	stored := storedAs(c, st.n.subject)
	if len(c.Sources) == 0 && !overlap(stored, st.n.subject) {
		return nil, fmt.Errorf("it would get nothing, because the stream's subject transform turns %s into %s: "+
			"create it yourself with the filter %[2]s", st.n.subject, stored)
	}
	return stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: st.n.consumer, FilterSubject: st.filter(c),
		Description: "workers of the guesthand queue " + st.n.queue,
		AckPolicy:   jetstream.AckExplicitPolicy, AckWait: st.o.Lease,
		DeliverPolicy: jetstream.DeliverAllPolicy,
		// The host decides when to give up on a message, so the server must not. A back-off at the server would
		// change every delay.
		MaxDeliver: -1, MaxAckPending: maxAckPending,
		Metadata: ourMetadata(),
	})
}

// filter returns the subject filter for a new consumer, or "" if the whole stream belongs to this queue. Leaving the
// filter out saves time, because the server matches it at each delivery and each acknowledgement. On a cluster the
// consumer always has a filter, because failover was tested only with a filter.
func (st *streamSetup) filter(c jetstream.StreamConfig) string {
	own := ours(c.Metadata) && c.Name == streamPrefix+st.n.queue && slices.Equal(c.Subjects, []string{st.n.subject})
	if own && !st.d.cluster {
		return ""
	}
	return st.n.subject
}

// findSubject takes the queue's subject from the stream's configuration if the queue has no subject configured. It also
// checks that the stream can contain that subject.
func (st *streamSetup) findSubject(c jetstream.StreamConfig) error {
	if st.n.subject == "" {
		if len(c.Subjects) != 1 {
			return fmt.Errorf("stream %s has the subjects %q: set subject to the one that this queue reads",
				st.n.stream, c.Subjects)
		}
		st.n.subject = c.Subjects[0]
	}
	if !coveredBy(c.Subjects, st.n.subject) && c.Mirror == nil && len(c.Sources) == 0 {
		return fmt.Errorf("stream %s has the subjects %q, and none of them covers %s: "+
			"set subject to one of the stream's own", st.n.stream, c.Subjects, st.n.subject)
	}
	return nil
}

// adaptTo notes what the settings of the stream mean for the queue, and reports the settings that need attention.
func (st *streamSetup) adaptTo(info *jetstream.StreamInfo) {
	c := info.Config
	st.keepsFinished = c.Retention == jetstream.LimitsPolicy
	st.window = c.Duplicates
	st.config = c
	st.opened = time.Now()
	st.lastAtOpen = info.State.LastSeq
	st.hasPriorities = st.mayHaveLevels() && ours(c.Metadata) && (st.o.Create || hasLevels(c, st.n.subject))
	if c.MaxMsgSize > 0 {
		st.maxPayload = min(st.maxPayload, payloadRoom(int(c.MaxMsgSize)))
	}
	st.intake.interest = c.Retention == jetstream.InterestPolicy
	st.intake.never = nil
	why := unwritable(c)
	if why == "" && !coveredBy(c.Subjects, st.n.subject) {
		why = "gets the subject " + st.n.subject + " only from other streams"
	}
	st.intake.why = why
	if why != "" {
		st.intake.never = fmt.Errorf("stream %s %s: %w", c.Name, why, drivers.ErrUnsupported)
		st.auditor.addFinding(true, "stream %s %s, so guesthand cannot send new messages to it", c.Name, why)
	}
	st.auditor.streamFindings(info)
}

// restoreWait is how long restore waits for answers. It is short, because a stream without a leader does not answer,
// and the caller should try again as soon as there is one.
const restoreWait = 2 * time.Second

// restore creates the queue's streams again if they were deleted, where it may. If another call is in progress, it returns at once.
func (st *streamSetup) restore(ctx context.Context) error {
	if !st.restoring.TryLock() {
		return nil
	}
	defer st.restoring.Unlock()
	ctx, cancel := context.WithTimeout(ctx, restoreWait)
	defer cancel()
	setup := st.setupStream
	if st.levelsOpen.Load() {
		setup = st.setupLevels
	}
	if _, err := setup(ctx); err != nil {
		return err
	}
	if st.named.dead == nil { // otherwise checkNamedDead does it, so that messages run while the driver waits for the owner
		if err := st.setupDead(ctx); err != nil {
			return err
		}
	}
	if st.o.SendOnly {
		return nil
	}
	return st.setupTally(ctx)
}

// setupLevels finds or creates the stream, and adds the subjects of the levels high and low. Before that, it gives the
// main consumer a filter, so that the main consumer does not read the new subjects.
func (st *streamSetup) setupLevels(ctx context.Context) (*jetstream.StreamInfo, error) {
	info, err := st.setupStream(ctx)
	if err != nil || !st.o.Create {
		return info, err
	}
	cons, err := st.d.consumer(ctx, st.n.stream, st.n.consumer)
	if err == nil {
		c := cons.CachedInfo().Config
		if c.FilterSubject == "" && len(c.FilterSubjects) == 0 {
			c.FilterSubject = st.n.subject
			_, err = st.d.js.UpdateConsumer(ctx, st.n.stream, c)
		}
	}
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return nil, wrap(err, "set the filter of consumer "+st.n.consumer)
	}
	return info, st.d.addLevels(ctx, &info.Config, st.n.subject)
}

// addLevels adds the subjects of the levels high and low to a stream on the server, and to the stream's configuration
// c.
func (d *Driver) addLevels(ctx context.Context, c *jetstream.StreamConfig, subject string) error {
	if hasLevels(*c, subject) {
		return nil
	}
	for _, l := range otherLevels {
		c.Subjects = append(c.Subjects, levelSubject(subject, l))
	}
	_, err := d.updateStream(ctx, *c)
	return wrap(err, "add subjects to stream "+c.Name)
}
