package natsdriver

import (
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

// A priority is called a level. The levels high and low each have their own subject and their own consumer in the
// queue's stream. Because all levels share the stream, a message's key prevents duplicates at all levels. A message
// stays at its level through retries. The first message with the level high or low adds the subjects to the stream, and
// other hosts notice the new subjects. The driver opens the consumers of these two levels as further queues on behalf
// of the main queue.

// levelsEvery is how often a host checks whether another host has added the levels high and low.
const levelsEvery = time.Second

var (
	otherLevels = []drivers.Level{drivers.High, drivers.Low}

	errNoLevels = fmt.Errorf("a priority needs create = true, and a stream that guesthand has made under its default names: %w",
		drivers.ErrUnsupported)
)

// priorities opens the levels high and low of a main queue when they are needed, and divides calls among the levels.
type priorities struct {
	*scope
	normal *level // the main queue's own consumer
	// openLevel opens the consumer of the level high or low, which has the names in the options.
	openLevel func(context.Context, drivers.QueueOptions) (*level, error)

	levels  atomic.Pointer[levelSet] // nil until the levels high and low are open
	opening sync.Mutex               // locked while the levels are opened or closed
	warning sync.Once
	turns   drivers.Turns // only Receive uses it
}

// level is the consumer of one priority, with the parts that read from it.
type level struct {
	*scope
	streams  *streamSetup
	tally    *tally
	lease    *lease
	decoder  *decoder
	receiver *receiver
	settler  *settler
	counter  *counter
	close    func(context.Context) error // nil for the level normal, which the main queue closes itself
}

// levelSet has the consumer of each priority.
type levelSet [drivers.Levels]*level

// levelSubject returns the subject at level l that corresponds to a subject of the level normal. The result cannot
// belong to another queue, because no queue's name begins with an underscore.
func levelSubject(subject string, l drivers.Level) string {
	return subjectRoot + "_" + l.String() + "." + strings.TrimPrefix(subject, subjectRoot)
}

// hasLevels reports whether a stream has the subjects of the levels high and low for the queue with this subject.
func hasLevels(c jetstream.StreamConfig, subject string) bool {
	return slices.Contains(c.Subjects, levelSubject(subject, drivers.High))
}

// atLevel returns the subject for a message with these headers, according to its priority. For the priority high or
// low, it opens these levels if necessary.
func (pr *priorities) atLevel(ctx context.Context, subject string, h drivers.Header) (string, error) {
	l := h.Level()
	if l == drivers.Normal || !pr.normal.streams.hasPriorities {
		return subject, nil
	}
	return levelSubject(subject, l), pr.open(ctx)
}

// noticeLevels opens the levels high and low if the stream has their subjects. If that fails, it logs a warning, and
// the level normal still works.
func (pr *priorities) noticeLevels(ctx context.Context, c jetstream.StreamConfig) {
	if !pr.mayHaveLevels() || !hasLevels(c, pr.n.subject) {
		return
	}
	if err := pr.open(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, drivers.ErrClosed) {
		pr.warning.Do(func() {
			pr.log.Warn("could not read the priorities high and low, retrying", slog.Any("error", err))
		})
	}
}

// watch checks regularly whether another host has added the levels. It returns when they are open, or when ctx ends.
func (pr *priorities) watch(ctx context.Context) {
	for pr.levels.Load() == nil && pause(ctx, levelsEvery) == nil {
		if s, err := pr.d.stream(ctx, pr.n.stream); err != nil {
			pr.log.Debug("could not look for priorities, retrying", slog.Any("error", err))
		} else {
			pr.noticeLevels(ctx, s.CachedInfo().Config)
		}
	}
}

// open opens the levels high and low, unless they are open already.
func (pr *priorities) open(ctx context.Context) error {
	pr.opening.Lock()
	defer pr.opening.Unlock()
	if pr.closing.Load() {
		return drivers.ErrClosed
	}
	if pr.levels.Load() != nil {
		return nil
	}
	all := &levelSet{drivers.Normal: pr.normal}
	if err := pr.openOthers(ctx, all); err != nil {
		return errors.Join(wrap(err, "set up priorities"), all.close(ctx))
	}
	pr.levelsOpen.Store(true)
	pr.levels.Store(all)
	pr.normal.receiver.pump.signal()
	return nil
}

// openOthers adds the levels high and low to all. After an error, all has the levels that were opened.
func (pr *priorities) openOthers(ctx context.Context, all *levelSet) (err error) {
	for _, l := range otherLevels {
		o := pr.o
		o.Names = map[string]string{nameSubject: levelSubject(pr.n.subject, l), nameConsumer: consumerName + "-" + l.String(),
			nameDeadStream: pr.n.deadStream}
		if all[l], err = pr.openLevel(ctx, o); err != nil {
			return err
		}
	}
	if !pr.o.SendOnly {
		return nil
	}
	for _, lv := range all { // Counts needs the consumers, and perhaps no host has created them yet
		if _, _, err := lv.streams.ensureInterest(ctx); err != nil {
			return err
		}
	}
	return nil
}

// receive returns up to max deliveries from the open levels, in the order of their turns. If no level has a message, it
// waits until there may be some, and returns none. The caller has entered the receiver of the level normal.
func (pr *priorities) receive(ctx context.Context, max int) (ds []*drivers.Delivery) {
	all := pr.levels.Load()
	pr.turns.Take(max, func(l drivers.Level, n int) int {
		receiver := all[l].receiver
		if l != drivers.Normal {
			receiver.enter()
			defer receiver.leave()
		}
		some := receiver.poll(ctx, n)
		ds = append(ds, some...)
		return len(some)
	})
	if len(ds) == 0 {
		pr.normal.receiver.pump.wait(ctx) // the pumps of all levels share one channel for waking up
	}
	return ds
}

// addCounts adds the messages of the levels high and low to c, if these levels are open.
func (pr *priorities) addCounts(ctx context.Context, c *drivers.Counts) error {
	all := pr.levels.Load()
	if all == nil {
		return nil
	}
	for _, l := range otherLevels {
		more, err := all[l].counter.counts(ctx)
		if err != nil {
			return err
		}
		c.Depth += more.Depth
		c.InFlight += more.InFlight
		c.Delayed += more.Delayed
		if c.Oldest.IsZero() || (!more.Oldest.IsZero() && more.Oldest.Before(c.Oldest)) {
			c.Oldest = more.Oldest
		}
	}
	if c.Depth > 0 {
		return nil
	}
	return pr.countNewest(ctx, c)
}

// countNewest counts the stream's newest message if it is unfinished. The levels are counted one after the other, so
// without this the queue could look empty although a message has arrived at a level that was counted earlier.
func (pr *priorities) countNewest(ctx context.Context, c *drivers.Counts) error {
	s, err := pr.d.stream(ctx, pr.n.stream)
	if err != nil || s.CachedInfo().State.Msgs == 0 {
		return err
	}
	m, err := pr.d.rawMessage(ctx, pr.n.stream, byNumber(s.CachedInfo().State.LastSeq))
	if isAPIError(err, codeNoMessage) {
		return nil
	}
	if err != nil {
		return err
	}
	lv := pr.levelOf(m.Subject)
	if lv != nil && m.Subject != lv.anchor {
		c.Depth = 1
		c.Oldest = m.Time
	}
	return nil
}

// levelOf returns the level whose consumer reads a subject, or nil if the subject belongs to no level of this queue.
// While only the level normal is open, it returns that level for every subject.
func (pr *priorities) levelOf(subject string) *level {
	all := pr.levels.Load()
	if all == nil {
		return pr.normal
	}
	for _, lv := range all {
		if covers(lv.n.subject, subject) {
			return lv
		}
	}
	return nil
}

// close closes the levels high and low. The main queue must be closing already, so that they are not opened again.
func (pr *priorities) close(ctx context.Context) error {
	pr.opening.Lock()
	defer pr.opening.Unlock()
	all := pr.levels.Load()
	if all == nil {
		return nil
	}
	return all.close(ctx)
}

// settle passes each settlement to the level that has handed out its delivery.
func (all *levelSet) settle(ctx context.Context, ss []drivers.Settlement) []error {
	high := all[drivers.High].settler
	low := all[drivers.Low].settler
	return partition(ctx, ss, high.settles, high.settle, func(ctx context.Context, ss []drivers.Settlement) []error {
		return partition(ctx, ss, low.settles, low.settle, all[drivers.Normal].settler.settle)
	})
}

// close closes the levels high and low, if they are open.
func (all *levelSet) close(ctx context.Context) error {
	return inParallel(len(otherLevels), func(i int) error {
		lv := all[otherLevels[i]]
		if lv == nil {
			return nil
		}
		return lv.close(ctx)
	})
}
