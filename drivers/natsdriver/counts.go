package natsdriver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// maxCounted is the most tallies that one call of Counts reads. Reading one tally costs the server about 10 µs.
const maxCounted = 1000

// explainEvery is the shortest time between two log lines about why the messages of a queue wait.
const explainEvery = 30 * time.Second

// counter counts the messages of one consumer. The server counts delayed messages as in flight, so the counter reads
// tallies to tell the two kinds apart. With more than maxCounted tallies, both figures are estimates.
type counter struct {
	*scope
	streams *streamSetup
	tally   *tally
	// onStreamConfig gets the stream's configuration whenever the counter has read it, so that the queue notices
	// priorities that another host has added.
	onStreamConfig func(context.Context, jetstream.StreamConfig)

	explained atomic.Int64 // when explain last logged, in Unix ns
}

func (ct *counter) counts(ctx context.Context) (c drivers.Counts, err error) {
	if ct.isDone() {
		return c, drivers.ErrClosed
	}
	dead, err := ct.d.stream(ctx, ct.n.deadStream)
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return c, err
	}
	if err == nil {
		c.Dead = int(dead.CachedInfo().State.Msgs)
	}
	stream, err := ct.d.stream(ctx, ct.n.stream)
	if err != nil {
		return c, err
	}
	s := stream.CachedInfo()
	ct.onStreamConfig(ctx, s.Config)
	anchor, err := ct.streams.findAnchor(ctx, s)
	if err != nil {
		return c, err
	}
	cons, err := ct.d.consumer(ctx, ct.n.stream, ct.n.consumer)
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
	cause := ct.n.pauseText(info)
	stored := int(s.State.Msgs) - c.InFlight
	if anchor != nil {
		stored--
	}
	switch {
	case stored <= waiting || !ct.owns(s):
	case coveredBy(filtersOf(info.Config), ct.n.subject): // the server confirms a message before its consumer counts it
		waiting = max(waiting, min(stored, int(s.State.LastSeq)-int(info.Delivered.Stream)))
	case anchor == nil:
		// The consumer's filter leaves these messages out; they count as waiting, so that the host notices that they do
		// not run.
		waiting = stored
		cause = cmp.Or(cause, ct.n.filterText(info.Config))
	}
	if cause != "" && waiting > 0 {
		ct.explain(cause)
	}
	c.Depth = waiting + c.InFlight
	if c.Depth > 0 && s.Config.Retention == jetstream.WorkQueuePolicy {
		if c.Oldest, err = ct.oldest(ctx, s, anchor); err != nil {
			return c, err
		}
	}
	if c.InFlight == 0 {
		return c, nil
	}
	if c.Delayed, err = ct.delayed(ctx, c.InFlight); err != nil {
		return c, err
	}
	here := ct.d.inFlight(ct.n) // the messages that this process holds are certainly not delayed
	c.Delayed = min(c.Delayed, max(0, c.InFlight-here))
	c.InFlight -= c.Delayed
	if ct.d.o.Journal != nil { // the only worker is this process; other messages wait to be delivered again
		c.InFlight = min(c.InFlight, here)
	}
	return c, nil
}

// explain logs why messages wait although the server reports no error. The host shows this log line as the cause when
// it finds that a queue makes no progress.
func (ct *counter) explain(text string) {
	last := ct.explained.Load()
	now := time.Now().UnixNano()
	if !ct.o.SendOnly && time.Duration(now-last) >= explainEvery && ct.explained.CompareAndSwap(last, now) {
		ct.log.Warn(text)
	}
}

// owns reports whether all messages in the stream are unfinished messages of this queue.
func (ct *counter) owns(s *jetstream.StreamInfo) bool {
	return s.Config.Retention == jetstream.WorkQueuePolicy && s.State.Consumers == 1 && s.Config.SubjectTransform == nil &&
		slices.Equal(s.Config.Subjects, []string{ct.n.subject})
}

// oldest returns when the oldest message was stored, or the zero time if there is none.
func (ct *counter) oldest(ctx context.Context, s *jetstream.StreamInfo, anchor *storedMessage) (time.Time, error) {
	if (anchor == nil || anchor.Seq != s.State.FirstSeq) && !ct.sharesStream() {
		return s.State.FirstTime, nil
	}
	m, err := ct.d.rawMessage(ctx, ct.n.stream, getRequest{Seq: s.State.FirstSeq, NextFor: ct.n.subject})
	if err == nil && m.Subject == ct.anchor {
		m, err = ct.d.rawMessage(ctx, ct.n.stream, getRequest{Seq: m.Seq + 1, NextFor: ct.n.subject})
	}
	if isAPIError(err, codeNoMessage) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	return m.Time, nil
}

// inFlight returns how many messages of a consumer the open queues of this process hold, handed out or still buffered.
func (d *Driver) inFlight(n names) (total int) {
	for _, q := range d.queues.All() {
		if q.n.stream == n.stream && q.n.consumer == n.consumer {
			total += len(q.inFlight.all()) + q.pump.waiting()
		}
	}
	return total
}

// delayed returns how many of the consumer's unacknowledged messages have a not-before time in the future. pending is
// the number of unacknowledged messages.
func (ct *counter) delayed(ctx context.Context, pending int) (int, error) {
	read := 0
	waiting := 0
	now := time.Now().UnixMilli()
	// A filter makes the server compare the subjects of all tallies. So the scan has a filter only if several priority
	// levels share the bucket.
	o := scanOptions{stream: ct.tally.stream, from: 1, headersOnly: true}
	if ct.sharesStream() {
		o.filter = ct.tally.prefix + ">"
	}
	err := ct.d.scan(ctx, o, func(m jetstream.Msg, _ *jetstream.MsgMetadata) bool {
		if key, ours := strings.CutPrefix(m.Subject(), ct.tally.prefix); !ours || key == "birth" {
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
	if read >= maxCounted { // the tallies that were not read are newer, so assume that their messages are still delayed
		waiting += max(0, pending-read)
	}
	return waiting, err
}
