package cohort

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

func TestTimesOfAFastClock(t *testing.T) {
	now := time.Now()
	ahead, d := now.Add(time.Hour), &drivers.Delivery{EnqueuedAt: now}
	checktest.Equal(t, "whether a claim of an hour ahead, and one of a second ahead, have ended",
		[]bool{claimEnded(ahead, now), claimEnded(now.Add(time.Second), now)}, []bool{true, false})
	checktest.Equal(t, "whether a cancellation stops a member, and its replay",
		[]bool{Ref{}.stoppedBy(ahead, d), Ref{Replays: 1}.stoppedBy(ahead, d)}, []bool{true, false})
}
