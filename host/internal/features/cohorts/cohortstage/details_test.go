package cohortstage_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

func TestDetailsOfCountedMembers(t *testing.T) {
	r := newRig(t)
	id := cohort.ID("c")
	members := r.members(id, 2)
	r.count(r.ended(members[0], stage.Success()), r.ended(members[1], stage.DeadLetter("why")))
	r.Log.Expect(t, "")
	checktest.Equal(t, "the members", checktest.Must(r.store.Members(t.Context(), id, cohort.Filter{}))(t).Items, []cohort.Member{
		{Number: 0, State: "succeeded", ID: id + ".0", Queue: "q", Job: "job", Result: "out"},
		{Number: 1, State: "dead", ID: id + ".1", Queue: "q", Job: "job", Error: "why"}})
}

// A message that was merged into another is counted. Only the spare copy of a member is not.
func TestMergedMemberIsCounted(t *testing.T) {
	r := newRig(t)
	id := cohort.ID("c")
	members, silent := r.members(id, 3), stage.Success()
	silent.NoReply = true
	members[2].Provisional = true
	r.count(r.ended(members[0], stage.Merged("merged", "other", "")), r.ended(members[1], silent),
		r.ended(members[2], stage.DeadLetter("why")))
	checktest.Equal(t, "the counts", r.counts(id), cohort.Counts{Total: 3, Succeeded: 2, Dead: 1})
	members[2].Provisional, members[2].Redelivered = false, true
	checktest.Equal(t, "the answer if the counted copy is not known", r.stage.Arrive(t.Context(), r.Attempt(members[2])),
		stage.EndUnlessDone(stage.DeadLetter("why")))
}

func TestLinksOfARow(t *testing.T) {
	r := newRig(t)
	longest := strings.Repeat("c", stage.MaxLinkedID)
	for text, want := range map[string]string{
		`{"id":"` + longest + `"}`: longest, `{"id":"c` + longest + `"}`: "", `{"id":"c","id":1}`: "",
	} {
		a := r.Attempt(drivers.Delivery{Headers: drivers.Header{abi.HeaderCohortEnd: {text}}})
		checktest.Equal(t, "the links with "+text, stagetest.Described(r.stage, a, ledger.Row{Links: &ledger.Links{More: 1}}).Links,
			&ledger.Links{More: 1, Closes: want})
	}
	a := r.Attempt(drivers.Delivery{})
	a.MustRun = true
	r.stage.Arrive(t.Context(), a)
	checktest.Equal(t, "MustRun of another stage", a.MustRun, true)
}

func TestLedgerLearnsOfCohortsAndMembers(t *testing.T) {
	r := newRig(t)
	id := cohort.ID("c")
	calls := 0
	r.cohorts.Opened = func(context.Context, string, *drivers.Delivery, []string) error { calls++; return nil }
	a := r.sending(drivers.Delivery{}, r.opens(id), stage.FollowUp{Queue: "q"}, joins("q", id, "member"))
	checktest.OK(t, "Publish()", r.stage.Publish(t.Context(), a))
	checktest.Equal(t, "the links", stagetest.LedgerRow(a).Links,
		&ledger.Links{Opened: []string{id}, FollowUps: []ledger.Link{{Queue: "q", Job: "job", ID: "member"}}})

	other := cohort.ID("other")
	r.members(other, 0)
	checktest.OK(t, "Publish() of a member", r.stage.Publish(t.Context(), r.sending(drivers.Delivery{}, joins("q", other, "member"))))
	checktest.Equal(t, "the calls of Opened", calls, 1)
}

func TestEachBatchOfARunAddsItsMembersOnce(t *testing.T) {
	r := newRig(t)
	id := cohort.ID("c")
	r.members(id, 0)
	for _, batch := range []string{"first", "first", "second"} {
		a := r.sending(drivers.Delivery{}, joins("q", id, "member"))
		a.Batch = batch
		checktest.OK(t, "Publish()", r.stage.Publish(t.Context(), a))
	}
	checktest.Equal(t, "the members", r.counts(id).Total, 2)
	for delay, want := range map[time.Duration][]string{0: nil, time.Second: {"1000"}} {
		closing := r.opens(cohort.ID(delay.String()))
		closing.Delay = delay
		a := r.sending(drivers.Delivery{}, closing)
		a.Batch = "batch"
		checktest.OK(t, "Publish()", r.stage.Publish(t.Context(), a))
		checktest.Equal(t, "the delay of a closing message in a batch", closing.Headers[abi.HeaderCohortDelay], want)
	}
}

// The next run of a message gets the same ids for its cohorts, so a run that may be followed by another needs others.
func TestRunThatMayFailOpensItsOwnCohort(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*stage.Attempt)
		keeps  bool
	}{
		"a success that keeps its sends": {func(a *stage.Attempt) { a.Result.KeepSends = true }, true},
		"a failure": {func(a *stage.Attempt) {
			a.Result = engine.Result{End: stagetest.Returned(abi.Retry),
				KeepSends: true}
		}, false},
		"a batch": {func(a *stage.Attempt) { a.Batch = "batch" }, false},
	} {
		r, id := newRig(t), cohort.ID("c")
		a := r.sending(drivers.Delivery{}, r.opens(id))
		tc.change(a)
		checktest.OK(t, "Publish()", r.stage.Publish(t.Context(), a))
		checktest.Equal(t, "the cohort has the run's id after "+name, checktest.Must(r.store.List(t.Context()))(t)[0].ID == id, tc.keeps)
	}
}

// refusing is the outbox of a host that sends nothing to the queue "closed", and whose flush fails.
type refusing struct{}

func (refusing) Check(queue string, _ *drivers.Message) error {
	return map[string]error{"closed": errDown}[queue]
}

func (refusing) Flush(context.Context, send.Batch) error { return errDown }

func TestOutboxKeepsTheAnswersOfTheHost(t *testing.T) {
	r := newRig(t)
	for _, plan := range []string{"", "basic"} {
		a := r.Attempt(drivers.Delivery{})
		a.Handler.Plan, a.Input.Outbox = plan, refusing{}
		stagetest.GoesOn(t, "BeforeRun()", r.stage.BeforeRun(t.Context(), a))
		o, member := a.Input.Outbox, joins("q", "c", "m").Message
		checktest.Equal(t, "the errors for the plan "+plan,
			[]error{o.Check("q", &drivers.Message{}), o.Check("closed", &member), o.(send.Flusher).Flush(t.Context(), send.Batch{})},
			[]error{nil, errDown, errDown})
	}
}

func TestEachStoreIsAskedOnceForAnOlderHostsCohort(t *testing.T) {
	r := newRig(t)
	r.cohorts.StoreOf = func(string) *cohort.Store { return r.store }
	r.bucket.Fail(errDown)
	a := r.Attempt(stagetest.Again(drivers.Tally{Stalls: 1}))
	r.cohorts.Mark(a, a.Handler)
	checktest.Equal(t, "the warnings", strings.Count(r.Log.String(), "may open a second one"), 1)
}
