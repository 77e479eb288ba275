package clock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

func TestPrecedes(t *testing.T) {
	const s, h = time.Second, time.Hour
	for name, c := range map[string]struct {
		at, event, asked time.Duration // from the moment at which the process learns of the event
		want             bool
	}{
		"before a past event":                {-2 * h, -h, 0, true},
		"after a past event":                 {-s, -h, 0, false},
		"the clocks differ a little":         {s, 2 * s, 2 * s, true},
		"before the process has learnt":      {-s, 8 * h, 0, true},
		"after the process has learnt":       {s, 8 * h, s, false},
		"the clock has reached the event":    {s, 20 * s, h, false},
		"both times are from the fast clock": {7 * h, 8 * h, 0, true},
		"later by the fast clock":            {9 * h, 8 * h, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			learnt := time.Now()
			time.Sleep(c.asked)
			if got := clock.Precedes(learnt.Add(c.at), learnt.Add(c.event), learnt); got != c.want {
				t.Errorf("%s: Precedes() = %t, want %t", name, got, c.want)
			}
		})
	}
	if now := time.Now(); !clock.Precedes(now, now.Add(h), time.Time{}) {
		t.Error("the time of an event is not trusted, although it is unknown when the process has learnt of it")
	}
}
