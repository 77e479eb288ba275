package transaction_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/pipeline/transaction"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

var errDown = errors.New("connection refused")

// rig is the stage with one database.
type rig struct {
	*stagetest.Site
	*transaction.Transactions
	stage stage.Stage
	db    *stagetest.Database
}

func newRig(t *testing.T) rig {
	db := &stagetest.Database{}
	transactions := transaction.New(db.Set())
	return rig{stagetest.New(t, "", ""), transactions, transactions.Stage(), db}
}

// seated returns an attempt whose handler uses the database, and to which the waiting room has given a seat.
func (r rig) seated(d drivers.Delivery) *stage.Attempt {
	r.T.Helper()
	*r.db = stagetest.Database{}
	a := r.Attempt(d)
	stagetest.Grant(a.Handler, "main")
	if place, wait := r.stage.Rule(r.T.Context(), a); place == nil || wait != nil {
		r.T.Fatalf("Rule() waits for %+v, want a seat", wait)
	}
	return a
}

// ran returns an attempt whose run has had the seat.
func (r rig) ran(result engine.Result) *stage.Attempt {
	r.T.Helper()
	a := r.seated(drivers.Delivery{})
	stagetest.GoesOn(r.T, "BeforeRun()", r.stage.BeforeRun(r.T.Context(), a))
	r.db.Calls = nil
	return stagetest.Ran(a, result)
}

func TestHandlerWithoutDatabase(t *testing.T) {
	r := newRig(t)
	a := r.Attempt(drivers.Delivery{Redelivered: true})
	if place, wait := r.stage.Rule(t.Context(), a); place != nil || wait != nil {
		t.Errorf("Rule() took a place: %t, and waits for %+v, want neither", place != nil, wait)
	}
	stagetest.GoesOn(t, "BeforeRun()", r.stage.BeforeRun(t.Context(), a))
	stagetest.GoesOn(t, "Recall()", r.stage.Recall(t.Context(), a))
	r.stage.Run(func(a *stage.Attempt, _ *plugindir.Plugin) { a.SetEnd(stage.Success()) })(a, nil)
	r.stage.AfterRun(a)
	checktest.Equal(t, "the end", *a.End(), stage.Success())
	checktest.Equal(t, "the calls of the database", r.db.Calls, nil)
	checktest.Equal(t, "a host without databases has a rule", transaction.New(nil).Stage().Rule != nil, false)
}

func TestWaitsForASeat(t *testing.T) {
	r := newRig(t)
	a := r.Attempt(drivers.Delivery{})
	stagetest.Grant(a.Handler, "main")
	r.db.Full = true
	_, wait := r.stage.Rule(t.Context(), a)
	checktest.Equal(t, "the wait", fmt.Sprint(wait.Why, " ", wait.For, wait.RunsNeedIt), "database 15s true")
	_, ok := wait.Hold(t.Context())
	checktest.Equal(t, "Hold() without a free seat", ok, false)
	stagetest.PutsBack(t, "BeforeRun() without a seat", r.stage.BeforeRun(t.Context(), a), 0, 0)
	r.db.Full = false
	place, ok := wait.Hold(t.Context())
	checktest.Equal(t, "Hold() with a free seat", ok, true)
	stagetest.GoesOn(t, "BeforeRun()", r.stage.BeforeRun(t.Context(), a))
	place(false)
	checktest.Equal(t, "the calls", r.db.Calls, []string{"Enter", "Leave"})
}

func TestRunGetsTheSeat(t *testing.T) {
	r := newRig(t)
	a := r.seated(drivers.Delivery{EnqueuedAt: time.UnixMilli(7), Carry: drivers.Carry{Tally: drivers.Tally{Stalls: 1}}})
	a.Handler.Durable = &config.Durable{}
	r.db.Entry.Step = "step 3"
	checktest.Equal(t, "CommittedStep() before BeforeRun", transaction.CommittedStep(a), "")
	stagetest.GoesOn(t, "BeforeRun()", r.stage.BeforeRun(t.Context(), a))
	checktest.Equal(t, "the visit", r.db.Visit, capability.Visit{Job: "job", Grant: drivers.Settings{"database": "main"},
		Timeout: a.Handler.Timeout, Tally: a.Carry.Tally, Durable: true, Key: a.Fingerprint(), Copy: 7})
	checktest.Equal(t, "CommittedStep()", transaction.CommittedStep(a), "step 3")
	checktest.Equal(t, "Deduplicated", a.Deduplicated, true)
	r.stage.Run(func(*stage.Attempt, *plugindir.Plugin) { r.db.Calls = append(r.db.Calls, "run") })(a, nil)
	checktest.Equal(t, "the calls", r.db.Calls, []string{"Enter", "Begin", "run"})

	a = r.seated(drivers.Delivery{Provisional: true})
	r.db.NoInbox = true
	stagetest.GoesOn(t, "BeforeRun() without an inbox", r.stage.BeforeRun(t.Context(), a))
	checktest.Equal(t, "Deduplicated without an inbox", a.Deduplicated || r.Deduplicates(a.Handler), false)
}

func TestMessageIsPutBack(t *testing.T) {
	r := newRig(t)
	for name, tc := range map[string]struct {
		delivery         drivers.Delivery
		entry            capability.Entry
		minimum, maximum time.Duration
	}{
		"a provisional id":            {drivers.Delivery{Provisional: true}, capability.Entry{}, 0, 0},
		"another run is at work":      {drivers.Delivery{}, capability.Entry{Found: capability.Busy}, time.Second, 2 * time.Second},
		"a copy has committed a step": {drivers.Delivery{}, capability.Entry{Step: "1"}, time.Second, 2 * time.Second},
		"another copy is not done": {drivers.Delivery{EnqueuedAt: time.Now().Add(-40 * time.Minute)}, capability.Entry{Found: capability.OtherCopy},
			time.Second, 15 * time.Minute},
	} {
		a := r.seated(tc.delivery)
		r.db.Entry = tc.entry
		stagetest.PutsBack(t, "BeforeRun() with "+name, r.stage.BeforeRun(t.Context(), a), tc.minimum, tc.maximum)
		checktest.Equal(t, "the run's seat with "+name, a.Input.Seat, nil)
	}
	a := r.seated(drivers.Delivery{})
	stagetest.PutsBack(t, "BeforeRun() after a reload", transaction.New(r.db.Set()).Stage().BeforeRun(t.Context(), a), 0, 0)

	a = r.seated(drivers.Delivery{EnqueuedAt: time.Now().Add(-61 * time.Minute)})
	r.db.Entry.Found = capability.OtherCopy
	checktest.Equal(t, "the kind of end after an hour", r.stage.BeforeRun(t.Context(), a).End.Kind, policy.Hopeless)
}

// The database may have an outcome with follow-up messages, so not even a cancellation ends the message.
func TestDatabaseFails(t *testing.T) {
	r := newRig(t)
	expect := func(what string, answer *stage.Answer, logged string) {
		t.Helper()
		stagetest.PutsBack(t, what, answer, time.Second, 4*time.Second)
		checktest.Equal(t, "EvenIfCancelled of "+what, answer.EvenIfCancelled, true)
		r.Log.Expect(t, logged)
	}
	a := r.seated(drivers.Delivery{Redelivered: true})
	r.db.Err = errDown
	expect("BeforeRun()", r.stage.BeforeRun(t.Context(), a), "database main: connection refused")
	expect("Recall()", r.stage.Recall(t.Context(), a), "database main: connection refused")
	stopped, stop := context.WithCancel(t.Context())
	stop()
	expect("BeforeRun() while the host stops", r.stage.BeforeRun(stopped, a), "")
	expect("Resume() of a newer format", transaction.Resume(t.Context(), a, []byte(`{"format":3}`)), "has format 3")
	stagetest.Grant(a.Handler, "new")
	expect("BeforeRun() with a new database", r.stage.BeforeRun(t.Context(), a), "needs a restart")
}

func followUp(id string, h drivers.Header) stage.FollowUp {
	return stage.FollowUp{Queue: "q", Message: drivers.Message{ID: id, Job: "next", Key: "k", Headers: h, Payload: []byte("p"), NotBefore: time.Unix(9, 0).UTC()}}
}

func TestCommittedOutcomeIsResumed(t *testing.T) {
	r := newRig(t)
	a := r.ran(engine.Result{End: stagetest.Returned(abi.Success), Output: []byte("out")})
	a.FollowUps = []stage.FollowUp{followUp("m.0", drivers.Header{}), followUp("m.1", drivers.Header{})}
	r.stage.AfterRun(a)
	checktest.Equal(t, "the calls", r.db.Calls, []string{"Commit", "Leave"})
	checktest.Equal(t, "Committed", a.Committed, true)
	var times []time.Time
	for _, m := range a.FollowUps {
		times = append(times, checktest.Must(time.Parse(time.RFC3339Nano, m.Headers[merge.HeaderCommitted][0]))(t))
	}
	checktest.Equal(t, "the time between two follow-up messages", times[1].Sub(times[0]), time.Nanosecond)
	outcome := r.db.Committed
	checktest.Equal(t, "the start of the outcome", string(outcome[:28]), `{"format":1,"output":"b3V0",`)

	for _, tc := range []struct {
		delivery drivers.Delivery
		ask      func(context.Context, *stage.Attempt) *stage.Answer
		calls    []string
		resent   string
	}{
		{drivers.Delivery{}, r.stage.BeforeRun, []string{"Enter", "Leave"}, merge.ResentForCopy},
		{drivers.Delivery{Headers: drivers.Header{abi.HeaderReplays: {"1"}}}, r.stage.BeforeRun, []string{"Enter", "Leave"}, "true"},
		{drivers.Delivery{Redelivered: true}, r.stage.Recall, []string{"Leave", "Outcome"}, "true"},
	} {
		again := r.seated(tc.delivery)
		r.db.Entry = capability.Entry{Found: capability.Done, Outcome: outcome}
		checktest.Equal(t, "the answer", tc.ask(t.Context(), again), stage.EndAs(stage.Success()))
		for _, m := range a.FollowUps {
			m.Headers.Set(merge.HeaderResent, tc.resent)
		}
		checktest.Equal(t, "the follow-up messages", again.FollowUps, a.FollowUps)
		checktest.Equal(t, "the output", string(again.Result.Output), "out")
		checktest.Equal(t, "Committed and Deduplicated", again.Committed && again.Deduplicated, true)
		checktest.Equal(t, "the calls", r.db.Calls, tc.calls)
		r.Log.Expect(t, "committed before")
	}
}

func TestFormatsOfOutcomes(t *testing.T) {
	r := newRig(t)
	a := r.ran(engine.Result{End: stagetest.Returned(abi.Success)})
	r.stage.AfterRun(a)
	checktest.Equal(t, "the outcome of a run without result and messages", r.db.Committed, nil)
	checktest.Equal(t, "Resume() of that outcome", transaction.Resume(t.Context(), a, nil), stage.EndAs(stage.Success()))

	a = r.ran(engine.Result{End: stagetest.Returned(abi.Success)})
	a.Deduplicated = false
	a.FollowUps = []stage.FollowUp{followUp("m.0", drivers.Header{abi.HeaderCohort: {"c"}})}
	a.FollowUps[0].Claimed = true
	r.stage.AfterRun(a)
	checktest.Equal(t, "the outcome with a member", string(r.db.Committed), `{"format":2,"sends":[{"queue":"q","id":"m.0","job":"next","key":"k",`+
		`"headers":{"Guesthand-Cohort":["c"]},"payload":"cA==","not_before":"1970-01-01T00:00:09Z"}]}`)

	for text, want := range map[string]string{
		`{"format":2,"sends":[{"queue":"q"},{"queue":"gone"}]}`: `for the queue "gone", which the configuration lacks`,
		`{"format":1,"sends":7}`:                                "its outcome cannot be read",
	} {
		a = r.seated(drivers.Delivery{})
		end := transaction.Resume(t.Context(), a, []byte(text)).End
		if end.Kind != policy.Hopeless || !strings.Contains(end.Text, want) || a.FollowUps != nil {
			t.Errorf("Resume(%s) = %+v with %d messages, want a dead letter with %q and none", text, end, len(a.FollowUps), want)
		}
	}
}

func TestRecall(t *testing.T) {
	r := newRig(t)
	stagetest.GoesOn(t, "Recall() of a first delivery", r.stage.Recall(t.Context(), r.seated(drivers.Delivery{})))
	checktest.Equal(t, "the calls for a first delivery", r.db.Calls, nil)
	a := r.seated(drivers.Delivery{Redelivered: true})
	stagetest.GoesOn(t, "Recall() without an outcome", r.stage.Recall(t.Context(), a))
	r.db.Entry.Found = capability.Done
	a.Policy = policy.Policy{}
	checktest.Equal(t, "Recall()", r.stage.Recall(t.Context(), a), stage.EndAs(stage.Success()))
	checktest.Equal(t, "the attempts that the policy allows", a.Policy.MaxAttempts, 3)
}

func TestCommitFails(t *testing.T) {
	r := newRig(t)
	for cause, kind := range map[abi.Cause]policy.Kind{abi.Interrupted: policy.Blocked, abi.Limit: policy.Ordinary} {
		a := r.ran(engine.Result{End: stagetest.Returned(abi.Success), StateWritten: true})
		a.KeepState = true
		a.FollowUps = []stage.FollowUp{followUp("m.0", drivers.Header{})}
		r.db.HasWrites = true
		r.db.Failure = &abi.End{Cause: cause, Text: "no"}
		r.stage.AfterRun(a)
		checktest.Equal(t, "the end", *a.End(), stage.NewEnd(kind, cause, "no"))
		checktest.Equal(t, "the follow-up messages", a.FollowUps, nil)
		checktest.Equal(t, "Committed and KeepState", a.Committed && a.KeepState, true)
	}
	a := r.ran(engine.Result{End: stagetest.Returned(abi.Success)})
	a.FollowUps = []stage.FollowUp{{Message: drivers.Message{Headers: drivers.Header{}, NotBefore: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}}}
	r.stage.AfterRun(a)
	checktest.Equal(t, "the cause if the outcome cannot be encoded", a.End().Cause, abi.Limit)
	checktest.Equal(t, "the calls", r.db.Calls, []string{"Leave"})
}

func TestFailedRunIsRolledBack(t *testing.T) {
	r := newRig(t)
	for _, tc := range []struct{ hasWrites, stateWritten, keepsState bool }{{true, true, false}, {false, true, true}, {true, false, true}} {
		a := r.ran(engine.Result{End: stagetest.Returned(abi.Retry), StateWritten: tc.stateWritten})
		a.KeepState = true
		r.db.HasWrites = tc.hasWrites
		r.stage.AfterRun(a)
		checktest.Equal(t, fmt.Sprintf("KeepState for %+v", tc), a.KeepState, tc.keepsState)
		checktest.Equal(t, "the calls", r.db.Calls, []string{"Leave"})
	}
	r.Log.Expect(t, "so the state is dropped too")
}

func TestLostLease(t *testing.T) {
	r := newRig(t)
	for want, withJournal := range map[abi.Cause]engine.Journal{abi.Returned: nil, abi.LeaseLost: &journal.Journal{}} {
		a := r.ran(engine.Result{End: stagetest.Returned(abi.Success)})
		a.Lease = &stagetest.Lease{IsLost: true}
		a.Input.Journal = withJournal
		r.stage.AfterRun(a)
		checktest.Equal(t, "the cause", a.End().Cause, want)
		checktest.Equal(t, "Committed", a.Committed, want == abi.Returned)
	}
}

func TestLookUp(t *testing.T) {
	r := newRig(t)
	merged := capability.Entry{Found: capability.Done, Outcome: []byte(`{"format":1,"merged_into":"7","merged_ticket":"t"}`)}
	for _, tc := range []struct {
		into        string
		found, want capability.Entry
	}{
		{"", capability.Entry{}, capability.Entry{}},
		{"7", capability.Entry{Step: "1"}, capability.Entry{Step: "1"}},
		{"7", capability.Entry{Found: capability.Busy}, capability.Entry{Found: capability.Busy}},
		{"7", capability.Entry{}, merged},
	} {
		a := r.seated(drivers.Delivery{})
		r.db.Entry = tc.found
		checktest.Equal(t, "LastLookup() before LookUp", transaction.LastLookup(a), transaction.Lookup{})
		checktest.Equal(t, "LookUp()", r.LookUp(t.Context(), a, tc.into, "t"), nil)
		checktest.Equal(t, "LastLookup()", transaction.LastLookup(a), transaction.Lookup{Entry: tc.want, Asked: true})
		checktest.Equal(t, "the committed outcome", r.db.Committed, tc.want.Outcome)
		checktest.Equal(t, "the last call", r.db.Calls[len(r.db.Calls)-1], "Leave")
	}
	a := r.seated(drivers.Delivery{})
	checktest.Equal(t, "Resume() of a merge", transaction.Resume(t.Context(), a, merged.Outcome), stage.EndAs(stage.Merged("merged", "7", "t")))

	r.db.Full = true
	wait := r.LookUp(t.Context(), a, "7", "t")
	checktest.Equal(t, "the wait", fmt.Sprint(wait.Why, " ", wait.For), "database 15s")
	r.db.Full = false
	r.db.Failure = &abi.End{Text: "disk full"}
	_, ok := wait.Hold(t.Context())
	checktest.Equal(t, "Hold() and the error", fmt.Sprint(ok, transaction.LastLookup(a).Err), "true database main: disk full")
}
