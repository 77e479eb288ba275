package cohort

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

const (
	// A host sweeps every busyTick while it knows of an unfinished cohort, and otherwise every idleTick.
	busyTick = 2 * time.Second
	idleTick = 30 * time.Second
	// sweepSize is how many cohorts a sweep visits in turn, beside the ones whose time is over.
	sweepSize = 50
	sweepTime = time.Minute
	// spillWindow is how many of the shards for spilled cohorts a sweep reads.
	spillWindow = 128
	// openTime is how long a cohort may be in the index without a head.
	openTime = time.Hour
)

// sweeper visits the unfinished cohorts of a Store, and helps them to their ends. Only the goroutine of Run uses it.
type sweeper struct {
	o     *Options
	store *Store

	round int
	// A lap reads all shards for spilled cohorts, a window in each sweep.
	lap, window int
	spilled     []byte // the value of spilledKey when the lap began; nil if the lap has found a cohort
	losses      map[life]loss
	surveys     map[string]survey // by queue
}

// Run ends cohorts whose time is over, and sends what dead hosts have left unsent, until ctx ends.
func (s *Store) Run(ctx context.Context) {
	var telling sync.WaitGroup
	defer telling.Wait()
	telling.Go(func() { s.tellHeld(ctx) })
	w := &sweeper{o: &s.o, store: s, losses: map[life]loss{}, surveys: map[string]survey{}}
	var last time.Time
	failed := false
	for range clock.Every(ctx, busyTick) {
		if !s.active.Swap(false) && time.Since(last) < idleTick {
			continue
		}
		last = time.Now()
		err := w.sweep(ctx)
		if err != nil && !failed && s.index.used.Load() && ctx.Err() == nil {
			s.o.Logger.Warn("unfinished cohorts may not end in time", logkey.Error, err)
		}
		failed = err != nil
	}
}

func (w *sweeper) sweep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sweepTime)
	defer cancel()
	index, spilled, err := w.store.index.readMain(ctx)
	if err != nil || (len(index.Open) == 0 && spilled == nil) {
		return err
	}
	w.round++
	err = w.visitSome(ctx, index.Open, w.round)
	if spilled != nil {
		err = cmp.Or(err, w.sweepSpilled(ctx, spilled))
	}
	return cmp.Or(err, w.o.Ready(ctx))
}

// sweepSpilled visits the cohorts in the next window of spill shards. If a whole lap has found none, and no cohort has spilled
// meanwhile, it removes spilledKey, so that hosts stop reading those shards.
func (w *sweeper) sweepSpilled(ctx context.Context, spilled []byte) error {
	w.store.active.Store(true)
	if w.window == 0 {
		w.spilled = spilled
	}
	some, err := w.store.index.readShards(ctx, mainShards+w.window, spillWindow)
	if err != nil {
		return err
	}
	if len(some.Open) > 0 {
		w.spilled = nil
	}
	err = w.visitSome(ctx, some.Open, w.lap)
	if w.window = (w.window + spillWindow) % spillShards; w.window > 0 {
		return err
	}
	w.lap++
	if w.spilled == nil {
		return err
	}
	// A bucket cannot delete on a condition, so the value expires.
	if err = w.o.Bucket.Replace(ctx, []byte(spilledKey), w.spilled, []byte("none"), time.Second); errors.Is(err, drivers.ErrNotFound) {
		return nil
	}
	return err
}

// visitSome visits the cohorts whose turn it is, and those whose time is over.
func (w *sweeper) visitSome(ctx context.Context, open []listed, turn int) (first error) {
	turns := len(open)/sweepSize + 1
	for i, l := range open {
		if i%turns == turn%turns || time.Now().UnixMilli() > l.Deadline {
			first = cmp.Or(first, w.visit(ctx, l))
		}
	}
	return first
}

func (w *sweeper) visit(ctx context.Context, l listed) error {
	h, err := w.store.head(ctx, l.ID, time.Now())
	switch missing := errors.Is(err, drivers.ErrNotFound); {
	case missing && time.Since(time.UnixMilli(l.Opened)) < openTime:
		return nil
	case missing:
		return w.store.index.delist(ctx, l)
	case err != nil:
		return err
	case h.finished():
		return w.store.index.retire(ctx, l)
	case h.End != nil || len(h.Unsent) > 0 || !time.Now().Before(h.Deadline):
		return w.goOn(ctx, h)
	case h.state() == "cancelling":
		return w.endCancelled(ctx, h)
	case h.heldByLetters():
		return w.releaseHold(ctx, h)
	}
	return nil
}

// goOn ends a cohort if that is due, and sends what other hosts have left unsent.
func (w *sweeper) goOn(ctx context.Context, h *head) error {
	var left []unsent
	claim := func(h *head) error {
		left = nil
		for i, u := range h.Unsent {
			if claimEnded(u.Claimed, time.Now()) {
				h.Unsent[i].Claimed = time.Now().UTC()
				left = append(left, u)
			}
		}
		return nil
	}
	_, err := w.store.change(ctx, h, claim)
	if err != nil {
		return err
	}
	for _, u := range left {
		err = cmp.Or(err, w.store.resume(ctx, h, u))
	}
	return err
}
