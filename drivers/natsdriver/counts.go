package natsdriver

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// maxCounted is the most tallies that one call of Counts reads. Each costs the server about 10 µs.
const maxCounted = 1000

// explainEvery is how often a queue logs why its messages wait, at most.
const explainEvery = 30 * time.Second

// Counts implements drivers.Queue. The server counts delayed messages as in flight. Their tallies tell them apart.
// Counts reads at most the maxCounted oldest tallies, so with more of them both figures are estimates.
func (q *queue) Counts(ctx context.Context) (drivers.Counts, error) {
	c, err := q.counts(ctx)
	if all := q.levels.lanes.Load(); all != nil && err == nil {
		err = all.addCounts(ctx, &c)
	}
	if err != nil {
		return drivers.Counts{}, wrap(q.d.withDenial(err), "counts of "+q.n.queue)
	}
	return c, nil
}

func (q *queue) counts(ctx context.Context) (c drivers.Counts, err error) {
	if q.isDone() {
		return c, drivers.ErrClosed
	}
	dead, err := q.d.stream(ctx, q.n.deadStream)
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return c, err
	}
	if err == nil {
		c.Dead = int(dead.CachedInfo().State.Msgs)
	}
	stream, err := q.d.stream(ctx, q.n.stream)
	if err != nil {
		return c, err
	}
	s := stream.CachedInfo()
	q.noticeLevels(ctx, s.Config)
	anchor, err := q.findAnchor(ctx, s)
	if err != nil {
		return c, err
	}
	cons, err := q.d.consumer(ctx, q.n.stream, q.n.consumer)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		c.Depth = int(s.State.Msgs)
		if anchor != nil {
			c.Depth = max(0, c.Depth-1)
		}
		return c, nil
	}
	if err != nil {
		return c, err
	}
	info := cons.CachedInfo()
	c.InFlight = info.NumAckPending
	waiting := int(info.NumPending)
	switch {
	case anchor == nil:
	case anchor.Seq <= info.Delivered.Stream:
		c.InFlight = max(0, c.InFlight-1)
	default:
		waiting = max(0, waiting-1)
	}
	if text := q.pauseText(info); text != "" && waiting > 0 {
		q.explain(text)
	}
	stored := int(s.State.Msgs) - c.InFlight
	if anchor != nil {
		stored--
	}
	switch {
	case stored <= waiting || !q.owns(s):
	case coveredBy(filtersOf(info.Config), q.n.subject): // the server confirms a message before its consumer counts it
		waiting = max(waiting, min(stored, int(s.State.LastSeq)-int(info.Delivered.Stream)))
	case anchor == nil: // no consumer reads them; they count, so that the host notices that they do not run
		waiting = stored
		q.explain(q.filterText(info.Config))
	}
	c.Depth = waiting + c.InFlight
	if c.Depth > 0 && s.Config.Retention == jetstream.WorkQueuePolicy {
		if c.Oldest, err = q.oldest(ctx, s, anchor); err != nil {
			return c, err
		}
	}
	if c.InFlight == 0 {
		return c, nil
	}
	if c.Delayed, err = q.delayed(ctx, c.InFlight); err != nil {
		return c, err
	}
	here := q.d.inFlight(q.n) // they are not delayed
	c.Delayed = min(c.Delayed, max(0, c.InFlight-here))
	c.InFlight -= c.Delayed
	if q.d.o.Journal != nil { // the only worker is this process; other messages wait to be delivered again
		c.InFlight = min(c.InFlight, here)
	}
	return c, nil
}

// explain logs why messages wait although the server reports no error. The host takes the cause of a stop from the log.
func (q *queue) explain(text string) {
	last, now := q.explained.Load(), time.Now().UnixNano()
	if !q.o.SendOnly && time.Duration(now-last) >= explainEvery && q.explained.CompareAndSwap(last, now) {
		q.log.Warn(text)
	}
}

// owns reports whether all messages in the stream are unfinished messages of this queue.
func (q *queue) owns(s *jetstream.StreamInfo) bool {
	return s.Config.Retention == jetstream.WorkQueuePolicy && s.State.Consumers == 1 && s.Config.SubjectTransform == nil &&
		slices.Equal(s.Config.Subjects, []string{q.n.subject})
}

// oldest returns when the oldest message was stored, or the zero time if there is none.
func (q *queue) oldest(ctx context.Context, s *jetstream.StreamInfo, anchor *storedMessage) (time.Time, error) {
	if (anchor == nil || anchor.Seq != s.State.FirstSeq) && !q.sharesStream() {
		return s.State.FirstTime, nil
	}
	m, err := q.d.rawMessage(ctx, q.n.stream, getRequest{Seq: s.State.FirstSeq, NextFor: q.n.subject})
	if err == nil && m.Subject == q.anchor {
		m, err = q.d.rawMessage(ctx, q.n.stream, getRequest{Seq: m.Seq + 1, NextFor: q.n.subject})
	}
	if isAPIError(err, codeNoMessage) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	return m.Time, nil
}

// inFlight returns how many messages of a consumer the queues of this process have.
func (d *Driver) inFlight(n names) (total int) {
	for _, q := range d.queues.All() {
		if q.n.stream == n.stream && q.n.consumer == n.consumer {
			total += len(q.inFlight.all()) + q.pump.waiting()
		}
	}
	return total
}

// delayed returns how many of the pending messages have a not-before time that is still to come.
func (q *queue) delayed(ctx context.Context, pending int) (int, error) {
	t := q.tally
	if t == nil {
		t = newTally(q.d, q.n, q.log)
	}
	read, waiting := 0, 0
	now := time.Now().UnixMilli()
	// Only levels get a filter, because the server compares it with the subjects of all tallies.
	o := scanOptions{stream: t.stream, from: 1, headersOnly: true}
	if q.sharesStream() {
		o.filter = t.prefix + ">"
	}
	err := q.d.scan(ctx, o, func(m jetstream.Msg, _ *jetstream.MsgMetadata) bool {
		if key, ours := strings.CutPrefix(m.Subject(), t.prefix); !ours || key == "birth" {
			return true
		}
		read++
		if until, err := strconv.ParseInt(m.Headers().Get(headerNotBefore), 10, 64); err == nil && until > now {
			waiting++
		}
		return read < maxCounted
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return 0, nil
	}
	if read >= maxCounted { // the others were put back later, so they wait as well
		waiting += max(0, pending-read)
	}
	return waiting, err
}
