package stage_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

var errDown = errors.New("the store is down")

func TestFirstAnswerCounts(t *testing.T) {
	type question = func(context.Context, *stage.Attempt) *stage.Answer
	for name, tc := range map[string]struct {
		with func(question) stage.Stage
		ask  func(stage.List, context.Context, *stage.Attempt) *stage.Answer
	}{
		"Arrive":          {func(q question) stage.Stage { return stage.Stage{Arrive: q} }, stage.List.Arrive},
		"BeforeAdmission": {func(q question) stage.Stage { return stage.Stage{BeforeAdmission: q} }, stage.List.BeforeAdmission},
		"BeforeRun":       {func(q question) stage.Stage { return stage.Stage{BeforeRun: q} }, stage.List.BeforeRun},
		"Recall":          {func(q question) stage.Stage { return stage.Stage{Recall: q} }, stage.List.Recall},
	} {
		asked := 0
		answers := func(answer *stage.Answer) stage.Stage {
			return tc.with(func(context.Context, *stage.Attempt) *stage.Answer { asked++; return answer })
		}
		list := stage.List{{}, answers(nil), answers(stage.PutBack(time.Second)), answers(stage.PutBack(time.Hour))}
		checktest.Equal(t, name+"()", tc.ask(list, t.Context(), &stage.Attempt{}), &stage.Answer{Delay: time.Second})
		checktest.Equal(t, "stages asked by "+name, asked, 2)
		stagetest.GoesOn(t, name+"() without an answer", tc.ask(list[:2], t.Context(), &stage.Attempt{}))
	}
}

func TestOrderOfCalls(t *testing.T) {
	var calls []string
	named := func(name string, err error) stage.Stage {
		note := func(*stage.Attempt) { calls = append(calls, name) }
		return stage.Stage{AfterRun: note, Settled: note,
			Publish: func(context.Context, *stage.Attempt) error { note(nil); return err },
			Run: func(next stage.Runner) stage.Runner {
				return func(a *stage.Attempt, p *plugindir.Plugin) { note(a); next(a, p) }
			}}
	}
	expect := func(what string, want ...string) {
		t.Helper()
		checktest.Equal(t, "the calls of "+what, calls, want)
		calls = nil
	}
	list := stage.List{named("a", nil), {}, named("b", nil)}
	list.Wrap(func(*stage.Attempt, *plugindir.Plugin) { calls = append(calls, "run") })(nil, nil)
	expect("Wrap", "a", "b", "run")
	list.AfterRun(&stage.Attempt{})
	expect("AfterRun", "a", "b")
	list.Settled(&stage.Attempt{})
	expect("Settled", "a", "b")
	checktest.OK(t, "Publish", list.Publish(t.Context(), nil))
	expect("Publish", "b", "a")
	checktest.Equal(t, "Publish()", append(list, named("c", errDown)).Publish(t.Context(), nil), errDown)
	expect("a Publish that fails", "c")
}

func TestPersist(t *testing.T) {
	var seen []drivers.Verdict
	sees := stage.Stage{Persist: func(a *stage.Attempt) *stage.End { seen = append(seen, a.Decision().Verdict); return nil }}
	fails := stage.Stage{Persist: func(*stage.Attempt) *stage.End { return new(stage.DeadLetter("no room")) }}
	a := &stage.Attempt{KeepState: true}
	a.SetEnd(stage.Success())
	checktest.Equal(t, "PersistFinal()", stage.List{{}, sees}.PersistFinal(a), true)
	checktest.Equal(t, "PersistFinal() with a failure", stage.List{fails, sees}.PersistFinal(a), false)
	checktest.Equal(t, "KeepState after PersistFinal", a.KeepState, true)
	stage.List{sees, {}, fails, sees}.Persist(a)
	checktest.Equal(t, "the verdicts that the stages saw", seen, []drivers.Verdict{drivers.Ack, drivers.Ack, drivers.Dead})
	checktest.Equal(t, "KeepState after a failure", a.KeepState, false)
}

func TestBeforeSettleHidesFailedAttempts(t *testing.T) {
	a, b, c := &stage.Attempt{Job: "a"}, &stage.Attempt{Job: "b"}, &stage.Attempt{Job: "c"}
	var seen []string
	failsFor := func(job string) stage.Stage {
		return stage.Stage{BeforeSettle: func(finishing []*stage.Attempt, _ time.Time) []error {
			errs := make([]error, len(finishing))
			seen = append(seen, "|")
			for i, one := range finishing {
				seen = append(seen, one.Job)
				if one.Job == job {
					errs[i] = errDown
				}
			}
			return errs
		}}
	}
	failed := stage.List{{}, failsFor("b"), failsFor("c"), failsFor("a"), failsFor("")}.BeforeSettle([]*stage.Attempt{a, b, c}, time.Now())
	checktest.Equal(t, "the attempts that the stages saw", strings.Join(seen, ""), "|abc|ac|a")
	checktest.Equal(t, "BeforeSettle()", failed, map[*stage.Attempt]error{a: errDown, b: errDown, c: errDown})
	checktest.Equal(t, "BeforeSettle() without a failure", stage.List{failsFor("")}.BeforeSettle([]*stage.Attempt{a}, time.Now()), nil)
}

func TestNotes(t *testing.T) {
	var a stage.Attempt
	checktest.Equal(t, "Find() without a note", stage.Find[int](a.Notes), nil)
	*stage.Note[string](&a.Notes) = "x"
	*stage.Note[int](&a.Notes) = 1
	*stage.Note[int](&a.Notes) += 2
	*stage.Note[int](&a.DeliveryNotes) = 7
	checktest.Equal(t, "the note", *stage.Find[int](a.Notes), 3)
	a.Job = "job"
	a.Restart()
	checktest.Equal(t, "the job and the notes after Restart", fmt.Sprint(a.Job, a.Notes, *stage.Find[int](a.DeliveryNotes)), "[] 7")
	a.Job = "job"
	a.Clear()
	checktest.Equal(t, "the job and the delivery's notes after Clear", fmt.Sprint(a.Job, a.DeliveryNotes), "[]")
}

// The jitter is drawn once, so that what the stages have stored fits the settlement.
func TestOneDecisionForEachEnd(t *testing.T) {
	a := &stage.Attempt{Policy: policy.Default(), FollowUps: make([]stage.FollowUp, 1)}
	a.SetEnd(stage.Ordinary(stagetest.Returned(abi.Retry)))
	first := a.Decision()
	checktest.Between(t, "the delay", first.Delay, time.Second/2, time.Second)
	checktest.Equal(t, "the second Decision()", a.Decision(), first)
	a.Fail(stage.Cancelled("late"))
	checktest.Equal(t, "the Decision() after Fail", a.Decision(), policy.Decision{Verdict: drivers.Ack, Reason: "cancelled: late"})
	checktest.Equal(t, "the follow-up messages after Fail", a.FollowUps, nil)
}

func TestEnds(t *testing.T) {
	for _, tc := range []struct {
		end  stage.End
		want string
	}{
		{stage.Success(), "success acked "},
		{stage.Cancelled("x"), "cancelled acked x"},
		{stage.DeadLetter("x"), "permanent dead x"},
		{stage.Merged("merged", "7", "t"), "merged acked merged into message 7"},
		{stage.SendFailed(abi.Limit, "x"), "retry retried message_send: x"},
		{stage.Ordinary(stagetest.Returned(abi.Delay)), "delay delayed "},
		{stage.Ordinary(stagetest.Returned(abi.Pause)), "pause delayed "},
		{stage.Ordinary(stagetest.Returned(abi.Reject)), "reject rejected "},
		{stage.Ordinary(abi.End{Cause: abi.LeaseLost}), "lease-lost " + ledger.None + " "},
	} {
		a := &stage.Attempt{Delivery: &drivers.Delivery{}, Policy: policy.Default(), Queue: &stage.Queue{
			Host: &stage.Host{Config: func() *config.Config { return config.Defaults() }}, Config: func() *config.Queue { return &config.Queue{} }}}
		a.SetEnd(tc.end)
		row := a.Row()
		checktest.Equal(t, "the row's outcome, settlement and error", row.Outcome+" "+row.Settlement+" "+row.Error, tc.want)
	}
	merged := stage.Merged("merged", "7", "t")
	checktest.Equal(t, "the target of a merge", merged.MergedInto+merged.MergedTicket, "7t")
	checktest.Equal(t, "EndUnlessDone()", stage.EndUnlessDone(merged), &stage.Answer{End: &merged, UnlessDone: true})
	checktest.Equal(t, "Succeeded() of a trap", stage.Succeeded(abi.End{Cause: abi.Trap, Outcome: abi.Outcome{Kind: abi.Success}}), false)
	checktest.Equal(t, "Failed() of a success", stage.Failed(stage.Success().End), false)
}

func TestNeedless(t *testing.T) {
	var a stage.Attempt
	a.SetEnd(*a.NeedlessAnswer("stale").End)
	checktest.Equal(t, "the default end", a.End().Word()+" "+a.Decision().Verdict.String(), "stale ack")
	answer := stage.PutBack(time.Second)
	checktest.Equal(t, "Needless()", a.Needless("why", answer), &admit.Wait{Why: "why", Needless: true})
	checktest.Equal(t, "NeedlessAnswer()", a.NeedlessAnswer("why"), answer)
}

func TestRow(t *testing.T) {
	s := stagetest.New(t, "customer = \"header:Tenant\"\n[handlers.job]\nsend = [\"q\"]", "")
	a := s.Attempt(drivers.Delivery{Key: "k", Headers: drivers.Header{"Tenant": {"acme"}}, Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}}})
	checktest.Equal(t, "Number() without a run", a.Number(), 1)
	end := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Delay, Code: abi.CodeDelay, Delay: time.Second}, Text: `waits for "paid"`}
	stagetest.Ran(a, engine.Result{End: end, Duration: time.Second, Output: []byte("out"), Log: "log", Awaits: "paid"})
	// The settlement is confirmed an hour late. The row must not look newer than that of the next run.
	a.Result.Started = time.Now().Add(-time.Hour)
	checktest.Equal(t, "Row()", a.Row(), ledger.Row{ID: "m", Key: "k", Queue: "q", Job: "job", Attempt: 2, Failures: 1, Delays: 1,
		Outcome: "delay", Cause: end.CauseWord(), Code: end.CodeOrNone(), Delay: time.Second, Error: end.Text, Log: "log", Result: []byte("out"),
		Started: a.Result.Started, Finished: a.Result.Started.Add(2 * time.Second), Settlement: ledger.Delayed, Digest: a.Digest,
		Worker: "tester", Customer: "acme", Awaits: "paid"})
	a.Result.Awaits = "secret"
	checktest.Equal(t, "the signal that the text does not name", a.Row().Awaits, "")
	a.SetEnd(stage.Ordinary(abi.End{Cause: abi.Trap, Text: `"secret"`}))
	checktest.Equal(t, "the signal of a failed run", a.Row().Awaits, "")
	a.SetEnd(stage.Ordinary(stagetest.Returned(abi.Permanent)))
	checktest.Between(t, "the age of a finished message's row", time.Since(a.Row().Finished), 0, 30*time.Minute)
	checktest.Equal(t, "ErrorText() of a dead letter", a.ErrorText(), a.Decision().Reason)

	checktest.Equal(t, "Settings() is Handler", a.Settings() == a.Handler, true)
	a.Handler = nil
	checktest.Equal(t, "the configured grant", a.Settings().Send, []string{"q"})
	checktest.Equal(t, "the queue's broker", a.Queue.Broker().Name, "b")
}

func TestCustomer(t *testing.T) {
	d := &drivers.Delivery{Job: "job", Payload: []byte(`{"customer":"a","fair":"b","limit":"c"}`)}
	handlers := map[string]config.Handler{"job": {Limits: []limit.Limit{{Running: 1, Key: "json:/limit"}}}}
	for want, keys := range map[string]struct{ customer, fair limit.Key }{"a": {"json:/customer", "json:/fair"}, "b": {"", "json:/fair"}, "": {}} {
		q := &stage.Queue{Config: func() *config.Queue { return &config.Queue{Fair: keys.fair} },
			Host: &stage.Host{Config: func() *config.Config { return &config.Config{Customer: keys.customer, Handlers: handlers} }}}
		checktest.Equal(t, "Customer()", q.Customer(d), want)
	}
}

func TestFirstDelivery(t *testing.T) {
	for i, d := range []drivers.Delivery{{}, {Redelivered: true}, stagetest.Again(drivers.Tally{Stalls: 1})} {
		checktest.Equal(t, fmt.Sprintf("FirstDelivery() of %+v", d), (&stage.Attempt{Delivery: &d}).FirstDelivery(), i == 0)
	}
}

// Inboxes store the fingerprint, so it must stay the same.
func TestFingerprint(t *testing.T) {
	a := &stage.Attempt{Queue: &stage.Queue{Name: "q"}, Job: "handler", Delivery: &drivers.Delivery{Job: "job", ID: "m", Payload: []byte("pp")}}
	checktest.Equal(t, "Fingerprint()", fmt.Sprintf("%x", a.Fingerprint()), "2c3fc0b3cd751b1eac7a0ca9f8909d837e1e025374560309d3646b4d4b3d056c")
}

func TestTryUntil(t *testing.T) {
	for _, tc := range []struct {
		err   error
		tries int
		took  time.Duration
	}{
		{nil, 1, 0},
		{drivers.ErrTooLarge, 1, 0},
		{drivers.ErrClosed, 1, 0},
		{stage.Refusal{Err: errDown}, 1, 0},
		{errDown, 10, 9150 * time.Millisecond}, // the waits double from 50 ms to 2 s
	} {
		synctest.Test(t, func(t *testing.T) {
			began, tries := time.Now(), 0
			err := stage.TryUntil(began.Add(10*time.Second), func(context.Context) error { tries++; return tc.err })
			checktest.Equal(t, "the error, the tries and the time", fmt.Sprint(err, tries, time.Since(began)), fmt.Sprint(tc.err, tc.tries, tc.took))
		})
	}
	refusal := stage.Refusal{Err: errDown}
	checktest.Equal(t, "a Refusal wraps its error", errors.Is(refusal, errDown) && refusal.Error() == errDown.Error(), true)
}

func TestOnlyOneStageWorks(t *testing.T) {
	works := stage.Stage{Work: func(context.Context, *stage.Attempt, stage.Steps) *stage.Answer { return nil }}
	checktest.OK(t, "Check() with one Work", stage.List{{}, works, {}}.Check())
	if err := (stage.List{works, {}, works}).Check(); err == nil {
		t.Error("Check() with two Work = nil, want an error")
	}
}
