package feature_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestErasureReachesTheRunsOfAFastClock(t *testing.T) {
	now := time.Now()
	run := &ledger.Row{Customer: "acme", Finished: now.Add(time.Hour)}
	e := feature.Erasure{Customer: "acme", At: now, Learnt: now}
	late, again := e, e
	late.At, again.Again = now.Add(-time.Hour), true
	checktest.Equal(t, "whether the run is erased at once, by a late host, and after a restore",
		[]bool{e.HasRun(run, false), late.HasRun(run, false), again.HasRun(run, false)}, []bool{true, false, false})
}
