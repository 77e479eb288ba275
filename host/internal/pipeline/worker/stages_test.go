package worker_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// spy returns a stage that notes the name of each of its functions that is called.
func spy(calls *checktest.Log) stage.Stage {
	note := func(name string) { fmt.Fprint(calls, name, " ") }
	asks := func(name string) func(context.Context, *stage.Attempt) *stage.Answer {
		return func(context.Context, *stage.Attempt) *stage.Answer { note(name); return nil }
	}
	rule := func(name string) stage.Rule {
		return func(context.Context, *stage.Attempt) (admit.Place, *admit.Wait) { note(name); return nil, nil }
	}
	return stage.Stage{Arrive: asks("Arrive"), BeforeAdmission: asks("BeforeAdmission"), EarlyRule: rule("EarlyRule"), Rule: rule("Rule"),
		BeforeRun: asks("BeforeRun"), Recall: asks("Recall"),
		Run: func(run stage.Runner) stage.Runner {
			return func(a *stage.Attempt, p *plugindir.Plugin) { note("Run"); run(a, p) }
		},
		AfterRun: func(a *stage.Attempt) {
			note("AfterRun")
			a.FollowUps = make([]stage.FollowUp, len(a.Headers["Sends"]))
		},
		Publish: func(context.Context, *stage.Attempt) error { note("Publish"); return nil },
		Persist: func(a *stage.Attempt) *stage.End {
			note("Persist:" + a.End().Word() + map[bool]string{true: ",removed"}[a.Removed])
			return nil
		},
		BeforeSettle: func([]*stage.Attempt, time.Time) []error { note("BeforeSettle"); return nil },
		Settled:      func(a *stage.Attempt) { note(fmt.Sprint("Settled:", a.Finished, ".")) }}
}

func TestOrderOfStages(t *testing.T) {
	var calls checktest.Log
	r := start(t, setup{stages: stage.List{spy(&calls)}})
	const untilRun = "Arrive BeforeAdmission EarlyRule Rule BeforeRun Run AfterRun "
	for _, tc := range []struct {
		delivery drivers.Delivery
		want     string
	}{
		{drivers.Delivery{Headers: drivers.Header{"Sends": {"1"}}}, untilRun + "Publish Persist:success BeforeSettle Settled:true. "},
		{script("1"), untilRun + "Persist:retry Settled:false. "},
		{drivers.Delivery{Broken: "x"}, "Arrive Persist:permanent BeforeSettle Settled:true. "},
		{stagetest.Again(drivers.Tally{Stalls: 9}), "Arrive Recall Persist:stalled BeforeSettle Settled:true. "},
		{drivers.Delivery{ID: "marked"}, "Recall Persist:cancelled BeforeSettle Settled:true. "},
		{drivers.Delivery{Job: "absent"}, "Arrive "},
	} {
		r.marks.ids.Store("marked", true)
		r.handle(tc.delivery)
		checktest.Equal(t, "the calls", calls.String(), tc.want)
		calls.Expect(t, tc.want)
	}
	r.Cancelled("q", []*drivers.Delivery{{ID: "removed", Job: "job", ReplyTo: "inbox"}})
	checktest.Equal(t, "the calls for a message that the broker has removed", calls.String(), "Persist:cancelled,removed BeforeSettle Settled:true. ")
	checktest.Equal(t, "its reply", r.broker.replies, []string{"removed cancelled: "})
	checktest.Equal(t, "its row", r.rows("removed")[0].Outcome, "cancelled")
	hosttest.Eventually(t, patience, "its event", func() bool { return r.event() == "cancelled removed 0 cancelled" })
}

// The worker knows no stage by name. It carries out the answer of a new one, wherever that is asked.
func TestAnswers(t *testing.T) {
	silent := stage.DeadLetter("why")
	silent.NoReply = true
	answers := map[string]*stage.Answer{
		"back":     stage.PutBack(time.Hour),
		"deferred": {Delay: time.Hour, Deferred: true},
		"dead":     stage.EndAs(silent),
		"done":     stage.EndUnlessDone(stage.DeadLetter("why")),
	}
	ask := func(_ context.Context, a *stage.Attempt) *stage.Answer { return answers[a.ID] }
	recall := func(context.Context, *stage.Attempt) *stage.Answer { return stage.EndAs(stage.Success()) }
	for name, s := range map[string]stage.Stage{"Arrive": {Arrive: ask}, "BeforeAdmission": {BeforeAdmission: ask}, "BeforeRun": {BeforeRun: ask},
		"Rule": {Rule: func(ctx context.Context, a *stage.Attempt) (admit.Place, *admit.Wait) {
			return nil, a.Needless("needless", ask(ctx, a))
		}}} {
		r := start(t, setup{stages: stage.List{s, {Recall: recall}}})
		carry := drivers.Carry{Tally: drivers.Tally{Delays: 2}, State: []byte("s")}
		for id, want := range map[string]string{"back": "requeue 1h0m0s false", "deferred": "requeue 1h0m0s true", "dead": "dead 0s false", "done": "ack 0s false"} {
			got := r.handle(drivers.Delivery{ID: id, Carry: carry, ReplyTo: "inbox"})
			checktest.Equal(t, name+": the settlement of "+id, fmt.Sprint(got.Verdict, got.Delay, got.Deferred), want)
			if got.Verdict != drivers.Ack {
				checktest.Equal(t, name+": the carry of "+id, got.Carry, carry)
			}
		}
		ids, _ := r.Held(ledger.Filter{})
		checktest.Equal(t, name+": the messages that are listed as put back", ids, map[string]bool{"back": true})
		r.Promoted("q", "back")
		ids, _ = r.Held(ledger.Filter{})
		checktest.Equal(t, name+": the listed messages after a promotion", len(ids), 0)
		checktest.Equal(t, name+": the replies", r.broker.replies, []string{"done success: "})
		checktest.Equal(t, name+": the number of runs", r.broker.started.Load(), 0)
	}
}

// A rule holds, puts back and ends messages, and they are listed as such.
func TestRule(t *testing.T) {
	free, givenBack := make(chan struct{}), make(chan bool, 1)
	hold := func(ctx context.Context) (admit.Place, bool) {
		select {
		case <-free:
			return func(ran bool) { givenBack <- ran }, true
		case <-ctx.Done():
			return nil, false
		}
	}
	waits := map[string]*admit.Wait{
		"held":  {Why: "pool", Hold: hold, For: time.Hour},
		"away":  {Why: "debounce", Until: time.Now().Add(time.Hour)},
		"stale": {Why: "stale", Needless: true},
	}
	r := start(t, setup{top: `customer = "header:Tenant"`, queue: "concurrency = 1", stages: stage.List{{
		Rule: func(_ context.Context, a *stage.Attempt) (admit.Place, *admit.Wait) {
			*stage.Note[int](&a.Notes) += 1
			*stage.Note[int](&a.DeliveryNotes) += 1
			return nil, waits[a.ID]
		},
		AfterRun: func(a *stage.Attempt) { // the rule is not asked again after its Hold
			checktest.Equal(t, "the notes of the held message", fmt.Sprint(len(a.Notes), *stage.Find[int](a.DeliveryNotes)), "0 1")
		}}}})
	for _, id := range []string{"stale", "held", "away"} {
		r.deliver(drivers.Delivery{ID: id, Headers: drivers.Header{"Tenant": {"of " + id}}})
	}
	checktest.Equal(t, "the first end", take(t, "OnEnd", r.ended), "q stale stale acked")
	var all []worker.Waiting
	hosttest.Eventually(t, patience, "a message here and one at the broker", func() bool {
		_, all = r.Held(ledger.Filter{})
		return len(all) == 2 && all[0].Here && !all[1].Here
	})
	for _, one := range all {
		checktest.Equal(t, "the reason and the customer", string(one.Why)+" "+one.Customer, string(waits[one.ID].Why)+" of "+one.ID)
		checktest.Equal(t, "the reason is older than the message", one.WhySince.Before(one.Since), false)
	}
	checktest.Between(t, "the time until the message returns", time.Until(all[1].Until), 50*time.Minute, 61*time.Minute)
	close(free)
	checktest.Equal(t, "the second end", take(t, "OnEnd", r.ended), "q held success acked")
	checktest.Equal(t, "the place was used", take(t, "the place", givenBack), true)
}

func TestStagesThatFail(t *testing.T) {
	var tries atomic.Int32
	firstTry := func(a *stage.Attempt, id string) bool { return a.ID == id && tries.Add(1)%2 == 1 }
	r := start(t, setup{stages: stage.List{{
		AfterRun: func(a *stage.Attempt) { a.FollowUps = make([]stage.FollowUp, 1) },
		Publish: func(_ context.Context, a *stage.Attempt) error {
			if firstTry(a, "unconfirmed") {
				return errDown
			}
			return map[string]error{"refused": stage.Refusal{Err: errDown}, "closed": drivers.ErrClosed}[a.ID]
		},
		Persist: func(a *stage.Attempt) *stage.End {
			if a.ID == "recheck" {
				a.RecheckAfter = time.Second
			}
			return map[string]*stage.End{"unstored": new(stage.DeadLetter("no room"))}[a.ID]
		},
		BeforeSettle: func(finishing []*stage.Attempt, _ time.Time) []error {
			if firstTry(finishing[0], "uncounted") {
				return []error{errDown}
			}
			return nil
		}}}})
	for id, want := range map[string]string{
		"unconfirmed": acked,
		"uncounted":   acked,
		"refused":     "requeue after 1m0s, failures 1, delays 0, interruptions 0",
		"closed":      "requeue after 0s, failures 0, delays 0, interruptions 1",
		"unstored":    "dead after 0s, failures 0, delays 0, interruptions 0",
	} {
		checktest.Equal(t, "the settlement of "+id, brief(r.handle(drivers.Delivery{ID: id})), want)
	}
	checktest.Equal(t, "the tries of the two messages that failed once", tries.Load(), 4)
	checktest.Equal(t, "the error in the ledger", r.rows("refused")[0].Error, "message_send: the broker is down")
	r.Log.Expect(t, "follow-up messages could not be sent")
	checktest.Equal(t, "the delay with RecheckAfter", r.handle(drivers.Delivery{ID: "recheck", Payload: []byte("1")}).Delay, time.Second)
}

// A message that was merged may stand for others at the worker that has it now.
func TestMergeNeedsTheLease(t *testing.T) {
	r := start(t, setup{stages: stage.List{{Arrive: func(context.Context, *stage.Attempt) *stage.Answer {
		return stage.EndAs(stage.Merged("merged", "7", ""))
	}}}})
	r.deliver(drivers.Delivery{Received: time.Now().Add(-2 * time.Hour)})
	take(t, "the end", r.settled)
	checktest.Equal(t, "the settlement in the ledger", r.rows("m")[0].Settlement, ledger.Failed)
}

func TestADiscardedRunDoesNotCount(t *testing.T) {
	var calls checktest.Log
	s := spy(&calls)
	s.Discard = func(a *stage.Attempt) { fmt.Fprint(&calls, "Discard:", a.End().Word(), " ") }
	s.Work = func(ctx context.Context, a *stage.Attempt, steps stage.Steps) *stage.Answer {
		if answer := steps.Run(ctx, a.Plugin); answer != nil {
			return answer
		}
		steps.Discard()
		if a.FirstDelivery() || len(a.FollowUps) > 0 || !a.Result.Started.IsZero() {
			t.Errorf("after Discard, the attempt still has its first run: %+v", a)
		}
		a.Payload = []byte("0")
		return steps.Run(ctx, a.Plugin)
	}
	r := start(t, setup{stages: stage.List{s}})
	d := script(fmt.Sprint(abi.CodePermanent, ";bad"))
	d.Headers = drivers.Header{"Sends": {"1"}}
	checktest.Equal(t, "the verdict", r.handle(d).Verdict, drivers.Ack)
	checktest.Equal(t, "the calls", calls.String(), "Arrive BeforeAdmission EarlyRule Rule BeforeRun Run AfterRun Discard:permanent "+
		"BeforeRun Run AfterRun Publish Persist:success BeforeSettle Settled:true. ")
	var rows []string
	for _, row := range r.rows("m") {
		rows = append(rows, fmt.Sprintf("%d %d %s %s %s", row.Attempt, row.Failures, row.Outcome, row.Settlement, row.Error))
	}
	checktest.Equal(t, "the rows", rows, []string{"1 0 success acked ", "1 0 permanent fell-back bad"})
	checktest.Equal(t, "the recorded starts", r.broker.started.Load(), 1)
}

func TestAnInterruptionEndsOnlyTheRunThatIsDiscarded(t *testing.T) {
	interrupters := make(chan func(), 1)
	r := start(t, setup{stages: stage.List{{Work: func(ctx context.Context, a *stage.Attempt, steps stage.Steps) *stage.Answer {
		if interrupt := steps.Interrupter(); a.ID == "early" {
			interrupt()
		} else {
			interrupters <- interrupt
		}
		if answer := steps.Run(ctx, a.Plugin); answer != nil || a.End().Cause != abi.Interrupted {
			t.Errorf("the first run ends with %v and %+v, want an interruption", answer, a.End())
		}
		steps.Discard()
		a.Payload = []byte("0")
		return steps.Run(ctx, a.Plugin)
	}}}})
	r.hang(drivers.Delivery{})
	(<-interrupters)()
	checktest.Equal(t, "the verdict", r.settlement(0).Verdict, drivers.Ack)
	early := script("hang")
	early.ID = "early"
	checktest.Equal(t, "the verdict after an interruption before the run", r.handle(early).Verdict, drivers.Ack)
}

func TestASparedMessageOutlivesARefusedDelay(t *testing.T) {
	var r *rig
	r = start(t, setup{stages: stage.List{pretends(func(r *engine.Result) {
		r.State = []byte("large")
		r.StateWritten = true
	}), {
		AfterRun: func(a *stage.Attempt) { a.Spare("noted", time.Hour) },
		Persist: func(a *stage.Attempt) *stage.End {
			if a.Spared() {
				r.broker.failWith("requeue", nil)
			}
			return nil
		}}}})
	r.broker.failWith("requeue", drivers.ErrTooLarge)
	s := r.handle(script(fmt.Sprint(abi.CodeDelay)))
	checktest.Equal(t, "the settlement", fmt.Sprintf("%v %v %q %s", s.Verdict, s.Delay, s.Carry.State, s.Carry.Errors[0].Text),
		`requeue 1h0m0s "" noted: delay refused: `+drivers.ErrTooLarge.Error())
	checktest.Equal(t, "the tally", s.Carry.Tally, drivers.Tally{Interruptions: 1})
}

func TestMessagesPassOnlyTheirStages(t *testing.T) {
	var calls checktest.Log
	s := spy(&calls)
	s.Headers = []string{"Wanted"}
	s.Uses = func(a *stage.Attempt) bool { return a.Handler.Concurrency == 3 }
	const fromAdmission = "BeforeAdmission EarlyRule Rule BeforeRun Run AfterRun Persist:success BeforeSettle Settled:true. "
	for _, tc := range []struct{ settings, header, want string }{
		{"", "Other", "Run "},
		{"", "wanted", "Arrive " + fromAdmission},
		{"[handlers.job]\nconcurrency = 3", "Other", fromAdmission},
	} {
		before := len(calls.String())
		r := start(t, setup{top: tc.settings, stages: stage.List{s}})
		r.handle(drivers.Delivery{Headers: drivers.Header{tc.header: {"1"}}})
		checktest.Equal(t, "the calls for "+tc.header+" with "+tc.settings, calls.String()[before:], tc.want)
	}
}
