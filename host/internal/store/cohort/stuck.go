package cohort

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// A cohort can get stuck in two ways. A cancelled cohort waits for a member that is delayed for a long time. Or a cohort with
// Hold waits for the replay of a dead letter that its queue has removed. The sweeper ends both waits.

// quietTime is how long a cohort must be idle before the sweeper ends its wait. It is well above busyTick, the interval at
// which hosts note that they still hold members.
const quietTime = 10 * time.Second

// patience returns how long this cohort must be idle. That is a whole lease if its queues may have messages in flight, because
// a member whose host has died returns only after its lease.
func (w *sweeper) patience(ctx context.Context, h *head) (time.Duration, error) {
	longest := quietTime
	for _, name := range h.Queues {
		q, err := w.o.Open(ctx, name)
		if err != nil {
			return 0, err
		}
		n, err := q.Counts(ctx)
		if err != nil {
			return 0, fmt.Errorf("queue %s: %w", name, err)
		}
		if info := q.Info(); n.InFlight > 0 || !info.Caps.FindDelayed { // the counts of other brokers are estimates
			longest = max(longest, info.Lease+busyTick)
		}
	}
	return longest, nil
}

// tellHeld delays the end of each cancelled cohort while this host holds members of it. It runs until ctx ends.
func (s *Store) tellHeld(ctx context.Context) {
	var before map[string]bool
	for range clock.Every(ctx, busyTick) {
		held := s.o.Held()
		for id := range held {
			if !before[id] { // most members end sooner
				continue
			}
			if err := s.tell(ctx, id); err != nil && !errors.Is(err, drivers.ErrNotFound) && ctx.Err() == nil {
				s.o.Logger.Debug("could not note that a member still runs", logkey.Cohort, id, logkey.Error, err)
			}
		}
		before = held
	}
}

func (s *Store) tell(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	h, err := s.head(ctx, id, time.Now().Add(-busyTick/2))
	if err != nil || h.state() != "cancelling" {
		return err
	}
	_, err = s.change(ctx, h, func(h *head) error {
		h.noteBusy()
		return nil
	})
	return err
}

func (h *head) noteBusy() {
	if h.state() == "cancelling" {
		h.Busy = time.Now().UTC()
	}
}

// endCancelled counts the waiting members of a cancelled cohort as cancelled, once no host has any. They never run.
func (w *sweeper) endCancelled(ctx context.Context, h *head) error {
	quiet := min(time.Since(h.Cancelled), time.Since(h.Busy))
	if quiet < quietTime {
		return nil
	}
	if all, err := w.o.AllTell(ctx); !all {
		return err
	}
	if longest, err := w.patience(ctx, h); err != nil || quiet < longest {
		return err
	}
	return w.cancelWaiting(ctx, h)
}

func (w *sweeper) cancelWaiting(ctx context.Context, h *head) error {
	none, _, err := w.store.blobs.put(ctx, h, []Details{}) // released hosts expect details
	if err != nil {
		return err
	}
	return w.restate(ctx, h, "waiting", func(_ int, e entry) entry {
		if e.state > Withdrawn {
			return e
		}
		if e.details == 0 {
			e.details = none
		}
		e.state = Cancelled
		return e
	})
}

// restate changes the members in all pages that may have some in a state. next gets the number and the entry of each.
func (w *sweeper) restate(ctx context.Context, h *head, state string, next func(int, entry) entry) error {
	written := map[int]sums{}
	for index := 0; index*pageSize < h.Total; index++ {
		if !h.mayHave(index, state) {
			continue
		}
		p, err := w.store.pages.update(ctx, pageName{h.life(), index}, h.ttl(), func(p *page) error {
			for n := range min(pageSize, h.Total-index*pageSize) {
				p.set(n, next(index*pageSize+n, p.entries[n]))
			}
			return nil
		})
		if err != nil {
			return err
		}
		written[index] = p.sums()
	}
	_, err := w.store.change(ctx, h, func(h *head) error {
		for index, sums := range written {
			h.take(index, sums)
		}
		return nil
	})
	return err
}

// heldByLetters reports whether a cohort waits for nothing but its dead letters.
func (h *head) heldByLetters() bool {
	n, letters := h.counts()
	return h.state() == "sealed" && h.Hold && n.Waiting == 0 && letters > 0
}

// loss is a cohort whose dead letters were not found.
type loss struct {
	since time.Time
	pages pageSums // as they were then
}

// maxLosses is how many losses the sweeper remembers.
const maxLosses = 10_000

// releaseHold counts the dead members of a cohort as dropped, once none of them has a dead letter any more. It spares
// those whose letter is gone because of a replay.
func (w *sweeper) releaseHold(ctx context.Context, h *head) error {
	for _, queue := range h.Queues {
		if found, err := w.hasLetter(ctx, queue, h.life()); found || err != nil {
			delete(w.losses, h.life())
			return err
		}
	}
	// A member is counted before its letter is stored, and after its letter is replayed.
	l, known := w.losses[h.life()]
	if !known || !slices.Equal(l.pages, h.Pages) {
		if len(w.losses) >= maxLosses {
			clear(w.losses)
		}
		w.losses[h.life()] = loss{time.Now(), h.Pages}
		return nil
	}
	if longest, err := w.patience(ctx, h); err != nil || time.Since(l.since) < longest {
		return err
	}
	replayed, err := w.uncountedReplays(ctx, h)
	if err != nil {
		return err
	}
	err = w.restate(ctx, h, "dead", func(number int, e entry) entry {
		if e.state == Dead && !replayed[number] {
			e.state = Dropped
		}
		return e
	})
	if err != nil {
		return err
	}
	delete(w.losses, h.life())
	if len(replayed) == 0 {
		w.o.Logger.Warn("the dead letters that held a cohort are gone, so it ends; see dead.max and dead.keep of its queues", logkey.Cohort, h.ID)
	}
	return nil
}

// uncountedReplays returns the numbers of the members that count as dead, although their replay has begun.
func (w *sweeper) uncountedReplays(ctx context.Context, h *head) (map[int]bool, error) {
	numbers := map[int]bool{}
	for index := 0; index*pageSize < h.Total; index++ {
		if !h.mayHave(index, "dead") {
			continue
		}
		name := pageName{h.life(), index}
		begun, err := w.store.replays.read(ctx, name, time.Now())
		if err != nil {
			return nil, err
		}
		p, err := w.store.pages.read(ctx, name, time.Now())
		if err != nil {
			return nil, err
		}
		for n, e := range &p.entries {
			if e.state == Dead && begun.entries[n].follows(e) {
				numbers[index*pageSize+n] = true
			}
		}
	}
	return numbers, nil
}

// survey has one dead letter of a queue for each cohort.
type survey struct {
	at      time.Time
	entries map[life]string
}

// hasLetter reports whether a queue may have a dead letter of a cohort. It reads through the queue's letters only if the one
// that it found last is gone.
func (w *sweeper) hasLetter(ctx context.Context, queue string, of life) (bool, error) {
	q, err := w.o.Open(ctx, queue)
	if err != nil {
		return false, err
	}
	letters, ok := q.(drivers.DeadLetters)
	if !ok || !q.Info().Caps.BrowseDead {
		n, err := q.Counts(ctx)
		return !ok || n.Dead > 0, err
	}
	last := w.surveys[queue]
	entry, found := last.entries[of]
	if time.Since(last.at) < quietTime/2 {
		return found, nil
	}
	if found {
		if _, err := letters.GetDead(ctx, entry); !errors.Is(err, drivers.ErrNotFound) {
			return true, err
		}
	}
	entries, err := lettersByCohort(ctx, letters)
	if err != nil {
		return false, fmt.Errorf("dead letters of queue %s: %w", queue, err)
	}
	w.surveys[queue] = survey{time.Now(), entries}
	_, found = entries[of]
	return found, nil
}

// lettersByCohort returns the newest dead letter of each cohort, which its queue removes last.
func lettersByCohort(ctx context.Context, letters drivers.DeadLetters) (map[life]string, error) {
	const atATime = 200
	entries := map[life]string{}
	for after := ""; ; {
		some, err := letters.ListDead(ctx, after, atATime)
		if err != nil || len(some) == 0 {
			return entries, err
		}
		for _, l := range some {
			if ref, isMember := RefOf(l.Headers); isMember {
				entries[ref.life] = l.Entry
			}
		}
		after = some[len(some)-1].Entry
	}
}
