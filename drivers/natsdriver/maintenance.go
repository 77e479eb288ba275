package natsdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// maintenance looks after the messages that this host has received and no caller takes care of: regularly in the
// background, and a last time when the queue is closed.
type maintenance struct {
	*scope
	pump     *pump
	lease    *lease
	decoder  *decoder
	history  *history
	inFlight *inFlight
}

// run gives back the messages that no Receive takes, because their lease is running and another worker may be free.
// It also forgets lost deliveries, and watches the consumer's lease for changes. It returns when the queue is closed.
func (mt *maintenance) run() {
	keep := min(pullExpiry, mt.lease.renewal()/3)
	tick := time.NewTicker(max(keep/2, 10*time.Millisecond))
	defer tick.Stop()
	checked := time.Now()
	mt.lease.checked = checked
	for {
		select {
		case <-mt.done:
			return
		case <-tick.C:
			mt.returnUnused(keep)
			mt.renewStuck()
			if err := mt.lease.watchLease(); err != nil {
				mt.log.Debug("could not check the consumer's lease, retrying", slog.Any("error", err))
			}
			lease := mt.lease.length()
			if time.Since(checked) >= lease {
				checked = time.Now()
				mt.inFlight.forgetLost(checked, 2*lease)
			}
		}
	}
}

// returnUnused gives back the messages that no Receive takes. A message that cannot be given back stays in the pump.
func (mt *maintenance) returnUnused(keep time.Duration) {
	unused := mt.pump.takeUnused(keep, mt.lease.renewal()/3)
	if len(unused) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), mt.lease.length()/2)
	defer cancel()
	failed := make([]bool, len(unused))
	err := inParallel(len(unused), func(i int) error {
		ts, err := mt.decoder.tokensOf(unused[i : i+1])
		if err != nil {
			return err
		}
		err = mt.history.giveBack(ctx, ts[0], true)
		failed[i] = err != nil
		return err
	})
	if err == nil {
		return
	}
	if _, first := mt.pump.postpone(); first {
		mt.log.Warn("could not give back unused messages, trying again", slog.Any("error", err))
	}
	var stuck []arrival
	for i, a := range unused {
		if failed[i] {
			a.inspected = true
			stuck = append(stuck, a)
		}
	}
	mt.pump.putBack(stuck)
}

// renewStuck renews the leases of messages that wait in the pump because their tallies cannot be read.
func (mt *maintenance) renewStuck() {
	lease := mt.lease.length()
	asked := time.Now()
	due := mt.pump.dueForRenewal(asked, lease)
	if len(due) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), lease/3)
	defer cancel()
	err := inParallel(len(due), func(i int) error {
		_, err := mt.d.request(ctx, due[i].Reply, renewBody)
		if err == nil {
			mt.pump.renewed(due[i], asked)
		}
		return err
	})
	if err != nil {
		mt.log.Debug("could not renew messages whose tallies cannot be read", slog.Any("error", err))
	}
}

// giveBackAll puts back every delivery that is not settled, and every message that no Receive took.
func (mt *maintenance) giveBackAll(ctx context.Context) error {
	waiting, broken := mt.decoder.tokensOf(mt.pump.takeAll())
	held := mt.inFlight.all()
	// The server delivers the messages again in the order in which they are put back.
	slices.SortFunc(held, func(a, b *token) int { return cmp.Compare(a.seq, b.seq) })
	all := append(waiting, held...)
	err := inParallel(len(all), func(i int) error { return mt.history.giveBack(ctx, all[i], i < len(waiting)) })
	for _, t := range held {
		mt.inFlight.settled(t)
	}
	if err = errors.Join(err, broken); err != nil {
		return fmt.Errorf("queue %s: give back: %w", mt.n.queue, err)
	}
	return nil
}
