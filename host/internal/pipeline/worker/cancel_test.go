package worker_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

func TestCancelRun(t *testing.T) {
	r := start(t, setup{top: "[handlers.job]\ntimeout = \"10m\""})
	r.hang(drivers.Delivery{ReplyTo: "inbox"})
	checktest.Equal(t, "Cancel() of other messages", append(r.Cancel("q", worker.Target{ID: "other"}), r.Cancel("other", worker.Target{ID: "m"})...), nil)
	cancelled := r.Cancel("q", worker.Target{ID: "m"})[0]
	take(t, "the end", cancelled.Done)
	checktest.Equal(t, "the outcome", cancelled.Outcome, "cancelled")
	checktest.Equal(t, "the settlement", brief(r.settlement(0)), acked)
	checktest.Equal(t, "the event", r.event(), "cancelled m 1 cancelled")
	checktest.Equal(t, "the reply has the run's output", strings.Contains(r.broker.replies[0], "attempt 1"), false)

	r.hang(drivers.Delivery{})
	checktest.Equal(t, "CancelMarked() for an earlier message", r.CancelMarked("q", worker.Mark{Target: worker.Target{ID: "m"}}), nil)
	take(t, "the end", r.CancelMarked("q", worker.Mark{Target: worker.Target{ID: "m"}, At: time.Now()})[0].Done)
}

func TestCancelComesLate(t *testing.T) {
	cancellations := make(chan *worker.Cancellation, 1)
	var r *rig
	cancel := func(a *stage.Attempt, id string) {
		if strings.HasPrefix(a.ID, id) {
			cancellations <- r.Cancel("q", worker.Target{ID: a.ID})[0]
		}
	}
	var persisted checktest.Log
	r = start(t, setup{stages: stage.List{{
		BeforeRun: func(_ context.Context, a *stage.Attempt) *stage.Answer {
			cancel(a, "before")
			return map[string]*stage.Answer{"before a wait": stage.PutBack(time.Hour), "before a fault": {Delay: time.Hour, EvenIfCancelled: true}}[a.ID]
		},
		AfterRun: func(a *stage.Attempt) { cancel(a, "after"); a.Committed = a.ID == "after a commit" },
		Persist:  func(a *stage.Attempt) *stage.End { fmt.Fprint(&persisted, a.End().Word(), " "); return nil },
	}}})
	for _, tc := range []struct{ id, steps, verdict, outcome, persisted string }{
		{"before the run", "hang", "ack", "cancelled", "cancelled "},
		{"before a wait", "0", "ack", "cancelled", "cancelled "},
		{"before a fault", "0", "requeue", "", ""},
		{"after a success", "0", "ack", "success", "success "},
		{"after a failure", "1", "ack", "cancelled", "retry cancelled "},
		{"after a commit", "1", "requeue", "", "retry "},
	} {
		checktest.Equal(t, "the verdict "+tc.id, r.handle(drivers.Delivery{ID: tc.id, Payload: []byte(tc.steps)}).Verdict.String(), tc.verdict)
		c := take(t, "the cancellation", cancellations)
		take(t, "its end", c.Done)
		checktest.Equal(t, "the outcome "+tc.id, c.Outcome, tc.outcome)
		persisted.Expect(t, tc.persisted)
	}
}

func TestMarkedMessageEnds(t *testing.T) {
	r := start(t, setup{})
	r.marks.ids.Store("m", true)
	listed := worker.Waiting{Queue: "q", ID: "m"}
	checktest.Equal(t, "WasCancelled() and IsMarked()", r.WasCancelled("q", "m") && r.IsMarked(listed), true)
	checktest.Equal(t, "the same for another queue", r.WasCancelled("other", "m") || r.IsMarked(worker.Waiting{ID: "m"}), false)
	r.handle(script("1"))
	checktest.Equal(t, "the end", take(t, "OnEnd", r.ended), "q m cancelled acked")
	checktest.Equal(t, "the mark remains", r.WasCancelled("q", "m") || r.IsMarked(listed), false)
}

// oneMark has one mark that tells messages with the same id apart.
type oneMark struct {
	mu              sync.Mutex
	mark            worker.Mark
	strict, claimed bool // claimed: another delivery has the mark
	used            bool
}

func (m *oneMark) Has(_, id string) bool { return id == "m" }
func (m *oneMark) Done(string, string)   {}

func (m *oneMark) Of(_, _ string) []worker.Mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return []worker.Mark{m.mark}
}

func (m *oneMark) Used(string, worker.Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used = true
}

func (m *oneMark) IsStrict(string, worker.Mark) bool                 { return m.strict }
func (m *oneMark) Received(string, []*drivers.Delivery)              {}
func (m *oneMark) Claim(string, worker.Mark, *drivers.Delivery) bool { return !m.claimed }

func TestWhichMessageAMarkIsFor(t *testing.T) {
	m := &oneMark{}
	r := start(t, setup{marks: m, queue: `jobs = { named = "job" }`})
	at := time.Now().Add(-time.Minute).Truncate(time.Second).Add(time.Second / 2)
	before, sameSecond, after := at.Add(-time.Minute), at.Truncate(time.Second), at.Add(time.Second)
	ticket := drivers.Header{abi.HeaderTicket: {"t"}}
	for name, tc := range map[string]struct {
		delivery        drivers.Delivery
		target          worker.Target
		strict, claimed bool
		want            bool
	}{
		"an earlier message":            {delivery: drivers.Delivery{EnqueuedAt: before}, claimed: true, want: true},
		"a later message":               {delivery: drivers.Delivery{EnqueuedAt: after}},
		"a broker's clock that is fast": {delivery: drivers.Delivery{EnqueuedAt: after, Received: before}, claimed: true, want: true},
		"a time in the future":          {delivery: drivers.Delivery{EnqueuedAt: at.Add(time.Hour)}, want: true},
		"the same second":               {delivery: drivers.Delivery{EnqueuedAt: sameSecond}, want: true},
		"the same second, not first":    {delivery: drivers.Delivery{EnqueuedAt: sameSecond}, claimed: true},
		"a provisional time":            {delivery: drivers.Delivery{Provisional: true}, want: true},
		"that time and a strict mark":   {delivery: drivers.Delivery{Provisional: true}, strict: true},
		"the same ticket":               {delivery: drivers.Delivery{Headers: ticket}, target: worker.Target{Ticket: "t"}, want: true},
		"a replay with that ticket":     {delivery: drivers.Delivery{Headers: ticket, Carry: drivers.Carry{Tally: drivers.Tally{Prior: 1}}}, target: worker.Target{Ticket: "t"}},
		"another ticket":                {delivery: drivers.Delivery{EnqueuedAt: before}, target: worker.Target{Ticket: "t"}},
		"another job":                   {delivery: drivers.Delivery{EnqueuedAt: before}, target: worker.Target{Jobs: []string{"other"}}},
		"the named job":                 {delivery: drivers.Delivery{EnqueuedAt: before, Job: "named"}, target: worker.Target{Jobs: []string{"named"}}, want: true},
		"the job's handler":             {delivery: drivers.Delivery{EnqueuedAt: before, Job: "named"}, target: worker.Target{Jobs: []string{"job"}}, want: true},
	} {
		checktest.Equal(t, "Narrow() for "+name, tc.target.Narrow(), tc.target.Ticket != "" || tc.target.Jobs != nil)
		tc.target.ID = "m"
		*m = oneMark{mark: worker.Mark{Target: tc.target, At: at}, strict: tc.strict, claimed: tc.claimed}
		r.handle(tc.delivery)
		checktest.Equal(t, name+" is cancelled", strings.Contains(take(t, "OnEnd", r.ended), "cancelled"), tc.want)
		checktest.Equal(t, name+" uses the mark", m.used, tc.want)
	}
	for _, strict := range []bool{false, true} {
		*m = oneMark{mark: worker.Mark{Target: worker.Target{ID: "m"}, At: at.Add(time.Hour)}, strict: strict}
		r.handle(drivers.Delivery{EnqueuedAt: after})
		checktest.Equal(t, "a mark in the future cancels", strings.Contains(take(t, "OnEnd", r.ended), "cancelled"), !strict)
	}
	m.mark = worker.Mark{Target: worker.Target{ID: "m", Jobs: []string{"named"}}, At: at}
	for listed, want := range map[worker.Waiting]bool{{Job: "job", Since: before}: true, {Job: "named", Since: at}: true, {Job: "job", Since: after}: false, {Job: "other"}: false} {
		listed.Queue = "q"
		checktest.Equal(t, fmt.Sprintf("IsMarked() for the job %s since %s", listed.Job, listed.Since), r.IsMarked(listed), want)
	}
}
