package clock_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

func TestEveryTicksUntilItsContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		began := time.Now()
		for range clock.Every(ctx, time.Second) {
			break
		}
		var ticks []time.Duration
		for now := range clock.Every(ctx, time.Second) {
			ticks = append(ticks, now.Sub(began))
		}
		if want := []time.Duration{2 * time.Second, 3 * time.Second}; !slices.Equal(ticks, want) || ctx.Err() == nil {
			t.Errorf("the second loop has ticked at %v, want %v and the end of the context", ticks, want)
		}
	})
}

func TestLater(t *testing.T) {
	first, second := time.Unix(1, 0), time.Unix(2, 0)
	if a, b := clock.Later(first, second), clock.Later(second, first); !a.Equal(second) || !b.Equal(second) {
		t.Errorf("Later() = %v and %v, want %v", a, b, second)
	}
}
