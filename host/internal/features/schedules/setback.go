package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// This file lets schedules go on after the clocks were set back. To one host, its own slow clock looks the same. So it first asks the
// others for their clocks.

const (
	// steadyTime is for how long the clocks must say the same. Meanwhile a host can restart, or NTP can correct a clock after a boot.
	steadyTime = 30 * time.Second
	askEvery   = 5 * time.Second
)

// clocks watches the clocks of all hosts, while a schedule asks for them.
type clocks struct {
	// others returns how far the clock of any other host is ahead of this one's.
	others func(context.Context) (lead time.Duration, known bool)

	mu     chans.Mutex
	asked  time.Time
	latest time.Time // of all clocks, at that moment
	steady time.Time // since when that time has advanced evenly; zero if the last question has failed
}

// read implements schedule.Clocks.
func (c *clocks) read(ctx context.Context, _ time.Time) (latest, again time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if passed := time.Since(c.asked); passed >= askEvery {
		expected := c.latest.Add(passed)
		lead, known := c.others(ctx)
		c.asked = time.Now()
		c.latest = c.asked.Round(0).Add(lead)
		if !known {
			c.steady = time.Time{}
		} else if c.steady.IsZero() || passed > 2*steadyTime || c.latest.Sub(expected).Abs() > lateness {
			c.steady = c.asked
		}
	}
	if c.steady.IsZero() || c.asked.Sub(c.steady) < steadyTime {
		return time.Time{}, c.asked.Add(askEvery)
	}
	return c.latest.Add(time.Since(c.asked)), time.Now().Add(steadyTime)
}

func (s *Schedules) leadOfOthers(ctx context.Context) (lead time.Duration, known bool) {
	lead, err := peers.ClockLead(ctx, s.site.Peers)
	if err != nil && ctx.Err() == nil {
		s.warnings.Do(func() {
			s.site.Log.Warn("the last time of a schedule lies in the future, and the other hosts do not tell their clocks", logkey.Error, err)
		})
	}
	return lead, err == nil
}

// reached returns the state with the last moment that needs no message.
func (e *entry) reached() schedule.State {
	state := e.State
	state.Last = clock.Later(state.Last, e.Since)
	return state
}

func (e *entry) stranded(now time.Time) bool {
	return schedule.Stranded(e.parsed.Times, e.reached(), now)
}

// followClock rewinds a stranded entry, unless a host's clock agrees with it. It returns when to look again.
func (s *Schedules) followClock(ctx context.Context, v *view, now time.Time) (next time.Time, err error) {
	latest, again := s.clocks.read(ctx, now)
	if latest.IsZero() || !v.entry.stranded(latest) {
		return again, nil
	}
	e := *v.entry
	state, note, err := schedule.Rewound(e.reached(), latest)
	if err != nil {
		return now, err
	}
	e.State, e.Since, e.Owed, e.Claimed = state, state.Last, nil, time.Time{}
	e.Notes = map[string]json.RawMessage{}
	maps.Copy(e.Notes, v.entry.Notes)
	e.Notes[schedule.AheadNote] = note
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	if err := e.write(ctx, v.bucket); errors.Is(err, cas.ErrConflict) { // another host was faster
		return now, nil
	} else if err != nil {
		return now, err
	}
	s.warnings.Do(func() {
		s.site.Log.Warn("the clock was set back, so schedules go on from the present time", "schedule", e.parsed.Name, "last", v.entry.done())
	})
	return now, nil
}
