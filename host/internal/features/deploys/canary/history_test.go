package canary_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// rarely is a share at which a test's messages are never drawn.
var rarely = record.Rules{Percent: 1e-12}

// journey is a message over several deliveries.
type journey struct {
	*trial
	drivers.Delivery
}

// sent returns a message that the canary has sent to its own handler.
func (tr *trial) sent() *journey {
	tr.last = tr.Digest // so that the canary gets the parent
	m := drivers.Message{Job: "job", Headers: drivers.Header{}}
	tr.work(drivers.Delivery{}, steps{new: func(a *stage.Attempt) { a.Sign("q", &m); succeeds(a) }})
	tr.last = ""
	tr.take()
	return &journey{tr, drivers.Delivery{Headers: m.Headers}}
}

// expect delivers the message, and checks the calls and the verdict. It then does to the message what the worker would.
func (j *journey) expect(what string, s steps, want string) {
	j.T.Helper()
	s.a = j.Attempt(j.Delivery)
	got := j.pass(&s)
	j.Redelivered = true
	if !strings.HasSuffix(got, "put back") {
		d := s.a.Decision()
		got += fmt.Sprint(": ", d.Verdict, " ", d.Tally.Failures)
		j.Carry.Tally = d.Tally
		if s.a.Noted() {
			j.Carry.Errors = append(j.Carry.Errors, drivers.RunError{Attempt: 1, At: time.Now(), Text: d.Reason})
		}
	}
	checktest.Equal(j.T, what, got, want)
}

func TestWhatACanarySendsGoesToIt(t *testing.T) {
	tr := newTrial(t, rarely)
	tr.sent().expect("its message", steps{new: succeeds}, "new publish: ack 0")
	checktest.Equal(t, "the counts", tr.take(), record.Counts{Succeeded: 1})

	j := tr.sent()
	j.expect("a failure", steps{new: returns(abi.Retry), old: returns(abi.Permanent)}, "new discard old spared: requeue 0")
	checktest.Equal(t, "the counts", tr.take(), record.Counts{Failed: 1, Message: "m", Error: "retry"})
	j.expect("a retry", steps{new: returns(abi.Retry)}, "new: requeue 1")
	j.expect("a pause", steps{new: returns(abi.Pause), late: func(a *stage.Attempt) {
		checktest.Equal(t, "the job's pause", a.Decision().Pause, 0)
	}}, "new publish: requeue 1")
	j.expect("its end", steps{new: returns(abi.Permanent)}, "new spared: requeue 1")
	j.expect("the next delivery", steps{}, "put back")
	checktest.Equal(t, "the counts of the later runs", tr.take(), record.Counts{})

	j = tr.sent()
	j.Carry.Stalls = 1000
	j.expect("a message that kills hosts", steps{old: succeeds}, "old: ack 0")
	j = tr.sent()
	tr.Accept()
	j.expect("its message during the takeover", steps{new: succeeds}, "new publish: ack 0")
}

func TestItsMessagesOutliveARejection(t *testing.T) {
	tr := newTrial(t, rarely)
	known, unknown, rejected := tr.sent(), tr.sent(), tr.sent()
	tr.Reject()
	tr.table.Set("job", nil)
	for _, j := range []*journey{known, unknown, rejected} {
		j.expect("the first delivery at a host without the canary", steps{}, "put back")
	}
	known.expect("a message that the serving version knows", steps{old: succeeds}, "old: ack 0")
	rejected.expect("one that it rejects", steps{old: returns(abi.Reject)}, "old spared: requeue 0")
	unknown.expect("a retry", steps{old: returns(abi.Retry)}, "old: requeue 1")
	unknown.expect("a dead letter", steps{old: returns(abi.Permanent)}, "old spared: requeue 1")
	checktest.Equal(t, "Kept() before a message has waited", len(tr.table.Kept()), 0)
	unknown.expect("its next delivery", steps{}, "put back")
	checktest.Equal(t, "the version in Kept()", tr.table.Kept()[0].Serving, tr.Attempt(drivers.Delivery{}).Digest)

	later := steps{a: tr.Attempt(unknown.Delivery), old: returns(abi.Permanent)}
	later.a.Plugin, _ = tr.Acquire()
	defer later.a.Plugin.Release()
	checktest.Equal(t, "the calls when another version serves", tr.pass(&later), "old")

	expiring := steps{a: tr.Attempt(unknown.Delivery), old: returns(abi.Permanent)}
	expiring.a.Facts.Retention = time.Hour
	checktest.Equal(t, "the calls before the broker drops it", tr.pass(&expiring), "old")
	durable := steps{a: tr.Attempt(unknown.Delivery), old: returns(abi.Permanent)}
	durable.a.Now = time.Now().Add(time.Hour)
	durable.a.Handler.Durable = &config.Durable{Keep: 90 * time.Minute}
	checktest.Equal(t, "the calls before its journal expires", tr.pass(&durable), "old")
	unknown.Carry.Errors[0].At = time.Now().AddDate(0, 0, -8)
	unknown.expect("the message after a week", steps{old: returns(abi.Permanent)}, "old: dead 2")
}

func TestItTriesWhatTheServingVersionCannotKnow(t *testing.T) {
	tr := newTrial(t, rarely)
	unknown := returns(abi.Permanent)
	j := &journey{trial: tr}
	j.expect("a new task", steps{old: unknown}, "old spared: requeue 0")
	j.expect("a retry", steps{new: returns(abi.Retry)}, "new: requeue 1")
	j.expect("its end", steps{new: succeeds}, "new publish: ack 1")

	j = &journey{trial: tr}
	j.expect("a bad message", steps{old: unknown}, "old spared: requeue 0")
	j.expect("its end", steps{new: returns(abi.Reject), old: unknown}, "new discard old: dead 1")
	checktest.Equal(t, "the counts", tr.take(), record.Counts{Succeeded: 1, FailedBoth: 1})

	wrote := func(a *stage.Attempt) {
		stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Permanent)})
		a.Result.Wrote = true
	}
	(&journey{trial: tr}).expect("a failure after a write", steps{old: wrote}, "old: dead 1")
}

// Another host may serve the new version first, and send its messages without a signature.
func TestNoMessageDiesOfATakeover(t *testing.T) {
	tr := newTrial(t, rarely)
	unknown := returns(abi.Permanent)
	tr.Accept()
	j := &journey{trial: tr}
	j.expect("a new step while the canary is being loaded", steps{old: unknown}, "old spared: requeue 0")
	j.expect("its end", steps{new: succeeds}, "new publish: ack 0")

	tr.table.Set("job", nil)
	tr.serving = tr.Digest
	j = &journey{trial: tr}
	j.expect("a new step that has waited with the old version", steps{old: unknown}, "old spared: requeue 0")
	tr.serving = ""
	j.expect("a failure on the version that serves", steps{old: unknown}, "old: dead 1")
}

func TestLateFailuresKeepTheMessage(t *testing.T) {
	tr := newTrial(t, record.Rules{Percent: 100})
	refuseRetry := func(a *stage.Attempt) {
		end := *a.End()
		end.RetryRefused = "too large"
		a.SetEnd(end)
	}
	refuseResult := func(a *stage.Attempt) { a.SetEnd(stage.DeadLetter("too large")) }
	for name, s := range map[string]steps{"delay": {new: returns(abi.Delay), late: refuseRetry}, "result": {new: succeeds, late: refuseResult}} {
		j := &journey{trial: tr}
		j.expect("a refused "+name, s, "new publish spared: requeue 0")
		checktest.Equal(t, "the counts", tr.take(), record.Counts{Failed: 1, Message: "m", Error: "the message leaves the canary ID: too large"})
		j.expect("the next delivery", steps{old: succeeds}, "old: ack 0")
	}

	commits := func(a *stage.Attempt) { succeeds(a); a.Deduplicated = true; a.Committed = true }
	refuseSend := func(a *stage.Attempt) { a.Fail(stage.SendFailed(abi.Limit, "too large")) }
	j := &journey{trial: tr}
	j.expect("a refused follow-up after a commit", steps{new: commits, publish: refuseSend}, "new publish spared: requeue 0")
	checktest.Equal(t, "the failures", tr.take().Failed, 1)
	resumed := stage.EndAs(stage.Success())
	j.expect("the next delivery", steps{refusal: resumed, late: refuseSend}, "spared: requeue 0")
	checktest.Equal(t, "the jobs in Kept()", len(tr.table.Kept()), 1)
	j.expect("a delivery when the broker takes it", steps{refusal: resumed}, ": ack 0")
	checktest.Equal(t, "the jobs in Kept() afterwards", len(tr.table.Kept()), 0)
	j.expect("a delivery when the inbox has forgotten it", steps{old: ends(abi.Interrupted, false)}, "old: dead 0")
	j.Carry.Tally = j.Carry.Replayed()
	j.expect("its replay", steps{old: succeeds}, "old: ack 0")
}

func TestLaterStepsInheritTheProtection(t *testing.T) {
	tr := newTrial(t, rarely)
	first := tr.sent()
	first.Redelivered = true
	tr.table.Set("job", nil)
	next := drivers.Message{Job: "job", Headers: drivers.Header{}}
	first.expect("a step that the serving version knows", steps{old: func(a *stage.Attempt) { a.Sign("q", &next); succeeds(a) }}, "old: ack 0")
	(&journey{tr, drivers.Delivery{Headers: next.Headers}}).expect("the next step", steps{old: returns(abi.Permanent)}, "old spared: requeue 0")

	copied := drivers.Message{Job: "job", Headers: next.Headers.Clone()}
	tr.work(drivers.Delivery{}, steps{old: func(a *stage.Attempt) { a.Sign("q", &copied); succeeds(a) }})
	checktest.Equal(t, "the headers that another run has copied", len(copied.Headers), 0)
}

func TestDurableMessagesOfARejectedCanary(t *testing.T) {
	tr := newTrial(t, rarely)
	tr.table.Set("job", nil)
	tr.table.SetRejected("job", []string{tr.Digest})
	onCanary := func(kind abi.Kind) func(*stage.Attempt) {
		return func(a *stage.Attempt) { returns(kind)(a); a.Digest = tr.Digest }
	}
	j := &journey{trial: tr}
	j.expect("a pause", steps{old: onCanary(abi.Pause), late: func(a *stage.Attempt) {
		checktest.Equal(t, "the job's pause", a.Decision().Pause, 0)
	}}, "old: requeue 0")
	j.expect("a dead letter", steps{old: onCanary(abi.Permanent)}, "old spared: requeue 0")
	j.expect("the next delivery", steps{}, "put back")
}
