package rabbitdriver

import (
	"context"
	"log/slog"
	"time"
)

// reclaim puts back deliveries that the host neither renews nor settles. The host gives up deliveries that it
// cannot settle, for example because the broker accepts no messages for a long time. The broker itself would not
// take them back while the channel is open.
func (q *queue) reclaim() {
	ctx, cancel := context.WithCancel(q.d.stop)
	defer cancel()
	go func() {
		select {
		case <-q.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	tick := time.NewTicker(max(q.o.Lease/10, grace))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if in := q.intake(); in != nil && !in.isGone() {
			q.reclaimFrom(ctx, in)
		}
	}
}

// reclaimFrom replaces such messages by copies that count a stall.
func (q *queue) reclaimFrom(ctx context.Context, in *intake) {
	now := time.Now().UnixNano()
	var rs []*replacement
	var done []uint64 // tags of messages whose copy is already stored; only the acknowledgement is missing
	for _, t := range in.unsettled() {
		if t.until.Load() > now || !t.state.CompareAndSwap(tokenOpen, tokenBusy) {
			continue
		}
		if t.stored != 0 {
			done = append(done, t.tag)
			t.state.Store(settledAs)
			continue
		}
		r := &replacement{t: t, rec: t.incoming()}
		r.rec.Stalls++
		r.rec.Unreported, r.rec.Delivered = 1, true
		rs = append(rs, r)
	}
	if len(rs)+len(done) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callWait)
	defer cancel()
	err := in.ack(done)
	if rerr := q.replace(ctx, in, rs); err == nil {
		err = rerr
	}
	for _, r := range rs {
		if r.p.err == nil {
			r.t.state.Store(settledAs) // without a verdict
		} else {
			r.t.state.Store(tokenOpen)
		}
	}
	if err != nil {
		q.log.Debug("could not put back messages that the host gave up, retrying", slog.Any("error", err))
	}
}
