package worker

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/admit"
)

// A chain whose every run sends the next page and some work for another job goes on for thousands of pages, and the
// shares never add up to more than was left.
func TestShares(t *testing.T) {
	sends := func(jobs ...string) (all []engine.Send) {
		for _, job := range jobs {
			all = append(all, engine.Send{Message: drivers.Message{Job: job}})
		}
		return all
	}
	for _, tt := range []struct {
		sends       []engine.Send
		generations int // until nothing is left for the run's own job
	}{
		{sends("page"), 1_000_000},
		{sends("page", "items"), 10_000},
		{sends("page", "page"), 10},
		{sends("items", "items"), 10},
	} {
		a := &attempt{job: "page", d: &delivery{Message: admit.Message{Delivery: &drivers.Delivery{}}}}
		a.result.Sends = tt.sends
		left, generations := 1_000_000, 0
		for ; left >= len(tt.sends); generations++ {
			share, total := a.shares(left, func(*engine.Send) bool { return true }), len(tt.sends)
			for i := range tt.sends {
				total += share(&tt.sends[i])
			}
			if total > left {
				t.Fatalf("%d are shared, and %d were left", total, left)
			}
			left = share(&tt.sends[0])
		}
		if generations < tt.generations {
			t.Errorf("%d messages end after %d generations, want at least %d", len(tt.sends), generations, tt.generations)
		}
	}
}
