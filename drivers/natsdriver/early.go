package natsdriver

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// The server can delay a message only after it has delivered that message. So a message that was sent with a delay is
// delivered once before it is due; this is called an early message. Until that delivery, it blocks the messages behind
// it. If many early messages arrive, the queue puts them back in large batches, whatever the number of free slots.
// Meanwhile Send slows down, so that this process does not send delayed messages faster than it can put them back.

const (
	// The queue switches to large batches once manyEarly early messages have arrived. maxEarly is the size of the
	// largest batch.
	manyEarly = 64
	maxEarly  = 256
	// Each ready message cancels readyWeight early messages in the count. Large batches are bad for ready messages,
	// which must then wait in this host for a free slot.
	readyWeight = 4
	// maxYield is how long Send holds back one batch of delayed messages, so that the receiver can catch up.
	maxYield = time.Second
)

// earlyMessages counts the messages that are delivered before they are due, and puts them back in batches if there are
// many.
type earlyMessages struct {
	*scope
	pump    *pump
	decoder *decoder
	history *history
	tally   *tally
	lease   *lease
	acked   *ackedSet

	recent  int // recent early messages, less readyWeight for each ready message; only Receive uses recent and pending
	pending int // how many messages the server had not delivered yet when the last early message arrived
	// behind is when the server last had more than maxEarly undelivered messages behind an early message, in Unix ns.
	// It is 0 once the receiver has caught up. Receive writes it, and Send reads it.
	behind atomic.Int64
}

// noteEarly counts an early message. reply is the message's subject for acknowledgements, whose last token says how
// many messages wait behind it.
func (e *earlyMessages) noteEarly(reply string) {
	pending, _ := digits(reply[strings.LastIndexByte(reply, '.')+1:]) // 0 if the last token is not a number
	e.recent = min(e.recent+1, maxEarly)
	e.pending = int(min(pending, 2*maxEarly))
	if e.pending > maxEarly {
		e.behind.Store(time.Now().UnixNano())
	} else {
		e.behind.Store(0)
	}
}

func (e *earlyMessages) noteReady(n int) { e.recent = max(0, e.recent-readyWeight*n) }

// extra returns how many messages to request beyond the free slots.
func (e *earlyMessages) extra() int {
	if e.recent < manyEarly {
		return 0
	}
	return min(e.recent, e.pending)
}

// yield makes Send wait before a batch with many delayed messages, until the receiver has put back the earlier delayed
// messages or maxYield is over.
func (e *earlyMessages) yield(ctx context.Context, ms []drivers.Message) {
	delayed := 0
	began := time.Now()
	for i := range ms {
		if ms[i].NotBefore.After(began) {
			delayed++
		}
	}
	for delayed >= manyEarly && time.Since(began) < maxYield {
		if time.Since(time.Unix(0, e.behind.Load())) > maxYield || pause(ctx, 2*time.Millisecond) != nil {
			return
		}
	}
}

// putBackBatch puts back the early messages that are buffered in the pump, if many early messages have arrived
// recently. All other messages stay in the pump. lastOrder is the consumer sequence of the last delivery that Receive
// has seen.
func (e *earlyMessages) putBackBatch(ctx context.Context, lastOrder uint64) {
	if e.recent < manyEarly {
		return
	}
	batch := e.pump.take(maxEarly)
	defer clear(batch)
	passed := make([]bool, len(batch))
	ctx, cancel := context.WithTimeout(ctx, e.lease.length()/4)
	defer cancel()
	err := inParallel(len(batch), func(i int) (err error) {
		passed[i], err = e.putBackOne(ctx, &batch[i], lastOrder)
		return err
	})
	others := batch[:0]
	for i, a := range batch {
		if passed[i] {
			e.noteEarly(a.msg.Reply)
		} else {
			others = append(others, a)
		}
	}
	e.pump.putBack(others)
	if err != nil {
		e.recent = 0
		e.log.Debug("could not put back a batch of delayed messages, trying each", slog.Any("error", err))
	}
}

// putBackOne puts back a first delivery that is not due, and reports whether it did. To need only one round trip, it
// does not read the tally first: the write fails if the message already has a tally. Nor does it wait for the answer to
// the delay: if the delay gets lost, the message just comes early again.
func (e *earlyMessages) putBackOne(ctx context.Context, a *arrival, lastOrder uint64) (bool, error) {
	var it item
	if err := e.decoder.fill(&it, a); err != nil {
		return false, err
	}
	t := &it.t
	delay := time.Until(time.Unix(0, it.notBefore))
	uncertain := a.late || a.inspected || it.order <= lastOrder || e.acked.has(t)
	if delay <= minimumDelay || t.deliveries > 1 || uncertain || a.msg.Subject == e.anchor {
		return false, nil
	}
	due := time.Now().Add(roundDelay(delay))
	rec := e.history.newRecord(t, t.carry())
	rec.NotBefore = due.UnixNano()
	_, err := e.tally.put(ctx, e.tally.key(t.seq, t.stamp), rec, 0)
	if err != nil {
		return false, err
	}
	return true, e.d.nc.Publish(t.reply, e.d.delayBody(time.Until(due)))
}
