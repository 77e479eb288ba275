package natsdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// The levels high and low each have a subject in the queue's stream, and a consumer. So a key holds for all levels, and a
// message stays at its level through retries. The first message with such a level adds the subjects, and other hosts
// notice them. The driver opens each consumer as a further queue, called a lane. lanes.go passes calls on to them.

// levelsEvery is how often a host checks whether another one has added the levels.
const levelsEvery = time.Second

var (
	otherLevels = []drivers.Level{drivers.High, drivers.Low}

	errNoLevels = fmt.Errorf("a priority needs create = true, and a stream that guesthand has made under its default names: %w",
		drivers.ErrUnsupported)
)

// levels holds a queue's state for priorities.
type levels struct {
	main    *queue                // for a lane, the queue that it belongs to; else nil
	lanes   atomic.Pointer[lanes] // nil until they are open
	opening sync.Mutex            // held while lanes are opened or closed
	warning sync.Once
	turns   drivers.Turns // only Receive uses it
}

// levelSubject returns what a subject below subjectRoot is called at a level. No queue's name begins with an underscore.
func levelSubject(subject string, l drivers.Level) string {
	return subjectRoot + "_" + l.String() + "." + strings.TrimPrefix(subject, subjectRoot)
}

// hasLevels reports whether a stream has the levels of a subject.
func hasLevels(c jetstream.StreamConfig, subject string) bool {
	return slices.Contains(c.Subjects, levelSubject(subject, drivers.High))
}

// mayHaveLevels reports whether the queue has the default names. Lanes and subqueues do not.
func (q *queue) mayHaveLevels() bool {
	return cmp.Or(q.o.Names[nameStream], q.o.Names[nameSubject], q.o.Names[nameConsumer]) == ""
}

// sharesStream reports whether the queue is one of several levels.
func (q *queue) sharesStream() bool { return q.levels.main != nil || q.levels.lanes.Load() != nil }

// atLevel returns the subject for a message with these headers. It adds the levels if necessary.
func (q *queue) atLevel(ctx context.Context, subject string, h drivers.Header) (string, error) {
	l := h.Level()
	if l == drivers.Normal || !q.info.Caps.Priorities {
		return subject, nil
	}
	return levelSubject(subject, l), q.openLanes(ctx)
}

// noticeLevels opens the lanes if the stream has their subjects. If that fails, the level normal still works.
func (q *queue) noticeLevels(ctx context.Context, c jetstream.StreamConfig) {
	if !q.mayHaveLevels() || !hasLevels(c, q.n.subject) {
		return
	}
	if err := q.openLanes(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, drivers.ErrClosed) {
		q.levels.warning.Do(func() {
			q.log.Warn("could not read the priorities high and low, retrying", slog.Any("error", err))
		})
	}
}

// watchLevels runs until the lanes are open or the queue is closed.
func (q *queue) watchLevels() {
	ctx, cancel := context.WithCancel(context.Background())
	q.working.Go(func() {
		<-q.done
		cancel()
	})
	for q.levels.lanes.Load() == nil && pause(ctx, levelsEvery) == nil {
		if s, err := q.d.stream(ctx, q.n.stream); err != nil {
			q.log.Debug("could not look for priorities, retrying", slog.Any("error", err))
		} else {
			q.noticeLevels(ctx, s.CachedInfo().Config)
		}
	}
}

// openLanes does nothing if they are open.
func (q *queue) openLanes(ctx context.Context) error {
	q.levels.opening.Lock()
	defer q.levels.opening.Unlock()
	if q.closing.Load() {
		return drivers.ErrClosed
	}
	if q.levels.lanes.Load() != nil {
		return nil
	}
	all := &lanes{drivers.Normal: q}
	if err := q.fillLanes(ctx, all); err != nil {
		return errors.Join(wrap(err, "set up priorities"), all.close(ctx))
	}
	q.levels.lanes.Store(all)
	q.pump.signal()
	return nil
}

func (q *queue) fillLanes(ctx context.Context, all *lanes) (err error) {
	newLane := func(ctx context.Context, o drivers.QueueOptions) (*queue, error) { return q.d.newQueueOf(ctx, o, q) }
	for _, l := range otherLevels {
		o := q.o
		o.Names = map[string]string{nameSubject: levelSubject(q.n.subject, l), nameConsumer: consumerName + "-" + l.String(),
			nameDeadStream: q.n.deadStream}
		if all[l], err = q.d.queues.Open(ctx, o, o.Worker, newLane); err != nil {
			return err
		}
	}
	if !q.o.SendOnly {
		return nil
	}
	for _, lane := range all { // Counts needs the consumers, and perhaps no host has run yet
		if _, _, err := lane.ensureInterest(ctx); err != nil {
			return err
		}
	}
	return nil
}

// setupLevels is setupStream with the subjects of all levels. It first limits the queue's own consumer to its subject.
func (q *queue) setupLevels(ctx context.Context) (*jetstream.StreamInfo, error) {
	info, err := q.setupStream(ctx)
	if err != nil || !q.o.Create {
		return info, err
	}
	cons, err := q.d.consumer(ctx, q.n.stream, q.n.consumer)
	if err == nil {
		if c := cons.CachedInfo().Config; c.FilterSubject == "" && len(c.FilterSubjects) == 0 {
			c.FilterSubject = q.n.subject
			_, err = q.d.js.UpdateConsumer(ctx, q.n.stream, c)
		}
	}
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return nil, wrap(err, "set the filter of consumer "+q.n.consumer)
	}
	return info, q.d.addLevels(ctx, &info.Config, q.n.subject)
}

// addLevels adds the levels of a subject to a stream, and to its configuration c.
func (d *Driver) addLevels(ctx context.Context, c *jetstream.StreamConfig, subject string) error {
	if hasLevels(*c, subject) {
		return nil
	}
	for _, l := range otherLevels {
		c.Subjects = append(c.Subjects, levelSubject(subject, l))
	}
	_, err := d.js.UpdateStream(ctx, *c)
	return wrap(err, "add subjects to stream "+c.Name)
}

// closeLanes closes the lanes of a queue that is closing.
func (q *queue) closeLanes(ctx context.Context) error {
	q.levels.opening.Lock()
	defer q.levels.opening.Unlock()
	if all := q.levels.lanes.Load(); all != nil {
		return all.close(ctx)
	}
	return nil
}
