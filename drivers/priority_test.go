package drivers_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// The shares do not depend on the size of the batches. A level without messages leaves its share to the next.
func TestTurns(t *testing.T) {
	type percent [drivers.Levels]int
	for _, want := range []percent{{90, 9, 1}, {90, 10, 0}, {90, 0, 10}, {0, 90, 10}, {100, 0, 0}, {0, 0, 100}} {
		for _, batch := range []int{1, 8, 500} {
			var turns drivers.Turns
			var got percent
			for range 100_000 / batch {
				turns.Take(batch, func(l drivers.Level, n int) int {
					if want[l] == 0 {
						return 0
					}
					got[l] += n
					return n
				})
			}
			for l := range got {
				got[l] = (got[l] + 500) / 1000
			}
			if got != want {
				t.Errorf("batches of %d: shares %v, want %v", batch, got, want)
			}
		}
	}
}
