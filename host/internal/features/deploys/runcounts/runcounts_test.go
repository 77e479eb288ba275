package runcounts_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

func TestMeter(t *testing.T) {
	site, m := stagetest.New(t, "", ""), &runcounts.Meter{}
	s := runcounts.Stage(m)
	s.Settled(site.Attempt(drivers.Delivery{})) // without a run
	checktest.Equal(t, "Jobs() without a run", m.Jobs(), nil)
	a := site.Attempt(drivers.Delivery{})
	s.Settled(stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Success)}))
	s.Discard(stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Retry)}))
	checktest.Equal(t, "Jobs()", m.Jobs(), []string{"job"})
	taken := m.Take("job")
	checktest.Equal(t, "Take()", taken, runcounts.Modules{a.Digest: {Runs: 2, Failures: 1, Lengths: [16]int64{2}}})
	checktest.Equal(t, "Jobs() after Take()", m.Jobs(), nil)

	a.Input.Journal = &journal.Journal{}
	sleep := stagetest.Returned(abi.Delay)
	sleep.Outcome.Delay = time.Hour
	s.Settled(stagetest.Ran(a, engine.Result{End: sleep}))
	m.GiveBack("job", taken)
	u := m.Peek("job")[a.Digest]
	checktest.Equal(t, "the runs after GiveBack()", u.Runs, 3)
	checktest.Between(t, "the time until the durable message wakes", time.Until(u.Wakes), 50*time.Minute, time.Hour)
}

func TestMeterTellsModulesApart(t *testing.T) {
	site, m := stagetest.New(t, "", ""), &runcounts.Meter{}
	a := site.Attempt(drivers.Delivery{})
	for _, a.Digest = range []string{"old", "new", "old", "old"} {
		runcounts.Stage(m).Settled(stagetest.Ran(a, engine.Result{End: abi.End{Cause: abi.Interrupted}}))
	}
	checktest.Equal(t, "Take()", m.Take("job"), runcounts.Modules{"old": {Runs: 3}, "new": {Runs: 1}})
}

func TestSlow(t *testing.T) {
	site, m := stagetest.New(t, "", ""), &runcounts.Meter{}
	a := site.Attempt(drivers.Delivery{})
	slowAfter := func(runs int, end abi.End, took time.Duration) time.Duration {
		for range runs {
			runcounts.Stage(m).Settled(stagetest.Ran(a, engine.Result{End: end, Duration: took}))
		}
		return m.Peek("job")[a.Digest].Slow()
	}
	success := stagetest.Returned(abi.Success)
	checktest.Equal(t, "Slow() after a timeout", slowAfter(1, abi.End{Cause: abi.Timeout}, time.Hour), 0)
	checktest.Equal(t, "Slow() after one run", slowAfter(1, success, 5*time.Second), 8*time.Second)
	checktest.Equal(t, "Slow() when that run is among the slowest 1 %", slowAfter(99, success, time.Millisecond), time.Second)
	checktest.Equal(t, "Slow() after runs of days", slowAfter(5, success, 100*time.Hour), time.Second<<15)
}
