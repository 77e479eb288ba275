package usage_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/shipping/usage"
	"github.com/guesthand/guesthand/host/internal/stage/stagetest"
	"github.com/guesthand/guesthand/host/journal"
)

func TestMeter(t *testing.T) {
	site, m := stagetest.New(t, "", ""), &usage.Meter{}
	s := usage.Stage(m)
	s.Settled(site.Attempt(drivers.Delivery{})) // without a run
	stagetest.Equal(t, "Jobs() without a run", m.Jobs(), nil)
	a := site.Attempt(drivers.Delivery{})
	s.Settled(stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Success)}))
	s.Discard(stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Retry)}))
	stagetest.Equal(t, "Jobs()", m.Jobs(), []string{"job"})
	taken := m.Take("job")
	stagetest.Equal(t, "Take()", taken, usage.Modules{a.Digest: {Runs: 2, Failures: 1}})
	stagetest.Equal(t, "Jobs() after Take()", m.Jobs(), nil)

	a.Input.Journal = &journal.Journal{}
	sleep := stagetest.Returned(abi.Delay)
	sleep.Outcome.Delay = time.Hour
	s.Settled(stagetest.Ran(a, engine.Result{End: sleep}))
	m.GiveBack("job", taken)
	u := m.Peek("job")[a.Digest]
	stagetest.Equal(t, "the runs after GiveBack()", u.Runs, 3)
	stagetest.Between(t, "the time until the durable message wakes", time.Until(u.Wakes), 50*time.Minute, time.Hour)
}
