package followup_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

const senders = `
[handlers.job]
send = ["q", "other"]
[handlers.sender]
send = ["q"]
[handlers.leaf]
timeout = "1s"
[queues.other]
broker = "b"
retry = {}
`

var success = stagetest.Returned(abi.Success)

func sends(jobs ...string) (all []engine.Send) {
	for _, job := range jobs {
		all = append(all, engine.Send{Queue: "q", Message: drivers.Message{Job: job}})
	}
	return all
}

// each returns a value of each follow-up message, separated by spaces.
func each(a *stage.Attempt, value func(stage.FollowUp) string) string {
	var all []string
	for _, m := range a.FollowUps {
		all = append(all, value(m))
	}
	return strings.Join(all, " ")
}

func ids(a *stage.Attempt) string { return each(a, func(m stage.FollowUp) string { return m.ID }) }

func headers(a *stage.Attempt, name string) string {
	return each(a, func(m stage.FollowUp) string { return strings.Join(m.Headers[name], ",") })
}

func afterRun(a *stage.Attempt, r engine.Result) *stage.Attempt {
	followup.Stage(nil).AfterRun(stagetest.Ran(a, r))
	return a
}

func TestMessagesInheritFromTheirParent(t *testing.T) {
	s := stagetest.New(t, senders, "")
	a := s.Attempt(drivers.Delivery{ID: " a\nb\x7f\xff "})
	a.RunHeaders = drivers.Header{abi.HeaderTraceparent: {"of-run"}}
	asked := sends("leaf", "leaf")
	asked[0].Delay = time.Hour
	asked[1].Message.Headers = drivers.Header{abi.HeaderTraceparent: {"own"}}
	afterRun(a, engine.Result{End: success, Sends: asked})
	checktest.Equal(t, "the ids", ids(a), "a_b__.0 a_b__.1")
	checktest.Equal(t, "the parents", headers(a, abi.HeaderParent), "a_b__ a_b__")
	checktest.Equal(t, "the traces", headers(a, abi.HeaderTraceparent), "of-run own")
	checktest.Equal(t, "the headers that the run has set", asked[1].Message.Headers, drivers.Header{abi.HeaderTraceparent: {"own"}})
	checktest.Between(t, "the time until a delayed message", time.Until(a.FollowUps[0].NotBefore), 50*time.Minute, time.Hour)
	checktest.Equal(t, "the delay", a.FollowUps[0].Delay, time.Hour)
	checktest.Equal(t, "the time of a message without delay", a.FollowUps[1].NotBefore, time.Time{})
	child := s.Attempt(drivers.Delivery{Headers: a.FollowUps[1].Headers})
	checktest.Equal(t, "the mark of a follow-up message", followup.Place(child).Mark, followup.Place(a).Heir(".1").Mark)

	a = afterRun(s.Attempt(drivers.Delivery{ID: strings.Repeat("x", 1000)}), engine.Result{End: success, Sends: sends("leaf")})
	checktest.Equal(t, "the id after a long one", ids(a), drivers.Shorten(a.ID+".0"))
	checktest.Equal(t, "an untraced message has a trace", a.FollowUps[0].Headers[abi.HeaderTraceparent], nil)
}

func TestMessagesOfFailedRuns(t *testing.T) {
	s := stagetest.New(t, senders, "")
	retry := stagetest.Returned(abi.Retry)
	for _, tc := range []struct {
		end          abi.End
		keep         bool
		seat         engine.Seat
		want, logged string
	}{
		{retry, false, nil, "", ""},
		{abi.End{Cause: abi.Interrupted}, true, nil, "", ""},
		{retry, true, nil, "m.r8.0", ""},
		{retry, true, &stagetest.Database{}, "m.r8.0", ""},
		{retry, true, &stagetest.Database{HasWrites: true}, "", "dropped with its writes"},
		{success, true, &stagetest.Database{HasWrites: true}, "m.0", ""},
	} {
		a := s.Attempt(stagetest.Again(drivers.Tally{Prior: 1, Failures: 2, Delays: 4, Stalls: 8}))
		a.Input.Seat = tc.seat
		afterRun(a, engine.Result{End: tc.end, KeepSends: tc.keep, Sends: sends("leaf")})
		checktest.Equal(t, fmt.Sprintf("the ids for %+v", tc), ids(a), tc.want)
		checktest.Equal(t, "the end", a.End().End, tc.end)
		s.Log.Expect(t, tc.logged)
	}
}

func TestPlace(t *testing.T) {
	s := stagetest.New(t, "", "")
	at := time.Unix(1, 5)
	for _, tc := range []struct {
		delivery drivers.Delivery
		want     []string // ticket, cohort, member, closing message, arrival
	}{
		{drivers.Delivery{EnqueuedAt: at}, []string{"", "", "", "", "1000000005"}},
		{drivers.Delivery{EnqueuedAt: at, Order: drivers.Order{Series: "s"}}, []string{"", "", "", "", fmt.Sprint(1000, drivers.Order{Series: "s"})}},
		{drivers.Delivery{Headers: drivers.Header{abi.HeaderTicket: {"t"}}}, []string{"t", "", "", "", ""}},
		{drivers.Delivery{Headers: drivers.Header{abi.HeaderCohort: {"c"}, abi.HeaderCohortMember: {"1"}}}, []string{"", "c", "1", "", ""}},
		{drivers.Delivery{Headers: drivers.Header{abi.HeaderCohortEnd: {"e"}}}, []string{"", "", "", "e", ""}},
	} {
		want := tree.Name(append([]string{"q", "job", "m"}, tc.want...)...)
		checktest.Equal(t, fmt.Sprintf("the mark for %q", tc.want), followup.Place(s.Attempt(tc.delivery)).Mark, want)
	}
}

func TestShares(t *testing.T) {
	s := stagetest.New(t, senders, "")
	closing := func(job string) []engine.Send {
		one := sends(job)
		checktest.OK(t, "MarkClosing", cohort.MarkClosing(&one[0].Message, "c", cohort.Settings{}))
		return one
	}
	for _, tc := range []struct {
		total int
		share string // of the parent
		sends []engine.Send
		want  string
	}{
		{0, "5", sends("job"), ""},
		{100, "", sends("job", "job"), "49 49"},
		{100, "11", sends("leaf", "sender"), "4 4"},
		{100, "500", sends("job"), "99"},
		{100, "2", sends("job", "job"), "0 0"},
		{3_000_003, "", sends("job", "leaf", "absent"), "2998000 1000 1000"},
		{102, "", append(closing("leaf"), sends("leaf")...), "75 25"},
		{102, "", append(closing("leaf"), closing("leaf")...), "50 50"},
		{102, "", append(closing("job"), sends("job")...), "50 50"},
	} {
		a := s.Attempt(drivers.Delivery{Headers: drivers.Header{}})
		a.Handler.SendTotal = tc.total
		if tc.share != "" {
			a.Headers.Set(abi.HeaderFollowUps, tc.share)
		}
		afterRun(a, engine.Result{End: success, Sends: tc.sends})
		checktest.Equal(t, fmt.Sprintf("the shares of %d messages with the bound %d and the share %q", len(tc.sends), tc.total, tc.share),
			headers(a, abi.HeaderFollowUps), tc.want)
		checktest.Equal(t, "the number of messages", len(a.FollowUps), len(tc.sends))
	}
	// On a large page, a job that may send keeps the share that it has on a page of 100.
	a := s.Attempt(drivers.Delivery{})
	a.Handler.SendTotal = 2_000_200
	afterRun(a, engine.Result{End: success, Sends: append(sends("job", "sender", "absent"), slices.Repeat(sends("leaf"), 197)...)})
	checktest.Equal(t, "the first shares of a large page", strings.Fields(headers(a, abi.HeaderFollowUps))[:4], []string{"1998000", "20", "10", "10"})
}

// A chain whose every run sends the next page and some other work goes on for thousands of pages.
func TestLongChain(t *testing.T) {
	s := stagetest.New(t, senders, "")
	a := s.Attempt(drivers.Delivery{})
	a.Handler.SendTotal = 1_000_000
	for page := range 10_000 {
		afterRun(a, engine.Result{End: success, Sends: sends("job", "sender")})
		if len(a.FollowUps) != 2 || a.FollowUps[0].Headers.Count(abi.HeaderFollowUps) < 2 {
			t.Fatalf("page %d has the shares %q and ends with %+v, want room for another page", page, headers(a, abi.HeaderFollowUps), a.End())
		}
		a.Headers = a.FollowUps[0].Headers
	}
}

func TestTreeDrawsFromItsCounter(t *testing.T) {
	s := stagetest.New(t, senders, "")
	bucket := s.Bucket("trees")
	counters := tree.New(bucket)
	follows := followup.Stage(func(string) *tree.Counters { return counters })
	root := s.Attempt(drivers.Delivery{})
	root.Handler.SendTotal = 7
	follows.AfterRun(stagetest.Ran(root, engine.Result{End: success, Sends: sends("job", "job", "job")}))
	run := func(child, n int) *stage.Attempt {
		a := s.Attempt(drivers.Delivery{ID: root.FollowUps[child].ID, Headers: root.FollowUps[child].Headers})
		a.Handler.SendTotal = 7
		follows.AfterRun(stagetest.Ran(a, engine.Result{End: success, Sends: slices.Repeat(sends("job"), n)}))
		return a
	}
	// The root has paid for 3 messages, and has given each a share of 1. A child that uses its share can draw 3 more.
	checktest.Equal(t, "the shares after a draw", headers(run(0, 3), abi.HeaderFollowUps), "0 0 0")
	checktest.Equal(t, "the ids of a repeated run", ids(run(0, 3)), "m.0.0 m.0.1 m.0.2")
	checktest.Equal(t, "the end of a run beyond the bound", *run(1, 3).End(), stage.SendFailed(abi.Limit,
		"3 messages, but only 2 more may follow from this one; send_total = 0 in [handlers.job] lifts the bound"))
	s.Log.Expect(t, "")
	bucket.Fail(errors.New("the store is down"))
	checktest.Equal(t, "the ids while the store is down", ids(run(2, 2)), "m.2.0 m.2.1")
	s.Log.Expect(t, "this host counts them by itself")
}

func outboxOf(t *testing.T, a *stage.Attempt) engine.Outbox {
	stagetest.GoesOn(t, "BeforeRun()", followup.Stage(nil).BeforeRun(t.Context(), a))
	return a.Input.Outbox
}

func expectError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s = %v, want the error %q", what, err, want)
	}
}

func TestOutbox(t *testing.T) {
	s := stagetest.New(t, "[handlers.job]\nsend = [\"q\", \"celery/a\"]\n[queues.celery]\nbroker = \"b\"\nretry = {}\nhandler = \"tasks\"\n", `serves = ["job"]`)
	s.Host.Queues["q"].Info = drivers.Info{MaxPayload: 2}
	s.Host.Queues["celery"].Info = drivers.Info{Caps: drivers.Caps{Keys: true, Priorities: true}}
	outbox := outboxOf(t, s.Attempt(drivers.Delivery{}))
	urgent := drivers.Header{abi.HeaderPriority: {"high"}}
	for _, tc := range []struct {
		queue   string
		message drivers.Message
		want    string
	}{
		{"q", drivers.Message{Job: "job", Payload: []byte("12")}, ""},
		{"celery", drivers.Message{Job: "a", Key: "k", Headers: urgent, Payload: []byte("123")}, ""},
		{"gone", drivers.Message{}, `no queue "gone"`},
		{"q", drivers.Message{Key: "k"}, "a key is"},
		{"q", drivers.Message{Headers: urgent}, "a priority is"},
		{"q", drivers.Message{Payload: []byte("123")}, drivers.ErrTooLarge.Error()},
		{"q", drivers.Message{Job: "unserved"}, "unserved"},
		{"celery", drivers.Message{Job: "a", Headers: drivers.Header{"task": {"b"}}}, "another Celery task"},
	} {
		err := outbox.Check(tc.queue, &tc.message)
		expectError(t, fmt.Sprintf("Check(%s, %+v)", tc.queue, tc.message), err, tc.want)
		checktest.Equal(t, "the error counts as a malformed call", errors.Is(err, drivers.ErrInvalid), false)
	}

	// A durable run repeats its sends without the outbox.
	for want, withJournal := range map[abi.Cause]engine.Journal{abi.Returned: nil, abi.Limit: &journal.Journal{}} {
		a := s.Attempt(drivers.Delivery{})
		a.Input.Journal = withJournal
		checktest.Equal(t, "the cause", afterRun(a, engine.Result{End: success, Sends: sends("job", "unserved")}).End().Cause, want)
	}
}

func TestSendAsCustomer(t *testing.T) {
	s := stagetest.New(t, `
[handlers.job]
send = ["q", "byjson"]
send_as_customer = true
[queues.byjson]
broker = "b"
retry = {}
fair = "json:/tenant"
`, `fair = "header:Tenant"`)
	a := s.Attempt(drivers.Delivery{Headers: drivers.Header{"Tenant": {"acme"}}})
	outbox := outboxOf(t, a)
	for _, tc := range []struct{ queue, header, payload, want string }{
		{"q", "", "{}", ""},
		{"q", "acme", `{"tenant":"acme"}`, ""},
		{"byjson", "", `{"tenant":"acme"}`, ""},
		{"q", "evil", "{}", `needs the customer "acme" at header:Tenant, but it has "evil"`},
		{"q", "", `{"tenant":"evil"}`, `at json:/tenant, but it has "evil"`},
		{"byjson", "", "{}", `at json:/tenant, but it has ""`},
	} {
		m := drivers.Message{Job: "job", Payload: []byte(tc.payload), Headers: drivers.Header{"Tenant": {tc.header}}}
		expectError(t, fmt.Sprintf("Check() for %+v", tc), outbox.Check(tc.queue, &m), tc.want)
	}
	twice := sends("job")
	twice[0].Message.Headers = drivers.Header{"Tenant": {"", "evil"}}
	checktest.Equal(t, "the customer", headers(afterRun(a, engine.Result{End: success, Sends: twice}), "Tenant"), "acme")
	nobody := afterRun(s.Attempt(drivers.Delivery{}), engine.Result{End: success, Sends: twice})
	checktest.Equal(t, "the customer of a parent without one", nobody.FollowUps[0].Headers["Tenant"], nil)
	a.Handler.SendAsCustomer = false
	expectError(t, "Check() without send_as_customer", outbox.Check("byjson", &drivers.Message{Job: "job"}), "")
}

func TestPublishRepeatsOnlyUnconfirmedMessages(t *testing.T) {
	s := stagetest.New(t, senders, "")
	var calls []string
	failing := map[string]bool{"2": true, "3": true, "4": true}
	for name, q := range s.Host.Queues {
		q.Send = func(_ context.Context, ms []drivers.Message) []drivers.Sent {
			sent := make([]drivers.Sent, len(ms))
			calls = append(calls, name)
			for i, m := range ms {
				calls = append(calls, m.ID)
				if failing[m.ID] {
					sent[i].Err = errors.New("no answer for " + m.ID)
				}
			}
			return sent
		}
	}
	a := s.Attempt(drivers.Delivery{})
	for i, queue := range []string{"q", "q", "other", "q", "q"} {
		a.FollowUps = append(a.FollowUps, stage.FollowUp{Queue: queue, Message: drivers.Message{ID: strconv.Itoa(i), Job: "leaf"}})
	}
	publish := followup.Stage(nil).Publish
	expectError(t, "Publish()", publish(t.Context(), a), "leaf to queue q: no answer for 3")
	clear(failing)
	expectError(t, "the second Publish()", publish(t.Context(), a), "")
	checktest.Equal(t, "the calls", strings.Join(calls, " "), "q 0 1 3 4 other 2 q 3 4 other 2")
	checktest.Equal(t, "the remaining messages", ids(a), "")
}
