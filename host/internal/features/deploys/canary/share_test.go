package canary_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// atOnce returns how many messages the canary gets while none of its runs ends.
func (tr *trial) atOnce(d drivers.Delivery, prepare func(*stage.Attempt)) (n int) {
	var next func()
	next = func() {
		for range 500 {
			s := steps{a: tr.Attempt(d), old: succeeds, new: func(a *stage.Attempt) { n++; next(); succeeds(a) }}
			prepare(s.a)
			if tr.pass(&s) != "old" {
				return
			}
		}
	}
	next()
	return n
}

func TestItTakesOnlyItsShare(t *testing.T) {
	for settings, want := range map[string]int{
		"":                            4, // of the queue's 16 slots
		"concurrency = 5":             2,
		"concurrency = 1":             1,
		"limits = [{ running = 24 }]": 2, // on each of three hosts
		"limits = [{ rate = '1/h' }]": 4,
		"limits = [{ running = 3, key = 'header:Customer' }]": 1,
	} {
		tr := newTrialWith(t, record.Rules{Percent: 25}, "[handlers.job]\n"+settings)
		tr.hosts = 3
		checktest.Equal(t, "the runs with "+settings, tr.atOnce(drivers.Delivery{}, func(*stage.Attempt) {}), want)
	}
	tr := newTrial(t, record.Rules{Percent: 25})
	checktest.Equal(t, "the runs with a database", tr.atOnce(drivers.Delivery{}, func(a *stage.Attempt) { stagetest.Grant(a.Handler, "main") }), 2)
}

func TestItRestsAfterALongRun(t *testing.T) {
	for settings, long := range map[string]engine.Result{
		"concurrency = 1":              {Duration: time.Hour},
		"limits = [{ cpu = '1s/1h' }]": {CPU: 100 * time.Millisecond},
		"":                             {CPU: time.Hour}, // of the host's processors
	} {
		tr := newTrialWith(t, record.Rules{Percent: 50}, "[handlers.job]\n"+settings)
		long.End = stagetest.Returned(abi.Success)
		for range 200 {
			tr.work(drivers.Delivery{}, steps{new: func(a *stage.Attempt) { stagetest.Ran(a, long) }, old: succeeds})
		}
		checktest.Equal(t, "the runs with "+settings, tr.take().Succeeded, 1)
		tr.sent().expect("a message that only it can run", steps{new: succeeds}, "new publish: ack 0")
	}
}

func TestItsOwnMessagesWaitForRoom(t *testing.T) {
	tr := newTrial(t, rarely)
	first, second := tr.Attempt(tr.sent().Delivery), tr.Attempt(tr.sent().Delivery)
	leave, wait := tr.stage.EarlyRule(t.Context(), first)
	if wait != nil {
		t.Fatalf("the first message waits for %s, want a place", wait.Why)
	}
	if _, wait = tr.stage.EarlyRule(t.Context(), second); wait == nil {
		t.Fatal("the second message has a place, want it to wait")
	}
	woken := make(chan bool)
	go func() {
		_, ok := wait.Hold(t.Context())
		woken <- ok
	}()
	checktest.Equal(t, "the calls of the first", tr.pass(&steps{a: first, new: succeeds}), "new publish")
	leave(true)
	checktest.Equal(t, "the second is woken", <-woken, true)
	checktest.Equal(t, "the calls of the second", tr.pass(&steps{a: second, new: succeeds}), "new publish")
}

func TestRunsThatHang(t *testing.T) {
	takes := func(d time.Duration) func(*stage.Attempt) {
		return func(a *stage.Attempt) {
			stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Success), Duration: d})
		}
	}
	for name, c := range map[string]struct {
		patience, slow, canary, serving time.Duration
		own                             bool
		want                            string
	}{
		"it hangs":                     {slow: time.Second, canary: 11 * time.Second, want: "the run had not ended after 10s"},
		"it is quick enough":           {slow: time.Second, canary: 9 * time.Second, want: "success"},
		"the serving version is slow":  {slow: time.Minute, canary: 4 * time.Minute, want: "success"},
		"nothing to judge by":          {canary: time.Hour, want: "success"},
		"this message is slow on both": {slow: time.Second, canary: 11 * time.Second, serving: 3 * time.Second, want: "neither"},
		"a new step":                   {slow: time.Second, canary: 50 * time.Second, own: true, want: "success"},
		"a new step hangs":             {slow: time.Second, canary: 61 * time.Second, own: true, want: "after 1m0s"},
		"more patience":                {patience: time.Hour, slow: time.Second, canary: time.Minute, want: "success"},
		"little patience, and it is not used up by the serving version": {patience: time.Minute, canary: time.Hour, serving: 20 * time.Second, want: "after 1m"},
		"less patience": {patience: time.Second, canary: 2 * time.Second, want: "after 1s"},
	} {
		tr := newTrial(t, record.Rules{Percent: 100, PatienceMS: int(c.patience.Milliseconds())})
		var d drivers.Delivery
		if c.own {
			d = tr.sent().Delivery
		}
		began := time.Now()
		tr.work(d, steps{old: takes(c.serving), new: func(a *stage.Attempt) {
			tr.EndHangs(c.slow, began.Add(c.canary))
			takes(c.canary)(a)
		}})
		got := "neither"
		if counts := tr.take(); counts.Succeeded == 1 {
			got = "success"
		} else if counts.Failed == 1 {
			got = counts.Error
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: the message counts as %q, want %q", name, got, c.want)
		}
	}
}

func TestARejectionInterruptsItsRuns(t *testing.T) {
	tr := newTrial(t, record.Rules{Percent: 100})
	(&journey{trial: tr}).expect("the calls", steps{new: func(*stage.Attempt) { tr.Reject() }, old: succeeds}, "new discard old: ack 0")
	checktest.Equal(t, "the counts", tr.take(), record.Counts{})
}
