package trees

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func at(second int) time.Time { return time.Unix(int64(second), 0).UTC() }

func TestStateAfterARow(t *testing.T) {
	for _, tc := range []struct{ settlement, outcome, want string }{
		{"", "running", Running},
		{"", "delayed", Waiting},
		{"", Stopped, Waiting},
		{ledger.Retried, "running", Waiting},
		{ledger.Acked, "success", Succeeded},
		{ledger.Acked, Stopped, Stopped},
		{ledger.Acked, Merged, Merged},
		{ledger.DeadLettered, "permanent", Dead},
		{ledger.Rejected, "reject", Rejected},
	} {
		checktest.Equal(t, fmt.Sprintf("stateOf(%+v)", tc), stateOf(ledger.Row{Settlement: tc.settlement, Outcome: tc.outcome}), tc.want)
	}
}

func TestMessageAfterItsRuns(t *testing.T) {
	first := ledger.Row{Name: "name", Attempt: 1, Settlement: ledger.Retried, Error: "first", Started: at(5), Finished: at(6)}
	for name, tc := range map[string]struct {
		later []ledger.Row
		want  Message
	}{
		"it runs again": {[]ledger.Row{{Attempt: 2, Outcome: "running", Finished: at(7)}}, Message{State: Running, Error: "first"}},
		"it succeeds on a host whose clock is behind": {[]ledger.Row{{Attempt: 2, Settlement: ledger.Acked, Error: "x", Finished: at(2)}},
			Message{State: Succeeded, Ended: at(2)}},
		"it is rejected, and still held": {[]ledger.Row{{Attempt: 2, Finished: at(9)},
			{Attempt: 2, Settlement: ledger.Rejected, Error: "spam",
				Finished: at(8)}}, Message{State: Rejected, Error: "spam", Ended: at(8)}},
		"it dies after a lost settlement": {[]ledger.Row{{Attempt: 2, Settlement: ledger.DeadLettered, Error: "last", Finished: at(9)},
			{Attempt: 2, Settlement: ledger.Failed, Finished: at(8)}}, Message{State: Dead, Error: "last", Ended: at(9)}},
	} {
		tc.want.Job, tc.want.Attempts, tc.want.Began = "name", 2, at(5)
		checktest.Equal(t, "the message if "+name, messagesOf(append(tc.later, first))[0].Message, tc.want)
	}
}

func TestUnrunMessagesAreSeenAsTheirSenderIs(t *testing.T) {
	links := sending(2, "named")
	rows := []ledger.Row{{ID: "root", Queue: "q", Job: "split", Customer: "acme", Settlement: ledger.Acked, Started: at(1), Finished: at(2),
		Links: &links}}
	all := withUnrun(messagesOf(rows), func(_, job string) string { return "handler-of-" + job })
	checktest.Equal(t, "the named message", all[1].Message, Message{ID: "named", Queue: "q", Job: "part", State: Waiting, Began: at(2)})
	for _, tc := range []struct {
		place, customer string
		want            int
	}{{"q", "", 4}, {"q", "acme", 4}, {"q", "bolt", 0}, {"q/split", "", 3}, {"q/handler-of-part", "", 1}, {"q/part", "", 0}} {
		seen := 0
		for _, m := range all {
			if m.visibleTo(api.Caller{Places: []string{tc.place}, Scope: ownership.Scope{Customer: tc.customer}}) {
				seen += m.count
			}
		}
		checktest.Equal(t, fmt.Sprintf("the messages seen by %+v", tc), seen, tc.want)
	}
}

func TestEachRunCountsItsOwnFurtherMessages(t *testing.T) {
	m := &message{links: []*ledger.Links{new(sending(3, "a")), new(sending(2, "a")), new(sending(4, "b")),
		{Opened: []string{"c"}, More: 1}}}
	named, opened, counted := m.sent()
	checktest.Equal(t, "sent()", []any{len(named), opened, counted}, []any{2, []string{"c"}, 8})
}

func TestCountsAndStatesOfATree(t *testing.T) {
	of := func(states ...string) Tree {
		var all []*message
		for i, state := range states {
			all = append(all, &message{Message: Message{State: state}, count: i + 1})
		}
		return shape(all, "")
	}
	checktest.Equal(t, "the counts", of(Dead, Rejected, Running, Waiting, Stopped, Merged, Succeeded, Unknown).Counts,
		Counts{36, 1, 2, 3, 4, 5, 6, 7, 8})
	for states, want := range map[string]string{
		"":                   "unknown false 0",
		"succeeded merged":   "succeeded true 0",
		"cancelled":          "cancelled true 0",
		"running cancelled":  "running false 0",
		"waiting":            "running false 0",
		"dead running":       "failed false 1",
		"rejected cancelled": "failed true 1",
	} {
		got := of(strings.Fields(states)...)
		checktest.Equal(t, "the state, the end and the failures of "+states, fmt.Sprint(got.State, " ", got.Ended, len(got.Failures)), want)
	}
}

func TestListsOfATreeAreBounded(t *testing.T) {
	var all runs
	var links ledger.Links
	for i := range 250 {
		id := fmt.Sprint(i)
		links.FollowUps = append(links.FollowUps, ledger.Link{ID: id})
		all.add(id, "job-"+id, "root", []string{ledger.Acked, ledger.DeadLettered, ledger.Rejected}[i%3], 1, ledger.Links{})
	}
	all.add("root", "split", "", ledger.Acked, 1, links)
	got, _ := all.tree()
	checktest.Equal(t, "the lengths",
		[]int{got.Total, len(got.Failures), len(got.FollowUps), len(got.Jobs), len(got.Groups), got.MoreGroups},
		[]int{251, 100, 200, 200, 200, 51})
	checktest.Equal(t, "the first jobs", got.Jobs[:2],
		[]Job{{"q", "job-1", Counts{Total: 1, Dead: 1}}, {"q", "job-2", Counts{Total: 1, Rejected: 1}}})
}

func TestGroupSpansItsMessages(t *testing.T) {
	one := func(id, queue string, began, ended int) *message {
		return &message{Message: Message{ID: id, Queue: queue, Job: "job", State: Dead, Began: at(began), Ended: at(ended)}, count: 1}
	}
	all := []*message{one("x", "other", 2, 3), one("a", "q", 4, 5), one("b", "q", 1, 9), one("", "q", 6, 7)}
	checktest.Equal(t, "the groups", shape(all, "").Groups, []Group{
		{0, "q", "job", Dead, 3, at(1), at(9), []Message{all[1].Message, all[2].Message}, ""},
		{0, "other", "job", Dead, 1, at(2), at(3), []Message{all[0].Message}, ""}})
}

func TestRowsOfAnIDByTheirTrees(t *testing.T) {
	marked := ledger.Row{Tree: "x", Attempt: 1, Settlement: ledger.Acked, Finished: at(1)}
	single := ledger.Row{Attempt: 1, Settlement: ledger.Acked, Finished: at(2)}
	waiting := ledger.Row{Finished: at(3)}
	failed := ledger.Row{Attempt: 1, Settlement: ledger.Retried}
	repeated := ledger.Row{Attempt: 2, Settlement: ledger.Acked}
	checktest.Equal(t, "the trees", byTree([]ledger.Row{marked, single, failed, marked, waiting}),
		[][]ledger.Row{{waiting}, {single}, {marked, marked}})
	checktest.Equal(t, "the runs of an older host", byTree([]ledger.Row{repeated, failed}), [][]ledger.Row{{repeated, failed}})
}

func TestErrorsForAnID(t *testing.T) {
	named := []ledger.Row{{Tree: "x", Queue: "q", Job: "handler", Name: "name", Finished: at(0)}}
	single := []ledger.Row{{Queue: "q", Job: "job", Settlement: ledger.Acked, Finished: at(1)}}
	checktest.Equal(t, "ambiguous()", ambiguous("m", [][]ledger.Row{named, single, single, single, single, named}).Error(),
		`the id fits several trees: 6 messages have the id "m"; give the id of a tree in its place: `+
			"x (q/name, waiting at 1970-01-01T00:00:00Z)"+
			strings.Repeat(", a single message (q/job, succeeded at 1970-01-01T00:00:01Z)", 4))
	checktest.Equal(t, "notFound()", notFound("m", ask.Gathered[ledger.Row]{Missing: []string{"a host is gone"}}).Error(),
		`no host or broker knows a message or a tree "m"; a host is gone: `+drivers.ErrNotFound.Error())
}
