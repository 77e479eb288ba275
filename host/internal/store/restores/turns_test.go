package restores

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
)

// A check beside a beat would compare the broker's counter with an outdated copy, and could miss a restore or invent one.
func TestCheckThatGetsNoTurnFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(&shippingtest.Bucket{}, slog.New(slog.DiscardHandler))
		checktest.OK(t, "taking the turn", c.busy.Take(t.Context()))
		for _, try := range []string{"first", "second"} { // the first must not end the other's turn
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := c.Check(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the %s Check() during another's turn = %v, want a timeout", try, err)
			}
			cancel()
		}
	})
}
