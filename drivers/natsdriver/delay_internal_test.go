package natsdriver

import (
	"testing"
	"testing/synctest"
	"time"
)

// Delays end together, never too early, and only a little late.
func TestRoundDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for d := time.Duration(0); d < time.Hour; d = 2*d + 777*time.Microsecond {
			ends := map[time.Time]bool{}
			for i := range time.Duration(1000) {
				asked := d + i*d/1000
				got := roundDelay(asked)
				if late := got - asked; late < 0 || late > min(max(asked/20, time.Millisecond), 1100*time.Millisecond) {
					t.Fatalf("%s became %s", asked, got)
				}
				ends[time.Now().Add(got)] = true
			}
			if maximum := 82 + int(d/time.Second); len(ends) > maximum {
				t.Errorf("1000 delays between %s and %s end at %d times", d, 2*d, len(ends))
			}
		}
	})
}
