package schedule_test

import (
	"context"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// run lets a host look once a minute, both ends included.
func run(t *testing.T, s *schedule.Scheduler, all []schedule.Schedule, from time.Time, minutes int) {
	for n := range minutes + 1 {
		s.Step(t.Context(), from.Add(time.Duration(n)*time.Minute), all)
	}
}

func (b *broker) depth(t *testing.T) int { return checktest.Must(b.queue.Counts(t.Context()))(t).Depth }

// The schedule has run for ten hours until noon. So the broker still has the keys of the times that come again.
func TestClockIsSetBack(t *testing.T) {
	hourly := checktest.Must(schedule.Cron("0 * * * *", time.UTC))(t)
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		times schedule.Times
		step  time.Duration
		want  int // messages in the next hour
	}{
		"a small step repeats nothing":     {schedule.Every(time.Minute), 5 * time.Minute, 55},
		"a frequent schedule goes on":      {schedule.Every(time.Minute), 2 * time.Hour, 60},
		"a rare one waits for two hours":   {hourly, 2 * time.Hour, 0},
		"but not for eight":                {hourly, 8 * time.Hour, 1},
		"the last time is not sent again":  {schedule.Every(time.Minute), time.Hour, 59},
		"a schedule of the future goes on": {schedule.Every(time.Minute), 3 * year, 60},
	} {
		for _, restarts := range []bool{false, true} {
			b, all := newBroker(t), every(0)
			all[0].Times = c.times
			s := schedule.New(b.options())
			run(t, s, all, noon.Add(-10*time.Hour), 600)
			if restarts {
				s = schedule.New(b.options())
			}
			before := b.depth(t)
			run(t, s, all, noon.Add(-c.step), 60)
			if got := b.depth(t) - before; got != c.want {
				t.Errorf("%s, with restart %t: %d messages, want %d", name, restarts, got, c.want)
			}
		}
	}
}

func TestScheduleThatBeganByAFastClockLosesNoTime(t *testing.T) {
	b, all := newBroker(t), every(time.Hour)
	s := schedule.New(b.options())
	run(t, s, all, noon.Add(90*time.Minute), 0)
	run(t, s, all, noon, 60)
	checktest.Equal(t, "the messages", b.received(t), map[string]int{"s 2026-01-01T13:00:00Z": 1})
}

func TestSlowHostRewindsNothing(t *testing.T) {
	for _, latest := range []time.Time{noon, {}} {
		b, all := newBroker(t), every(time.Minute)
		run(t, schedule.New(b.options()), all, noon.Add(-time.Minute), 1)
		slow := schedule.NewAmong(b.options(), func(_ context.Context, now time.Time) (time.Time, time.Time) { return latest, now })
		run(t, slow, all, noon.Add(-8*time.Hour), 5)
		checktest.Equal(t, "the messages", b.depth(t), 1)
	}
}

func TestBootInThePastMakesNoMissedTimes(t *testing.T) {
	b, all := newBroker(t), every(time.Hour)
	s := schedule.New(b.options())
	run(t, s, all, noon.Add(-time.Minute), 1)
	run(t, s, all, noon.AddDate(-1, 0, 0), 5)
	run(t, s, all, noon.Add(10*time.Minute), 50)
	checktest.Equal(t, "the messages", b.received(t), map[string]int{"s 2026-01-01T12:00:00Z": 1, "s 2026-01-01T13:00:00Z": 1})
}

func TestClaimOfAFastClockEnds(t *testing.T) {
	b, all := newBroker(t), every(time.Minute)
	all[0].Missed = schedule.MissedLast
	o := b.options()
	o.Send = func(context.Context, string, drivers.Message, string) (string, error) { // the host is frozen meanwhile
		run(t, schedule.New(b.options()), all, noon.Add(time.Minute), 1)
		return "", drivers.ErrClosed
	}
	fast := schedule.New(o)
	run(t, fast, all, noon, 0)
	run(t, fast, all, noon.Add(8*time.Hour), 0)
	checktest.Equal(t, "the messages", b.received(t), map[string]int{"s 2026-01-01T12:01:00Z": 1, "s 2026-01-01T12:02:00Z": 1})
}

func TestRewoundScheduleDoesNotOverlap(t *testing.T) {
	s := newSkipping(t)
	s.step(480)
	s.end(0)
	s.step(1, 2, 3, 4)
	checktest.Equal(t, "the messages", len(s.sent), 2)
	s.end(1)
	s.step(5)
	checktest.Equal(t, "the messages after an end", len(s.sent), 3)
}
