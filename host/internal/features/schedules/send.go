package schedules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// This file sends the messages of the stored schedules.

const (
	// sendsAtOnce is how many schedules of a queue a host works on. So a broker that hangs delays only its own queues.
	sendsAtOnce = 32
	// longestRest is the most time between two tries of a schedule that fails.
	longestRest    = 30 * time.Second
	searchesAtOnce = 4
)

// serveStored looks for due schedules at each whole second, which is when they can be due.
func (s *Schedules) serveStored(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	turns := map[string]chan struct{}{}
	for clock.Sleep(ctx, time.Until(time.Now().Truncate(time.Second).Add(time.Second))) {
		for _, sl := range s.store.takeDue(time.Now()) {
			if turns[sl.Queue] == nil {
				turns[sl.Queue] = make(chan struct{}, sendsAtOnce)
			}
			turn := turns[sl.Queue]
			running.Go(func() {
				turn <- struct{}{}
				defer func() { <-turn }()
				s.work(ctx, sl)
			})
		}
	}
}

func (s *store) takeDue(now time.Time) (due []*slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.restsUntil) && s.restsUntil.Sub(now) <= longestRest { // or the clock was set back
		return nil
	}
	s.restsUntil = now.Add(longestRest).Round(0) // by the wall clock, like the times of schedules
	for _, sl := range s.slots {
		switch {
		case sl.running || (sl.next.IsZero() && !clock.InFuture(sl.looked, now)):
		case !sl.next.After(now) || clock.InFuture(sl.looked, now):
			sl.running, sl.looked = true, now
			due = append(due, sl)
		case sl.next.Before(s.restsUntil):
			s.restsUntil = sl.next.Round(0)
		}
	}
	return due
}

// nextLook returns when a host should first look at an entry.
func (e *entry) nextLook(now time.Time) time.Time {
	switch {
	case len(e.owed(now)) > 0 || e.State.Claim != nil:
		return now
	case !e.Paused.IsZero():
		return time.Time{}
	case e.stranded(now):
		return now
	}
	return e.parsed.Times.Next(e.done())
}

// work sends what is due of one schedule, and notes when to look again.
func (s *Schedules) work(ctx context.Context, sl *slot) {
	var next, last time.Time
	var err error
	for again := true; again && err == nil && ctx.Err() == nil; {
		var e *entry
		e, err = readEntry(ctx, s.store.existing, sl.parsed.Name)
		if e == nil || e.Revision < sl.Revision { // it is removed, or a change is lost until the next poll
			next = time.Now()
			break
		}
		v := &view{bucket: s.store.bucket, entry: e}
		next, again, err = s.step(ctx, v, sl)
		last = v.entry.State.Last
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	sl.running, sl.next, sl.last, sl.failure = false, next, latest(last, sl.last), err
	s.store.restsUntil = time.Time{}
	if err == nil {
		sl.failures = 0
		return
	}
	sl.failures++
	sl.next = time.Now().Add(min(time.Duration(sl.failures)*time.Second, longestRest))
	if ctx.Err() == nil {
		s.warnings.Do(func() {
			s.site.Log.Warn("could not send a scheduled message, trying again", "schedule", sl.parsed.Name, logkey.Queue, sl.Queue, logkey.Error, err)
		})
	}
}

// step lets a scheduler work on an entry. again is true if that has sent a time which was owed.
func (s *Schedules) step(ctx context.Context, v *view, sl *slot) (next time.Time, again bool, err error) {
	e, now := v.entry, time.Now()
	c, state, owed := e.parsed, e.State, e.owed(now)
	missedUntil := e.missedUntil(now)
	claimed := state.Claim != nil && state.Claim.Due.After(missedUntil)
	switch {
	case !e.Paused.IsZero() && len(owed) == 0:
		return time.Time{}, false, nil
	case e.stranded(now):
		next, err = s.followClock(ctx, v, now)
		return next, false, err
	case s.whyHeld(e) != "":
		next, err = s.hold(e, now)
		return next, false, err
	case state.Claim != nil && now.Before(state.Claim.Until):
		return now, false, nil
	case len(owed) > 0: // a scheduler sends a claim that has run out, also if its schedule has no times
		if c.Times, c.Missed = (schedule.Times{}), schedule.MissedAll; !claimed {
			state.Claim = &schedule.Claim{Due: owed[0]}
		}
	default:
		state.Last = latest(state.Last, e.Since)
		if from := latest(state.Last, missedUntil); now.Sub(c.Times.Next(from)) >= lateness && e.Claimed.After(now.Add(-lateness)) && !c.Skip {
			state.Last, c.Missed = from, schedule.MissedAll
		}
		if minimum := s.boundsOf(e).interval; e.Shortest < minimum { // the plan was lowered
			state.Last = latest(state.Last, state.Sent.Add(minimum-1))
		}
		if due := c.Times.Next(state.Last); !claimed && (due.IsZero() || due.After(now)) {
			return due, false, nil
		}
	}
	state.Times = c.Times.String() // or the scheduler would take the schedule for a new one
	v.shown = state
	o := schedule.Options{Bucket: v, Logger: s.site.Log,
		Gone: func(ctx context.Context, queue, id string) bool { return s.isGone(ctx, &sl.search, queue, id) },
		CohortsEnded: func(ctx context.Context, ids []string) (ended bool, _ error) {
			ended, err = s.cohortsEnded(ctx, ids)
			return ended, err
		},
		Send: func(ctx context.Context, _ string, m drivers.Message, key string) (id string, _ error) {
			id, err = s.sendStored(ctx, e, m, key)
			return id, err
		}}
	if !c.Skip || sl.failures > 0 { // work reports the failures, and only for some of thousands
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if next = schedule.New(o).Step(ctx, now, []schedule.Schedule{c}); next.Sub(now) >= lateness {
		next = e.parsed.Times.Next(now)
	}
	return next, len(owed) > 0 && len(v.entry.owed(now)) < len(owed), cmp.Or(err, v.failure)
}

// hold returns when to look again at a schedule that this host must not send. That is an error if no other host sends it either,
// unless the schedule is one of a customer's handler.
func (s *Schedules) hold(e *entry, now time.Time) (next time.Time, err error) {
	due := e.parsed.Times.Next(e.done())
	if !e.OfPlan && !due.IsZero() && now.Sub(due) > lateness {
		return now, errors.New(s.whyHeld(e))
	}
	return latest(due, now.Add(longestRest)), nil
}

// isGone lets only a few of the stored schedules search at once. The others skip a time.
func (s *Schedules) isGone(ctx context.Context, own *search, queue, id string) bool {
	defer s.searching.Add(-1)
	if s.searching.Add(1) > searchesAtOnce {
		return false
	}
	if own.looks[[2]string{queue, id}] == nil {
		*own = *s.newSearch()
	}
	return own.isGone(ctx, queue, id)
}

func (s *Schedules) sendStored(ctx context.Context, e *entry, m drivers.Message, key string) (id string, err error) {
	if m, err = s.complete(e, m); err != nil {
		return "", err
	}
	return s.send(ctx, e.Queue, m, key)
}

// problems has at most one problem for each queue, apart from those of customers, because all its schedules tend to fail together.
func (s *Schedules) problems(away map[string]error) (all []problems.Problem) {
	if away[s.broker] != nil {
		return nil
	}
	type group struct{ queue, job, owner string } // only a customer's schedules have a job
	add := func(g group, what string, cause error, count int) {
		p := problems.New(problems.Schedule, g.queue, g.job, what, time.Time{})
		p.Text, p.Count, p.Owner = fmt.Sprintf("%s: %v", what, cause), count, g.owner
		if g.queue == "" { // other hosts send them
			p.Severity = problems.Ticket
		}
		all = append(all, p)
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	if s.store.failure != nil {
		add(group{}, "this host cannot follow the changes of schedules", s.store.failure, 0)
	}
	if names := slices.Sorted(maps.Keys(s.store.unreadable)); len(names) > 0 {
		add(group{}, "schedules do not run here; upgrade this host, or remove them", s.store.unreadable[names[0]], len(names))
	}
	counts, causes := map[group]int{}, map[group]error{}
	for name, sl := range s.store.slots {
		if sl.failures > 1 && !errors.Is(sl.failure, quota.ErrFull) { // a customer's backlog is a problem of its own
			g := group{queue: sl.Queue, owner: s.site.Owners.Of(sl.Job, time.Time{})}
			if g.owner != "" {
				g.job = sl.Job
			}
			counts[g]++
			causes[g] = fmt.Errorf("%s: %w", name, sl.failure)
		}
	}
	for g, n := range counts {
		add(g, "schedules cannot send their messages", causes[g], n)
	}
	return all
}
