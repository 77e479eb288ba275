package canary_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/canary"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// trial is a job with a canary.
type trial struct {
	*stagetest.Site
	*canary.Canary
	table   *canary.Table
	stage   stage.Stage
	hosts   int
	last    string // the version in the message's journal
	lastErr error
	serving string // the digest of a version that has replaced the message's
}

func newTrial(t *testing.T, rules record.Rules) *trial { return newTrialWith(t, rules, "") }

func newTrialWith(t *testing.T, rules record.Rules, settings string) *trial {
	tr := &trial{Site: stagetest.New(t, settings, ""), table: &canary.Table{}}
	plugins := tr.Host.Plugins
	checktest.OK(t, "installing the canary", plugins.Install("new", hosttest.Noop(t)))
	checktest.OK(t, "loading the canary", plugins.Load(t.Context()))
	tr.Canary = &canary.Canary{ID: "ID", Rules: rules, Acquire: func() (*plugindir.Plugin, plugindir.State) { return plugins.Acquire("new") }}
	p, _ := tr.Acquire()
	defer p.Release()
	tr.Digest = p.Digest()
	tr.table.Set("job", tr.Canary)
	tr.stage = canary.Stage(tr.table, canary.Options{Resources: (&stagetest.Database{}).Set(), Hosts: func(string) int { return tr.hosts },
		Serving:     func(string) string { return tr.serving },
		LastVersion: func(context.Context, *stage.Attempt) (string, error) { return tr.last, tr.lastErr }})
	return tr
}

// steps ends the runs as the test says, and notes the calls.
type steps struct {
	a           *stage.Attempt
	new, old    func(*stage.Attempt)
	publish     func(*stage.Attempt)
	refusal     *stage.Answer        // is returned in place of the serving version's run
	late        func(*stage.Attempt) // is called after Work
	calls       []string
	interrupted bool
}

func (s *steps) Run(_ context.Context, p *plugindir.Plugin) *stage.Answer {
	s.a.Digest = p.Digest()
	if p == s.a.Plugin && s.refusal != nil {
		return s.refusal
	}
	if p == s.a.Plugin {
		s.calls = append(s.calls, "old")
		s.old(s.a)
	} else {
		s.calls = append(s.calls, "new")
		s.new(s.a)
		if s.interrupted {
			stagetest.Ran(s.a, engine.Result{End: abi.End{Cause: abi.Interrupted}, Duration: s.a.Result.Duration})
		}
	}
	return nil
}

func (s *steps) Publish() {
	s.calls = append(s.calls, "publish")
	if s.publish != nil {
		s.publish(s.a)
	}
}

func (s *steps) Interrupter() func() { return func() { s.interrupted = true } }

func (s *steps) Discard() { s.calls = append(s.calls, "discard") }

func (tr *trial) work(d drivers.Delivery, s steps) string {
	s.a = tr.Attempt(d)
	return tr.pass(&s)
}

// pass takes an attempt through the stage, and returns the calls.
func (tr *trial) pass(s *steps) string {
	answer := tr.stage.BeforeAdmission(tr.T.Context(), s.a)
	if answer == nil {
		answer = tr.stage.Work(tr.T.Context(), s.a, s)
	}
	if answer != nil && answer.End == nil {
		return strings.Join(append(s.calls, "put back"), " ")
	}
	if answer != nil {
		s.a.SetEnd(*answer.End)
	}
	if s.late != nil {
		s.late(s.a)
	}
	if s.a.Spared() {
		s.calls = append(s.calls, "spared")
	}
	tr.stage.Settled(s.a)
	return strings.Join(s.calls, " ")
}

// take returns the counts since the last call.
func (tr *trial) take() record.Counts {
	return checktest.Must(tr.Store(func(c record.Counts) (record.Counts, error) { return c, nil }))(tr.T)
}

func returns(kind abi.Kind) func(*stage.Attempt) {
	return func(a *stage.Attempt) { stagetest.Ran(a, engine.Result{End: stagetest.Returned(kind)}) }
}

func ends(cause abi.Cause, starved bool) func(*stage.Attempt) {
	return func(a *stage.Attempt) {
		stagetest.Ran(a, engine.Result{End: abi.End{Cause: cause, Text: "why"}, Starved: starved})
	}
}

var succeeds = returns(abi.Success)

func TestWhatBecomesOfAMessage(t *testing.T) {
	tr := newTrial(t, record.Rules{Percent: 100})
	const fellBack = "new discard old"
	against := func(text string) record.Counts { return record.Counts{Failed: 1, Message: "m", Error: text} }
	staysOnCanary := func(a *stage.Attempt) { returns(abi.Retry)(a); a.Digest = tr.Digest }
	refused := func(a *stage.Attempt) { a.Fail(stage.SendFailed(abi.Limit, "too large")) }
	for name, c := range map[string]struct {
		steps  steps
		calls  string
		counts record.Counts
	}{
		"success":           {steps{new: succeeds}, "new publish", record.Counts{Succeeded: 1}},
		"retry":             {steps{new: returns(abi.Retry), old: succeeds}, fellBack, against("retry")},
		"permanent":         {steps{new: returns(abi.Permanent), old: succeeds}, fellBack, against("permanent")},
		"reject":            {steps{new: returns(abi.Reject), old: succeeds}, fellBack, against("reject")},
		"timeout":           {steps{new: ends(abi.Timeout, false), old: returns(abi.Delay)}, fellBack, against("retry: why")},
		"no instance":       {steps{new: ends(abi.Interrupted, true), old: succeeds}, fellBack, against("interrupted: why")},
		"refused follow-up": {steps{new: succeeds, publish: refused, old: succeeds}, "new publish discard old", against("retry: message_send: too large")},
		"a bad message":     {steps{new: returns(abi.Retry), old: returns(abi.Permanent)}, fellBack, record.Counts{FailedBoth: 1}},
		"durable":           {steps{new: returns(abi.Retry), old: staysOnCanary}, fellBack + " spared", against("retry")},
		"a needless pause":  {steps{new: returns(abi.Pause), old: succeeds}, fellBack, against("pause")},
		"both pause":        {steps{new: returns(abi.Pause), old: returns(abi.Pause)}, fellBack, record.Counts{}},
		"old is cut off":    {steps{new: returns(abi.Retry), old: ends(abi.Interrupted, false)}, fellBack, record.Counts{}},
		"lease is used up":  {steps{new: ends(abi.Timeout, false), refusal: stage.PutBack(0)}, "new discard put back", against("retry: why")},
		"database is down":  {steps{new: ends(abi.Interrupted, true), refusal: stage.PutBack(0)}, "new discard put back", record.Counts{}},
		"delay":             {steps{new: returns(abi.Delay)}, "new publish", record.Counts{}},
		"the host stops":    {steps{new: ends(abi.Interrupted, false)}, "new publish", record.Counts{}},
		"cancelled":         {steps{new: ends(abi.Cancelled, false)}, "new publish", record.Counts{}},
		"lease lost":        {steps{new: ends(abi.LeaseLost, false)}, "new publish", record.Counts{}},
	} {
		checktest.Equal(t, name+": the calls", tr.work(drivers.Delivery{}, c.steps), c.calls)
		checktest.Equal(t, name+": the counts", tr.take(), c.counts)
	}
	tr.last = tr.Digest
	tr.work(stagetest.Again(drivers.Tally{Failures: 1}), steps{new: returns(abi.Retry), old: staysOnCanary})
	checktest.Equal(t, "the counts after a durable message has failed again", tr.take(), record.Counts{})
}

func TestWhichMessagesItGets(t *testing.T) {
	tr := newTrial(t, record.Rules{Percent: 100})
	fine := steps{new: succeeds, old: succeeds}
	woken := stagetest.Again(drivers.Tally{Delays: 1})
	checktest.Equal(t, "a message that has stalled", tr.work(stagetest.Again(drivers.Tally{Stalls: 1}), fine), "old")
	tr.last = tr.Attempt(woken).Digest
	checktest.Equal(t, "a durable message of the serving version", tr.work(drivers.Delivery{Redelivered: true}, fine), "old")
	tr.Accept()
	tr.last = ""
	checktest.Equal(t, "a new message after Accept()", tr.work(drivers.Delivery{}, fine), "old")
	tr.last = tr.Digest
	checktest.Equal(t, "a durable message of the canary", tr.work(woken, fine), "new publish")
	tr.Acquire = func() (*plugindir.Plugin, plugindir.State) { return nil, plugindir.Loading }
	checktest.Equal(t, "that message while the canary loads", tr.work(woken, fine), "put back")
	tr.last, tr.lastErr = "", errors.New("away")
	checktest.Equal(t, "a message whose journal cannot be read", tr.work(woken, fine), "put back")
}

func TestShare(t *testing.T) {
	tr := newTrial(t, record.Rules{Percent: 10})
	for range 10_000 {
		tr.work(drivers.Delivery{}, steps{new: succeeds, old: succeeds})
	}
	if n := tr.take().Succeeded; n < 750 || n > 1250 { // more than eight standard deviations
		t.Errorf("the canary got %d of 10,000 messages, want about 1,000", n)
	}
}

func TestASuccessWaitsForEarlierMessages(t *testing.T) {
	tr := newTrial(t, record.Rules{Percent: 100})
	tr.work(drivers.Delivery{}, steps{old: succeeds, new: func(a *stage.Attempt) {
		for range 3 {
			tr.work(drivers.Delivery{}, steps{new: succeeds})
		}
		tr.work(drivers.Delivery{}, steps{new: returns(abi.Retry), old: succeeds})
		got := tr.take()
		checktest.Equal(t, "successes and failures while the first message hangs", []int{got.Succeeded, got.Failed}, []int{0, 1})
		ends(abi.Timeout, false)(a)
	}})
	got := tr.take()
	checktest.Equal(t, "successes and failures afterwards", []int{got.Succeeded, got.Failed}, []int{3, 1})
}

func TestItStopsWithoutTheStore(t *testing.T) {
	tr := newTrial(t, record.Rules{Percent: 100, Failures: 2})
	fails := steps{new: returns(abi.Retry), old: succeeds}
	tr.work(drivers.Delivery{}, steps{new: succeeds})
	for range 2 {
		checktest.Equal(t, "the calls", tr.work(drivers.Delivery{}, fails), "new discard old")
		if _, err := tr.Store(func(record.Counts) (record.Counts, error) { return record.Counts{}, context.DeadlineExceeded }); err == nil {
			t.Error("Store() = nil, want the error of the store")
		}
	}
	checktest.Equal(t, "the calls after two failures", tr.work(drivers.Delivery{}, fails), "old")
	checktest.Equal(t, "the counts when the store is back", tr.take(), record.Counts{Failed: 2, Message: "m", Error: "retry"})
}

type shortLease struct{ stagetest.Lease }

func (*shortLease) Lasts(until time.Time) bool { return time.Until(until) < time.Minute }

func TestItNeedsTheRestOfAFixedLease(t *testing.T) {
	tr := newTrial(t, record.Rules{Percent: 100})
	s := &steps{a: tr.Attempt(drivers.Delivery{}), new: succeeds, old: succeeds}
	s.a.Lease = &shortLease{}
	s.a.Queue.Info.Caps.Renewable = false
	tr.stage.Work(t.Context(), s.a, s)
	checktest.Equal(t, "the calls", s.calls, []string{"old"})
}
