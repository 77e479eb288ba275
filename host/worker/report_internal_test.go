package worker

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// If a retry is confirmed late, its row must not look newer than that of the next run.
func TestLateConfirmationKeepsTheOrderOfRuns(t *testing.T) {
	var a attempt
	a.result.Started, a.result.Duration = time.Now().Add(-time.Hour), time.Second
	a.decision.Verdict, a.decision.Delay = drivers.Requeue, time.Second
	if took := a.finished().Sub(a.result.Started); took != 2*time.Second {
		t.Errorf("finished %s after its start", took)
	}
}
