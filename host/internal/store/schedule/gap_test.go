package schedule_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

func TestShortestGapOfAnInterval(t *testing.T) {
	if got := schedule.Every(90 * time.Second).ShortestGap(time.Now()); got != 90*time.Second {
		t.Errorf("the shortest gap of every 90s is %s", got)
	}
}
