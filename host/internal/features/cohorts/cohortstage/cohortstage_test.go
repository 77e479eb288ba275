package cohortstage_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/features/cohorts/cohortstage"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

var (
	errDown = errors.New("the store is down")
	success = stagetest.Returned(abi.Success)
)

// rig is the stage with one store, which has the cohorts of the queue "q". The queue "bare" has no store.
type rig struct {
	*stagetest.Site
	cohorts *cohortstage.Cohorts
	stage   stage.Stage
	bucket  *stagetest.Bucket
	store   *cohort.Store
}

func newRig(t *testing.T) *rig {
	r := &rig{Site: stagetest.New(t, "[handlers.job]\nsend = [\"q\"]\n[queues.bare]\nbroker = \"b\"\nretry = {}", "")}
	r.bucket = r.Bucket(cohort.BucketName)
	r.restart()
	r.cohorts = &cohortstage.Cohorts{StoreOf: func(queue string) *cohort.Store {
		if queue != "q" {
			return nil
		}
		return r.store
	}}
	r.stage = r.cohorts.Stage()
	return r
}

// restart replaces the store by one that has cached nothing.
func (r *rig) restart() {
	r.store = cohort.New(cohort.Options{Bucket: r.bucket, Existing: r.bucket, Logger: slog.New(slog.DiscardHandler),
		Queue: func(_ context.Context, name string) (drivers.Info, error) { return r.Queues[name].Info(), nil },
		Send: func(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
			return r.Queues[queue].Send(ctx, ms), nil
		},
		Ready:   func(context.Context) error { return nil },
		Open:    func(_ context.Context, name string) (drivers.Queue, error) { return r.Queues[name], nil },
		Held:    func() map[string]bool { return nil },
		AllTell: func(context.Context) (bool, error) { return true, nil }})
}

// members opens a cohort that stays open, and returns the deliveries of its n members.
func (r *rig) members(id string, n int) (all []drivers.Delivery) {
	ctx := r.T.Context()
	checktest.Must(r.store.Open(ctx, id, cohort.Settings{}, &cohort.Message{Queue: "q"}))(r.T)
	var added []*cohort.Message
	for range n {
		added = append(added, cohort.To("q", drivers.Message{Job: "job"}))
	}
	checktest.Must(r.store.Add(ctx, id, cohort.Addition{Key: "first", Messages: added}))(r.T)
	for _, d := range r.Receive("q", n) {
		all = append(all, *d)
	}
	return all
}

func (r *rig) ended(d drivers.Delivery, end stage.End) *stage.Attempt {
	a := r.Attempt(d)
	a.Result.Output = []byte("out")
	a.SetEnd(end)
	return a
}

func (r *rig) count(attempts ...*stage.Attempt) []error {
	return r.stage.BeforeSettle(attempts, time.Now().Add(time.Minute))
}

func (r *rig) counts(id string) cohort.Counts {
	return checktest.Must(r.store.Get(r.T.Context(), id))(r.T).Counts
}

func TestMemberEndsAsItWasCounted(t *testing.T) {
	r := newRig(t)
	id := cohort.ID("c")
	members := r.members(id, 5)
	rejected := stage.Ordinary(abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Reject}, Text: "spam"})
	checktest.Equal(t, "BeforeSettle()", r.count(r.ended(drivers.Delivery{}, stage.Success()), r.ended(members[0], stage.Success()),
		r.ended(members[1], stage.DeadLetter("why")), r.ended(members[2], rejected), r.ended(members[3], stage.Cancelled(""))), make([]error, 5))
	checktest.Equal(t, "the counts", r.counts(id), cohort.Counts{Total: 5, Waiting: 1, Succeeded: 1, Dead: 2, Cancelled: 1})

	r.restart()
	arrive := func(d drivers.Delivery) (*stage.Attempt, *stage.Answer) {
		d.Redelivered = true
		a := r.Attempt(d)
		return a, r.stage.Arrive(t.Context(), a)
	}
	a, answer := arrive(members[0])
	checktest.Equal(t, "the answer for a success", answer, stage.EndAs(stage.End{Ending: policy.Ending{End: success, Kind: policy.Needless}, NoReply: true}))
	checktest.Equal(t, "its output", string(a.Result.Output), "out")
	_, answer = arrive(members[1])
	checktest.Equal(t, "the answer for a dead member", answer, stage.EndUnlessDone(stage.DeadLetter("why")))
	_, answer = arrive(members[2])
	again := stage.NewEnd(policy.RejectedBefore, abi.Limit, "spam")
	again.Name = "reject"
	checktest.Equal(t, "the answer for a rejected member", answer, stage.EndUnlessDone(again))
	_, answer = arrive(members[3])
	checktest.Equal(t, "the answer for a cancelled member", answer, stage.EndUnlessDone(stage.Cancelled("")))
	_, answer = arrive(members[4])
	stagetest.GoesOn(t, "Arrive() of a waiting member", answer)

	// Another copy of the dead member leaves no second dead letter, and does not count as a success.
	other := members[1]
	other.EnqueuedAt = other.EnqueuedAt.Add(time.Second)
	_, answer = arrive(other)
	spare := stage.Merged("merged", other.ID, "")
	spare.NoReply = true
	checktest.Equal(t, "the answer for another copy", answer, stage.EndUnlessDone(spare))
	removed := r.ended(members[4], stage.Cancelled(""))
	removed.Removed = true
	checktest.Equal(t, "BeforeSettle() of that copy and of a removed member", r.count(r.ended(other, spare), removed), nil)
	other.Provisional = true
	_, answer = arrive(other)
	checktest.Equal(t, "the answer for a copy whose time is not known", answer, stage.EndUnlessDone(stage.DeadLetter("why")))
}

func TestStoreFails(t *testing.T) {
	r := newRig(t)
	member := r.members(cohort.ID("c"), 1)[0]
	r.restart()
	r.bucket.Fail(errDown)
	stagetest.PutsBack(t, "Arrive()", r.stage.Arrive(t.Context(), r.Attempt(member)), time.Second, 4*time.Second)
	r.Log.Expect(t, "could not read a cohort")
	stopped, stop := context.WithCancel(t.Context())
	stop()
	stagetest.PutsBack(t, "Arrive() while the host stops", r.stage.Arrive(stopped, r.Attempt(member)), 0, 0)
	stagetest.GoesOn(t, "Arrive() of another message", r.stage.Arrive(t.Context(), r.Attempt(drivers.Delivery{})))
	errs := r.count(r.ended(drivers.Delivery{}, stage.Success()), r.ended(member, stage.Success()))
	if errs[0] != nil || !errors.Is(errs[1], errDown) {
		t.Errorf("BeforeSettle() = %v, want the store's error for the member alone", errs)
	}
	r.Log.Expect(t, "could not count the end of a member")

	r.cohorts.StoreOf = nil
	stagetest.GoesOn(t, "Arrive() without a store", r.stage.Arrive(t.Context(), r.Attempt(member)))
	checktest.Equal(t, "BeforeSettle() without a store", r.count(r.ended(member, stage.Success())), nil)
}

func joins(queue, cohortID, id string) stage.FollowUp {
	return stage.FollowUp{Queue: queue, Message: drivers.Message{ID: id, Job: "job", Headers: drivers.Header{abi.HeaderCohort: {cohortID}}}}
}

func (r *rig) opens(id string) stage.FollowUp {
	closing := stage.FollowUp{Queue: "q", Message: drivers.Message{ID: "then", Job: "job"}}
	checktest.OK(r.T, "MarkClosing", cohort.MarkClosing(&closing.Message, id, cohort.Settings{}))
	return closing
}

func (r *rig) sending(d drivers.Delivery, followUps ...stage.FollowUp) *stage.Attempt {
	a := stagetest.Ran(r.Attempt(d), engine.Result{End: success})
	a.FollowUps = followUps
	return a
}

func TestRunOpensACohort(t *testing.T) {
	r := newRig(t)
	id := cohort.ID("c")
	plain := stage.FollowUp{Queue: "q", Message: drivers.Message{ID: "plain"}}
	closing := r.opens(id)
	closing.Delay = time.Second
	a := r.sending(drivers.Delivery{}, closing, plain, joins("q", id, "member"))
	r.stage.AfterRun(a)
	checktest.Equal(t, "the end", *a.End(), stage.Success())
	checktest.Equal(t, "the closing message's delay", closing.Headers[abi.HeaderCohortDelay], []string{"1000"})
	var opened []string
	failure := errDown
	r.cohorts.Opened = func(_ context.Context, queue string, d *drivers.Delivery, ids []string) error {
		opened = append([]string{queue, d.ID}, ids...)
		return failure
	}
	checktest.Equal(t, "Publish() if the host cannot note the cohort", r.stage.Publish(t.Context(), a), errDown)
	failure = nil
	checktest.OK(t, "the second Publish()", r.stage.Publish(t.Context(), a))
	checktest.Equal(t, "the call of Opened", opened, []string{"q", "m", id})
	checktest.Equal(t, "the remaining messages", a.FollowUps, []stage.FollowUp{plain})
	checktest.Equal(t, "the counts", r.counts(id), cohort.Counts{Total: 1, Waiting: 1})

	r.bucket.Fail(errDown)
	r.stage.AfterRun(a)
	checktest.OK(t, "Publish() without orders", r.stage.Publish(t.Context(), a))
}

func TestCohortRefusesMessages(t *testing.T) {
	r := newRig(t)
	unknown := cohort.ID("unknown")
	for queue, want := range map[string]error{"q": cohort.Unknown(unknown), "bare": cohort.NoStore("bare")} {
		a := r.sending(drivers.Delivery{}, joins(queue, unknown, "member"))
		err := r.stage.Publish(t.Context(), a)
		checktest.Equal(t, "Publish() is permanent, and its error", fmt.Sprint(stage.Permanent(err), err), fmt.Sprint(true, want))
		r.stage.AfterRun(a)
		checktest.Equal(t, "the end", *a.End(), stage.SendFailed(abi.Limit, want.Error()+"; no message of this run was sent"))
		checktest.Equal(t, "the follow-up messages", a.FollowUps, nil)
	}
	r.restart()
	r.bucket.Fail(errDown)
	a := r.sending(drivers.Delivery{}, joins("q", unknown, "member"))
	r.stage.AfterRun(a)
	checktest.Equal(t, "the end while the store is down", *a.End(), stage.Success())
	if err := r.stage.Publish(t.Context(), a); !errors.Is(err, errDown) || stage.Permanent(err) {
		t.Errorf("Publish() = %v, want the store's error as a temporary one", err)
	}
}

// A cohort recognizes a repeated run, and tells it from another message with the same id and payload.
func TestWhichAdditionsCount(t *testing.T) {
	r := newRig(t)
	later := func(a *stage.Attempt) { a.EnqueuedAt = time.Unix(2, 0) }
	same := func(*stage.Attempt) {}
	deduplicated := func(a *stage.Attempt) { a.Deduplicated = true }
	numbered := func(a *stage.Attempt) { a.Deduplicated, a.Numbered, a.EnqueuedAt = true, true, time.Unix(1, 0) }
	member := func(n string) func(*stage.Attempt) {
		return func(a *stage.Attempt) {
			a.Headers = drivers.Header{abi.HeaderCohortMember: {n}, abi.HeaderParent: {"p"}, tree.Header: {tree.Name("same")}}
		}
	}
	failed := func(a *stage.Attempt) { a.Result = engine.Result{End: stagetest.Returned(abi.Retry), KeepSends: true} }
	for name, tc := range map[string]struct {
		first, second func(*stage.Attempt)
		want          int
	}{
		"a repeated run":               {same, same, 1},
		"a second send":                {same, later, 2},
		"a second send with an inbox":  {deduplicated, func(a *stage.Attempt) { deduplicated(a); later(a) }, 1},
		"a repeated run with a number": {numbered, numbered, 1},
		"the number after a restore":   {numbered, func(a *stage.Attempt) { numbered(a); later(a) }, 2},
		"a released host's run":        {deduplicated, func(a *stage.Attempt) { numbered(a); a.Carry.Stalls = 1 }, 1},
		"two members":                  {member("1"), member("2"), 2},
		"a failed run and its retry":   {failed, same, 2},
	} {
		id := cohort.ID(name)
		r.members(id, 0)
		for _, change := range []func(*stage.Attempt){tc.first, tc.second} {
			a := r.sending(drivers.Delivery{}, joins("q", id, "member"))
			change(a)
			checktest.OK(t, "Publish", r.stage.Publish(t.Context(), a))
		}
		checktest.Equal(t, "the members after "+name, r.counts(id).Total, tc.want)
	}
}

func TestMark(t *testing.T) {
	r := newRig(t)
	stalled := stagetest.Again(drivers.Tally{Stalls: 1})
	a := r.Attempt(stalled)
	mark := followup.Place(a).Mark
	stagetest.GoesOn(t, "BeforeRun()", r.stage.BeforeRun(t.Context(), a))
	checktest.Equal(t, "the mark", a.Input.Mark, mark)
	stores := a.Input.Outbox.(interface{ Cohorts(string) *cohort.Store })
	checktest.Equal(t, "the run finds the store of q alone", stores.Cohorts("q") == r.store && stores.Cohorts("bare") == nil, true)
	checktest.Equal(t, "the mark of a handler that cannot send", r.cohorts.Mark(a, &config.Handler{}), "")

	r.members(cohort.ID(cohort.ID("q", "job", "m", "", ""), "1"), 0) // the id that an older host gives the run's first cohort
	checktest.Equal(t, "the mark after an older host's run", r.cohorts.Mark(a, a.Handler), "")
	checktest.Equal(t, "the mark of a first delivery", r.cohorts.Mark(r.Attempt(drivers.Delivery{}), a.Handler), mark)
	r.restart()
	r.bucket.Fail(errDown)
	checktest.Equal(t, "the mark while the store is down", r.cohorts.Mark(a, a.Handler), mark)
	r.Log.Expect(t, "its run may open a second one")
}

type takesAll struct{}

func (takesAll) Check(string, *drivers.Message) error { return nil }

func TestHandlerOfAPlanCannotReadCohorts(t *testing.T) {
	r := newRig(t)
	for plan, want := range map[string]bool{"": true, "basic": false} {
		a := r.Attempt(drivers.Delivery{})
		a.Handler.Plan = plan
		a.Input.Outbox = takesAll{}
		stagetest.GoesOn(t, "BeforeRun()", r.stage.BeforeRun(t.Context(), a))
		_, finds := a.Input.Outbox.(interface{ Cohorts(string) *cohort.Store })
		checktest.Equal(t, fmt.Sprintf("whether a handler of plan %q finds cohorts", plan), finds, want)
		if !want {
			member := &drivers.Message{Job: "job", Headers: drivers.Header{abi.HeaderCohort: {"c"}}}
			checktest.Equal(t, "the error for a member", fmt.Sprint(a.Input.Outbox.Check("q", member)), "a handler of a plan cannot use cohorts")
		}
	}
}

func TestWhatOtherStagesLearn(t *testing.T) {
	r := newRig(t)
	id := cohort.ID("c")
	for _, tc := range []struct {
		d     drivers.Delivery
		links *ledger.Links
	}{
		{drivers.Delivery{}, nil},
		{r.members(id, 1)[0], &ledger.Links{Cohort: id}},
		{drivers.Delivery{Headers: drivers.Header{abi.HeaderCohortEnd: {`{"id":"closed"}`}}}, &ledger.Links{Closes: "closed"}},
	} {
		a := r.Attempt(tc.d)
		stagetest.GoesOn(t, "Arrive()", r.stage.Arrive(t.Context(), a))
		checktest.Equal(t, "MustRun", a.MustRun, tc.links != nil)
		checktest.Equal(t, "the links", stagetest.Described(r.stage, a, ledger.Row{}).Links, tc.links)
	}
	a := r.Attempt(drivers.Delivery{})
	a.FollowUps = []stage.FollowUp{{Queue: "q"}, {Queue: "q", Message: drivers.Message{Job: "job", Headers: drivers.Header{abi.HeaderCohort: {id}}}}}
	sent := a.FollowUps
	r.stage.AfterRun(a)
	checktest.Equal(t, "which messages are claimed", []bool{sent[0].Claimed, sent[1].Claimed}, []bool{false, true})
}

func TestWhoNeedsTheStage(t *testing.T) {
	r := newRig(t)
	checktest.Equal(t, "a handler that may send", stagetest.Needed(r.Attempt(drivers.Delivery{}), r.stage), 1)
	for header, want := range map[string]int{abi.HeaderParent: 0, abi.HeaderCohort: 1, abi.HeaderCohortMember: 1, abi.HeaderCohortEnd: 1} {
		a := r.Attempt(drivers.Delivery{Headers: drivers.Header{header: {"x"}}})
		a.Handler = new(*a.Handler)
		a.Handler.Send = nil
		checktest.Equal(t, "a message with "+header, stagetest.Needed(a, r.stage), want)
	}
}
