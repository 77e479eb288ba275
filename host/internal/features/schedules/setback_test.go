package schedules

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// writeAhead stores a schedule as a host with a fast clock would have left it.
func (w *world) writeAhead(s *Schedules, name string, step time.Duration) {
	e := checktest.Must(readEntry(w.t.Context(), s.store.existing, name))(w.t)
	ahead := time.Now().Add(step).UTC()
	e.Since, e.Claimed, e.State.Last, e.State.Sent = ahead, ahead, ahead, ahead
	w.check(e.write(w.t.Context(), w.bucket))
}

// serveBeside starts a host that finds another one whose clock is ahead by lead.
func (w *world) serveBeside(lead time.Duration) *Schedules {
	s := w.idle()
	s.clocks.others = func(context.Context) (time.Duration, bool) { return lead, true }
	ctx, cancel := context.WithCancel(w.t.Context())
	w.t.Cleanup(cancel)
	go s.store.follow(ctx)
	go s.serveStored(ctx)
	return s
}

func TestStoredScheduleAfterAFastClock(t *testing.T) {
	for name, c := range map[string]struct {
		step, lead time.Duration
		want       string
	}{
		"a small step":             {20 * time.Second, 0, "30 40 50 60"},
		"hours":                    {8 * time.Hour, 0, "40 50 60"},
		"years":                    {30000 * time.Hour, 0, "40 50 60"},
		"only this host is behind": {8 * time.Hour, 8 * time.Hour, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.do(w.idle(), set, "s", `"every":"10s"`)
				w.writeAhead(w.idle(), "s", c.step)
				s := w.serveBeside(c.lead)
				e := checktest.Must(readEntry(w.t.Context(), s.store.existing, "s"))(w.t)
				checktest.Equal(w.t, "the time until the next message", time.Until(s.storedStatus(e).Next), c.step+10*time.Second)
				w.until(65)
				w.hasSent("s", c.want)
			})
		})
	}
}

func TestRunningHostLooksAgainAfterAStep(t *testing.T) {
	inWorld(t, func(w *world) {
		s := w.idle()
		w.do(s, set, "s", `"every":"24h"`)
		checktest.Equal(w.t, "the due schedules", len(s.store.takeDue(time.Now())), 0)
		checktest.Equal(w.t, "those after the step", len(s.store.takeDue(time.Now().Add(-time.Hour))), 1)
	})
}

func TestClocksMustBeSteady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead, known := time.Duration(0), true
		c := clocks{others: func(context.Context) (time.Duration, bool) { return lead, known }}
		waits := func(when string) {
			began := time.Now()
			latest, again := c.read(t.Context(), began)
			for ; latest.IsZero(); latest, again = c.read(t.Context(), time.Now()) {
				time.Sleep(time.Until(again))
			}
			checktest.Equal(t, "the wait "+when, time.Since(began), steadyTime)
			checktest.Equal(t, "the lead "+when, time.Until(latest), lead)
			time.Sleep(askEvery)
		}
		waits("at first")
		lead = time.Hour
		waits("after another host has come")
		time.Sleep(time.Hour)
		waits("an hour later")
		known = false
		latest, _ := c.read(t.Context(), time.Now())
		checktest.Equal(t, "the time without an answer", latest, time.Time{})
	})
}
