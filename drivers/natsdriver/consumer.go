package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// consumerSetup finds or creates the queue's consumer: when the queue is opened, and again whenever the consumer may
// have been replaced. It passes what it has found on to the lease, the pump and scope.inc.
type consumerSetup struct {
	*scope
	streams *streamSetup
	auditor *auditor
	lease   *lease
	tally   *tally
	session *session // nil without a journal
	pump    *pump
}

func (cs *consumerSetup) setupAgain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	if !cs.d.nc.IsConnected() {
		return cs.d.explain(nats.ErrDisconnected)
	}
	if cs.isLevel { // the stream may have been created again, without the subjects of the priorities
		if _, err := cs.streams.setupStream(ctx); err != nil {
			return err
		}
	}
	err := cs.setupConsumer(ctx, false)
	if !streamGone(err) || (!cs.o.Create && cs.named.stream == nil) {
		return err
	}
	if err := cs.streams.restore(ctx); err != nil {
		return err
	}
	return cs.setupConsumer(ctx, false)
}

// setupConsumer finds or creates the consumer, and updates its birth mark (see the type birth). opening is false when a
// queue that is already open has to find its consumer again.
func (cs *consumerSetup) setupConsumer(ctx context.Context, opening bool) error {
	stream, err := cs.d.stream(ctx, cs.n.stream)
	if err != nil {
		return fmt.Errorf("stream %s: %w", cs.n.stream, err)
	}
	cs.named.stream.found(stream.CachedInfo().Config.Metadata)
	cons, err := cs.d.consumer(ctx, cs.n.stream, cs.n.consumer)
	created := false
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		created = true
		cons, err = cs.createConsumer(ctx, stream, opening)
	}
	if errors.Is(err, jetstream.ErrConsumerExists) { // a host with other settings has created the consumer first
		cons, err = cs.d.consumer(ctx, cs.n.stream, cs.n.consumer)
	}
	if err != nil {
		return fmt.Errorf("consumer %s of stream %s: %w", cs.n.consumer, cs.n.stream, err)
	}
	info := cons.CachedInfo()
	cs.named.consumer.found(info.Config.Metadata)
	if info, err = cs.adjustConsumer(ctx, info, opening); err != nil {
		return err
	}
	if opening {
		if err := cs.adjustFilter(ctx, info.Config, stream.CachedInfo().Config); err != nil {
			return err
		}
		cs.auditor.filterFindings(info.Config, stream.CachedInfo().Config)
	}
	// Read the stream's last sequence after the consumer was found. Messages with later sequences can then only have
	// been delivered by this consumer, and not by an earlier consumer of the same name.
	sinfo, err := stream.Info(ctx)
	if err != nil {
		return fmt.Errorf("stream %s: %w", cs.n.stream, err)
	}
	// While a cluster runs, the stream's figures may only lag behind.
	if !created && (opening || !clustered(sinfo)) && isAhead(info, sinfo) {
		return cs.replaceStuckConsumer(ctx, stream)
	}
	if err := cs.d.afterSettings(ctx, cs.n.stream); err != nil {
		return err
	}
	if err := cs.streams.setAnchor(ctx, sinfo); err != nil {
		cs.log.Warn("delayed messages may be lost if nodes of the cluster are killed", slog.Any("error", err))
	}
	return cs.markBirth(ctx, info, sinfo)
}

func (cs *consumerSetup) createConsumer(ctx context.Context, stream jetstream.Stream, opening bool) (jetstream.Consumer, error) {
	known, _, err := cs.tally.readBirth(ctx)
	if err != nil {
		return nil, err
	}
	again := !opening || known != nil && known.Consumer != 0 && known.Stream == stream.CachedInfo().Created.UnixNano()
	keepsFinished := stream.CachedInfo().Config.Retention == jetstream.LimitsPolicy && !cs.n.subqueues()
	if again && keepsFinished && !isNewStream(stream.CachedInfo(), known) {
		return nil, fmt.Errorf("%w: it was deleted, and on a stream that keeps finished messages a new one would run "+
			"all of them again; "+
			"create it yourself with the start sequence you want", errConsumerMissing)
	}
	if err := cs.named.consumer.missing(); err != nil {
		return nil, fmt.Errorf("%w: %w", errConsumerMissing, err)
	}
	if !cs.o.Create {
		return nil, fmt.Errorf("%w: create it as a durable pull consumer with explicit acknowledgement and unlimited "+
			"deliveries, or set create = true", errConsumerMissing)
	}
	if again {
		cs.log.Warn("the consumer was deleted, creating it again", slog.String("consumer", cs.n.consumer))
	}
	cons, err := cs.streams.newConsumer(ctx, stream)
	if err == nil {
		cs.named.consumer.made()
	}
	return cons, err
}

// isNewStream reports whether a stream has replaced the one of the birth mark, so that none of its messages has run.
// A stream from a backup is not new: it has messages that are older than itself.
func isNewStream(s *jetstream.StreamInfo, known *birth) bool {
	replaced := known != nil && known.Stream != s.Created.UnixNano()
	return replaced && (s.State.Msgs == 0 || !s.State.FirstTime.Before(s.Created))
}

// adjustFilter adds a filter to a consumer that guesthand created without a filter, if the stream now has other
// subjects too. Without the filter, the queue would take the messages of other readers.
func (cs *consumerSetup) adjustFilter(ctx context.Context, c jetstream.ConsumerConfig, s jetstream.StreamConfig) error {
	filtered := c.FilterSubject != "" || len(c.FilterSubjects) > 0
	if !ours(c.Metadata) || filtered || slices.Equal(s.Subjects, []string{cs.n.subject}) {
		return nil
	}
	if !cs.mayConfigure() {
		cs.auditor.addFinding(true, "consumer %s has no filter, so it reads all subjects %q of stream %s: "+
			"set its filter to %s, or start a host with create = true", cs.n.consumer, s.Subjects, cs.n.stream, cs.n.subject)
		return nil
	}
	cs.log.Info("the stream has other subjects too, setting the consumer's filter",
		slog.String("stream", cs.n.stream), slog.String("filter", cs.n.subject))
	c.FilterSubject = cs.n.subject
	_, err := cs.d.js.UpdateConsumer(ctx, cs.n.stream, c)
	return wrap(err, fmt.Sprintf("stream %s has the subjects %q: set the filter of consumer %s to %s",
		cs.n.stream, s.Subjects, cs.n.consumer, cs.n.subject))
}

// errConsumerMissing means that the consumer does not exist, and that the driver must not create it.
var errConsumerMissing = errors.New("it does not exist")

// adjustConsumer refuses a consumer through which the queue cannot work. While the queue is being opened, it also
// applies a changed lease to a consumer that guesthand created, and reports settings that interfere with the retry
// policy.
func (cs *consumerSetup) adjustConsumer(ctx context.Context, info *jetstream.ConsumerInfo,
	opening bool) (*jetstream.ConsumerInfo, error) {
	c := info.Config
	if err := checkConsumer(c); err != nil {
		return nil, fmt.Errorf("consumer %s %w", cs.n.consumer, err)
	}
	if !opening {
		return info, nil
	}
	if cs.mayConfigure() && cs.lease.needsChange(c) {
		var err error
		if info, err = cs.lease.setLease(ctx, c, !cs.lease.isOnlyReader()); err != nil {
			return nil, err
		}
	}
	cs.auditor.consumerFindings(info)
	return info, nil
}

// isAhead reports whether the consumer's position is beyond the end of its stream, as can happen after a power cut. The
// consumer would not see new messages until the stream has caught up.
func isAhead(c *jetstream.ConsumerInfo, s *jetstream.StreamInfo) bool {
	return c.AckFloor.Stream > s.State.LastSeq || c.Delivered.Stream > s.State.LastSeq
}

func (cs *consumerSetup) replaceStuckConsumer(ctx context.Context, stream jetstream.Stream) error {
	if cs.streams.keepsFinished || !cs.o.Create {
		return fmt.Errorf("consumer %s is ahead of its stream %s, as after a power cut, "+
			"and would not see new messages: "+
			"delete and create it with the start sequence you want", cs.n.consumer, cs.n.stream)
	}
	cs.log.Warn("the consumer is ahead of its stream, as after a power cut, creating it again",
		slog.String("consumer", cs.n.consumer))
	if err := stream.DeleteConsumer(ctx, cs.n.consumer); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return fmt.Errorf("consumer %s: %w", cs.n.consumer, err)
	}
	return cs.setupConsumer(ctx, false)
}

// markBirth reads the consumer's birth mark, and stores the new incarnation. It raises the mark to the end of the
// stream if the server's delivery counts may have been reset: if the consumer is new, or the server process was not
// seen before. On a cluster or in another domain, the driver cannot see the process that keeps the counts, so it always
// raises the mark.
func (cs *consumerSetup) markBirth(ctx context.Context, c *jetstream.ConsumerInfo, s *jetstream.StreamInfo) error {
	raise := uint64(0)
	counted := true
	if cs.session != nil {
		err := cs.session.recover(ctx, cs.tally, s.State.LastSeq)
		if err != nil && !noRoom(err) {
			return fmt.Errorf("count stalls of the last process: %w", err)
		}
		counted = err == nil
		raise = cs.session.raise
	}
	server := cs.d.nc.ConnectedServerId()
	// The journal tells how the servers of earlier processes ended. It knows nothing of a server that was restarted
	// within this process.
	last := cs.inc.Load()
	restarted := last != nil && last.server != server
	b, err := cs.tally.updateBirth(ctx, func(b *birth) bool {
		old := *b
		if b.Consumer != c.Created.UnixNano() || b.Stream != s.Created.UnixNano() {
			*b = birth{Seq: s.State.LastSeq, Consumer: c.Created.UnixNano(), Stream: s.Created.UnixNano(),
				Server: server}
		}
		if (b.Server != server || clustered(s) || cs.d.o.Domain != "") && cs.session == nil || restarted {
			b.Seq = max(b.Seq, s.State.LastSeq)
		}
		b.Seq = max(b.Seq, raise)
		b.Server = server
		return *b != old
	})
	if err != nil && !noRoom(err) {
		return err
	}
	// Only a working host can empty a full server, so the queue opens although the mark could not be stored, and keeps
	// the mark in memory. The next host finds the same reason to raise the mark.
	if err != nil && cs.inc.Load() == nil {
		cs.auditor.addFinding(true, "the server has no room left (%v): messages that succeed make room; "+
			"until then nothing can be sent, retried or stored", err)
	}
	if raise > 0 && counted && err == nil {
		if err := cs.session.journal.Recovered(); err != nil {
			return fmt.Errorf("journal of started messages: %w", err)
		}
	}
	cs.inc.Store(&incarnation{stream: b.Stream, consumer: b.Consumer, birth: b.Seq, server: server})
	cs.lease.adopt(c.Config)
	cs.pump.limitTo(c.Config)
	return nil
}
