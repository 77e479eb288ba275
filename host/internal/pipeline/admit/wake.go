package admit

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/jobfrom"
)

const (
	// wakeEvery is how often a room with waiting messages asks whether their causes were lifted. That needs no broker.
	wakeEvery = 500 * time.Millisecond
	// pruneEvery is how often it forgets the messages that are due.
	pruneEvery = 5 * time.Second
	// promoteBudget bounds one search for put-back messages. The messages that it does not reach return at their time.
	promoteBudget = time.Minute
	// promoteCalls is how many messages are promoted at a time. Each takes several requests.
	promoteCalls = 16
	// fewMessages is how many messages are searched one by one on a broker that would otherwise read its whole queue.
	fewMessages = 32
)

// Wake ends the waits whose causes were lifted, until ctx ends. q is the room's queue. If its broker cannot promote, the
// put-back messages return at their time.
func (r *Room) Wake(ctx context.Context, q drivers.Queue) {
	// A long search must not hold up the messages that wait in this host.
	var searches errgroup.Group
	searches.SetLimit(2)
	defer func() { _ = searches.Wait() }() // a search logs its own error
	_, canPromote := q.(drivers.Lister)
	canPromote = canPromote && q.Info().Caps.FindDelayed
	wanted := map[messageKey]putBack{}
	for pruned := time.Now(); clock.Sleep(ctx, wakeEvery); {
		if time.Since(pruned) >= pruneEvery {
			r.lines.prune()
			pruned = time.Now()
		}
		all := r.lines.list()
		all = slices.DeleteFunc(all, func(l *line) bool { return l.cause == nil || !l.cause.Lifted() })
		if lifted := r.lines.release(all, canPromote); len(wanted) < maxPromotable {
			maps.Copy(wanted, lifted)
		}
		if batch := wanted; len(batch) > 0 && searches.TryGo(func() error { r.promoteOrWarn(ctx, q, batch); return nil }) {
			wanted = map[messageKey]putBack{}
		}
		if len(wanted) == 0 && len(r.lines.list()) == 0 {
			select {
			case <-r.lines.busy:
			case <-ctx.Done():
			}
		}
	}
}

func (ls *lines) list() []*line {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.Collect(maps.Values(ls.all))
}

// release wakes the waiters of lines whose causes were lifted. With promote, it also takes their put-back messages off the
// list, and returns them.
func (ls *lines) release(lifted []*line, promote bool) map[messageKey]putBack {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	fresh := map[*line]bool{}
	for _, l := range lifted {
		for w := range l.here {
			w.wake()
		}
		clear(l.here)
		if !l.unreleased {
			continue
		}
		l.unreleased = false
		fresh[l] = true
		for level := range l.gate.levels { // or a message that must wait once more would return as late as before
			l.gate.levels[level].returns.reset()
		}
	}
	if !promote || len(fresh) == 0 {
		return nil
	}
	wanted := map[messageKey]putBack{}
	for key, p := range ls.named {
		if fresh[p.line] {
			wanted[key] = p
			ls.remove(key)
		}
	}
	return wanted
}

// promoteOrWarn promotes messages, and tries again after an error until promoteBudget is used up.
func (r *Room) promoteOrWarn(queue context.Context, q drivers.Queue, wanted map[messageKey]putBack) {
	ctx, cancel := context.WithTimeout(queue, promoteBudget)
	defer cancel()
	for pause := time.Second; ; pause *= 2 {
		err := r.promote(ctx, q, wanted)
		if err == nil || queue.Err() != nil {
			return
		}
		if drivers.Refused(err) || !clock.Sleep(ctx, pause) {
			r.o.Warn("promote", "could not end the delays of messages that were put back; they run at their time", logkey.Error, err)
			return
		}
	}
}

// promote ends the delays of the wanted messages. Most brokers have no index of ids, so it lists the delayed messages once,
// and promotes each by its entry.
func (r *Room) promote(ctx context.Context, q drivers.Queue, wanted map[messageKey]putBack) error {
	place := r.o.Config().JobFrom
	isWanted := func(d *drivers.Delivery) bool {
		_, ok := wanted[keyOf(d, d.Carry.Tally)]
		return ok && !delayedBySender(d)
	}
	match := jobfrom.Match(place, isWanted)
	var calls errgroup.Group
	calls.SetLimit(promoteCalls)
	start := func(id string, call func() ([]*drivers.Delivery, error)) {
		calls.Go(func() error {
			r.away.forget(id)
			if _, err := call(); !errors.Is(err, drivers.ErrNotFound) { // the message may be due by now
				return err
			}
			return nil
		})
	}
	if narrower, ok := q.(drivers.Narrower); ok && len(wanted) <= fewMessages {
		if timed, ok := narrower.Narrow(match).(drivers.TimedFinder); ok {
			for key := range wanted {
				start(key.id, func() ([]*drivers.Delivery, error) {
					return timed.PromoteEnqueued(ctx, key.id, time.UnixMilli(key.enqueued))
				})
			}
			return calls.Wait()
		}
	}
	lister, _ := jobfrom.Lister(place, q)
	// A message that is due meanwhile is never found, so the search also ends when the last one is due.
	var last int64
	for _, p := range wanted {
		last = max(last, p.due)
	}
	found := map[messageKey]bool{}
	for o := (drivers.ListOptions{Delayed: true, Limit: drivers.MaxListed / 4}); ; {
		page, err := lister.ListWaiting(ctx, o)
		for i := range page.Messages {
			if m := &page.Messages[i]; isWanted(&m.Delivery) {
				found[keyOf(&m.Delivery, m.Carry.Tally)] = true
				id, finder := m.ID, q.(drivers.Lister).At(m.Entry, match)
				start(id, func() ([]*drivers.Delivery, error) { return finder.PromoteWaiting(ctx, id) })
			}
		}
		o.After = page.Next
		if err != nil || o.After == "" || len(found) == len(wanted) || seconds(time.Now()) > last {
			return errors.Join(err, calls.Wait())
		}
	}
}

// delayedBySender reports whether the time that a message's sender has asked for is still to come. Such a message may
// have been sent together with a put-back one, under the same id.
func delayedBySender(d *drivers.Delivery) bool {
	text, ok := d.Headers.Get(abi.HeaderNotBefore)
	if !ok {
		return false
	}
	at, err := drivers.ParseTime(text)
	return err == nil && at.After(time.Now())
}
