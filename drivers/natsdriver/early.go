package natsdriver

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// The server can delay a message only after it has delivered it. So a message that was sent with a delay comes early once,
// and until then it stands in front of later ones. If many come, the queue puts them back in large batches, whatever the
// number of free slots. Meanwhile this process sends no more of them than it can put back.

const (
	// manyEarly is from how many early messages the queue takes batches, and maxEarly is the size of the largest.
	manyEarly = 64
	maxEarly  = 256
	// readyWeight is how many early messages a ready one outweighs. Ready ones in a large batch must wait in this host.
	readyWeight = 4
	// maxYield is how long one batch of delayed messages waits for the receiver.
	maxYield = time.Second
)

// earlyMessages watches the first deliveries that are not due.
type earlyMessages struct {
	*scope
	pump    *pump
	decoder *decoder
	history *history
	tally   *tally
	lease   *lease
	acked   *ackedSet

	recent  int // how many came, less the weight of the ready ones; only Receive uses it, like pending
	pending int // messages that the server had not delivered yet, at the last early one
	// behind is when the receiver last had more than a batch before it, Unix ns; 0 if it has caught up. Send reads it.
	behind atomic.Int64
}

// noteEarly counts a message that came early. Its subject for acknowledgements says how many are behind it.
func (e *earlyMessages) noteEarly(reply string) {
	pending, _ := digits(reply[strings.LastIndexByte(reply, '.')+1:]) // 0 if the subject has another end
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

// yield lets a batch with many delayed messages wait until the receiver has caught up.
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

// putBackBatch puts back the early messages in the pump, if many have come. The others stay there.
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

// putBackOne puts back a first delivery that is not due, and reports whether it did. It needs one round trip. The write of the
// tally fails if the message has one. If the delay gets lost, the message comes early again.
func (e *earlyMessages) putBackOne(ctx context.Context, a *arrival, lastOrder uint64) (bool, error) {
	var it item
	if err := e.decoder.fill(&it, a); err != nil {
		return false, err
	}
	t := &it.t
	delay := time.Until(time.Unix(0, it.notBefore))
	doubtful := a.late || a.inspected || it.order <= lastOrder || e.acked.has(t.seq)
	if delay <= minimumDelay || t.deliveries > 1 || doubtful || a.msg.Subject == e.anchor {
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
