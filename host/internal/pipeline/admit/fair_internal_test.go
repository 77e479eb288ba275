package admit

import (
	"testing"
	"testing/synctest"

	"github.com/guesthand/guesthand/host/internal/config"
)

// The burst of one customer goes to a subqueue only if the free slots cannot take it.
func TestBurstInAFairQueue(t *testing.T) {
	const burst = 2 * maxHeld
	for idle, wantAside := range map[int]bool{burst: false, burst - 1: true} {
		synctest.Test(t, func(t *testing.T) {
			q := newQueue(NewHost(), config.Queue{})
			q.idle, q.fair = idle, newFair(q.Room, "header:Tenant", nil)
			q.receive(nil, numbered(burst)...)
			if aside := q.fair.leaving > 0; aside != wantAside {
				t.Errorf("with %d free slots, %d of %d messages are set aside", idle, q.fair.leaving, burst)
			}
		})
	}
}
