package trees_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

const settings = `
handlers.job.timeout = "1h"
queues.other.broker = "b"
[admin.tokens]
jobs = { token = "env:JOBS", roles = ["read", "send"], queues = ["q/job"] }
first = { token = "env:FIRST", roles = ["read", "send"], queues = ["q/effects"] }
`

// The payloads of the handler "job".
const (
	succeeds = "0"
	dies     = "12;why"
	sleeps   = "sleep 1800000"
)

var errDown = errors.New("the store is down")

// sending returns a message whose run sends a follow-up message to "job" for each payload. The payload "later" waits for an hour.
func sending(id string, payloads ...string) drivers.Message {
	m := drivers.Message{ID: id, Job: "effects"}
	for _, payload := range payloads {
		head := "q job"
		if payload == "later" {
			head, payload = "q job\nDelay: 1h", succeeds
		}
		m.Payload = append(m.Payload, hosttest.Op('s', head, 0, payload)...)
	}
	return m
}

func delayed(id string) drivers.Message {
	m := featuretest.Message(id, "", succeeds)
	m.NotBefore = time.Now().Add(2 * time.Minute)
	return m
}

// produce sends messages without tickets, as a producer at the broker does.
func produce(s *featuretest.Site, ms ...drivers.Message) {
	s.T.Helper()
	q := checktest.Must(s.Broker.OpenQueue(s.T.Context(), drivers.QueueOptions{Name: "q", SendOnly: true}))(s.T)
	checktest.OK(s.T, "sending", drivers.FirstError(q.Send(s.T.Context(), ms)))
	s.Pass(time.Second)
}

func treeOf(c featuretest.Client, query string) trees.Tree {
	return featuretest.Read[trees.Tree](c.Call("GET /v1/tree?"+query, nil))
}

func ids(all []trees.Message) (list []string) {
	for _, m := range all {
		list = append(list, m.ID+" "+m.State)
	}
	slices.Sort(list)
	return list
}

func TestEachNameLeadsToTheWholeTree(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		s.Restless("the tree goes on")
		a := s.Start("a")
		ticket := a.Put(sending("m", succeeds, dies, "later", sleeps), sending("another", sleeps))[0].Ticket
		s.Pass(5 * time.Second)
		b, mark := s.Start("b"), tree.RootOfTicket("q", "effects", "m", ticket)
		followUps := []string{"m.0 succeeded", "m.1 dead", "m.2 waiting", "m.3 running"}
		for _, tc := range []struct {
			query     trees.Query
			followUps []string
		}{
			{trees.Query{ID: "m"}, followUps},
			{trees.Query{ID: "m", Queue: "q", Job: "effects"}, followUps},
			{trees.Query{ID: "m", Queue: "q", Job: "effects", Ticket: ticket}, followUps},
			{trees.Query{ID: mark, Of: "m"}, followUps},
			{trees.Query{ID: mark}, nil},
			{trees.Query{ID: "m.1"}, nil},
			{trees.Query{ID: "m.2"}, nil},
			{trees.Query{ID: "m.3", Queue: "q"}, nil},
		} {
			for _, h := range []*featuretest.Host{a, b} {
				query := tc.query.Values().Encode()
				got := treeOf(h.Client, query)
				checktest.Equal(t, "the tree of "+query, []any{got.Mark, got.State, got.Ended, got.CancelledAt.IsZero(), got.Counts},
					[]any{mark, trees.Failed, false, true, trees.Counts{Total: 5, Dead: 1, Running: 1, Waiting: 1, Succeeded: 2}})
				checktest.Equal(t, "its doubts", append(got.Silent, got.Missing...), nil)
				checktest.Equal(t, "its failures", ids(got.Failures), []string{"m.1 dead"})
				checktest.Equal(t, "its follow-up messages", ids(got.FollowUps), tc.followUps)
			}
		}
		for _, query := range []string{"id=m&job=job", "id=m&queue=other", "id=m.3&queue=other", "id=" + tree.Name("unknown")} {
			b.Call("GET /v1/tree?"+query, nil).Refused(http.StatusNotFound, "no host or broker knows a message or a tree")
		}
	})
}

func TestWrongQueries(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for _, route := range []string{"GET /v1/tree?", "POST /v1/tree/cancel?"} {
			for _, query := range []string{"queue=q&job=job", "id=m&ticket=t&queue=q", "id=m&ticket=t&job=job"} {
				a.Call(route+query, nil).Refused(http.StatusBadRequest, "with a ticket also its queue and job")
			}
			a.Call(route+"id=m&ticket=t&queue=absent&job=job", nil).Refused(http.StatusNotFound, "absent")
			a.As("JOBS").Call(route+"id=m&queue=other", nil).Refused(http.StatusForbidden, `concerns queue \"other\"`)
			a.As("JOBS").Call(route+"id=m&ticket=t&queue=q&job=effects", nil).Refused(http.StatusForbidden,
				`job \"effects\" of queue \"q\"`)
		}
	})
}

func TestLimitedTokenSeesOnlyItsJobs(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		s.Restless("a delayed message stays")
		a := s.Start("a")
		a.Put(sending("m", succeeds, dies, "later"), sending("alone"))
		s.Pass(5 * time.Second)
		own := treeOf(a.As("JOBS"), "id=m.1")
		counts := trees.Counts{Total: 3, Dead: 1, Waiting: 1, Succeeded: 1}
		checktest.Equal(t, "the jobs that it sees", own.Jobs, []trees.Job{{Queue: "q", Job: "job", Counts: counts}})
		checktest.Equal(t, "the counts by the mark", treeOf(a.As("JOBS"), "id="+own.Mark).Counts, counts)
		checktest.Equal(t, "the counts of the other token", treeOf(a.As("FIRST"), "id=m").Counts, trees.Counts{Total: 1, Succeeded: 1})
		for _, id := range []string{"m", treeOf(a.Client, "id=alone").Mark} {
			a.As("JOBS").Call("GET /v1/tree?id="+id, nil).Refused(http.StatusNotFound, "no host or broker knows")
		}
	})
}

func TestIDOfSeveralTrees(t *testing.T) {
	for name, headers := range map[string]drivers.Header{"kept": nil, "unkept": {abi.HeaderResult: {"none"}}} {
		featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			for _, m := range []drivers.Message{sending(name, succeeds), sending(name, succeeds, succeeds)} {
				m.Headers = headers
				a.Put(m)
				s.Pass(5 * time.Second)
			}
			both := checktest.Must(a.Runs(t.Context(), ledger.Filter{ID: name}))(t)
			for i, row := range both {
				a.Call("GET /v1/tree?id="+name, nil).Refused(http.StatusConflict, row.Tree+" (q/effects, succeeded at ")
				checktest.Equal(t, name+": the messages of a tree", treeOf(a.Client, "id="+row.Tree).Total, 3-i)
			}
			checktest.Equal(t, "the runs", len(both), 2)
			a.Call("POST /v1/tree/cancel?id="+name+".0", nil).Refused(http.StatusConflict, "fits several trees: 2 messages have the id")
		})
	}
}

func TestMessageThatHasNotRun(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		ticket := a.Put(delayed("m"), delayed("m"), delayed("once"))[0].Ticket
		for _, query := range []string{"id=once", "id=m&queue=q&job=job&ticket=" + ticket} {
			got := treeOf(a.Client, query)
			checktest.Equal(t, "the tree of "+query, []any{got.State, got.Counts, len(got.Missing)},
				[]any{trees.Running, trees.Counts{Total: 1, Waiting: 1}, 0})
		}
		got := treeOf(a.Client, "id=m&queue=q&job=job&ticket=another")
		checktest.Equal(t, "the tree of an unknown ticket", []any{got.State, got.Ended, got.Total}, []any{trees.Unknown, false, 0})
	})
}

func TestSingleMessageWithoutAMark(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		produce(s, featuretest.Message("m", "", succeeds))
		got := treeOf(a.Client, "id=m")
		checktest.Equal(t, "the tree", []any{got.Mark, got.State, got.Ended, got.Total, len(got.Missing)},
			[]any{"", trees.Succeeded, true, 1, 0})
		a.Call("POST /v1/tree/cancel?id=m", nil).Refused(http.StatusConflict, `is succeeded, and no run of it belongs to a tree`)
	})
}

func TestSilentHostIsNamed(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(sending("m", succeeds))
		s.Pretend("mute", `{"worker":"mute","trees":true}`)
		got := treeOf(a.Client, "id=m")
		checktest.Equal(t, "the tree", []any{got.Silent, got.Total}, []any{[]string{"mute"}, 2})
		a.Call("GET /v1/tree?id=absent", nil).Refused(http.StatusNotFound, "; no answer from mute")
	})
}

func TestCohortFromOutsideIsATree(t *testing.T) {
	for _, tc := range []struct {
		then    string
		waiting int
	}{{"", 0}, {"", 1}, {"effects", 2}} {
		featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			c := checktest.Must(a.OpenCohort(t.Context(), host.NewCohort{Queue: "q", Then: drivers.Message{Job: tc.then}}))(t)
			members := []drivers.Message{featuretest.Message("", "", succeeds), featuretest.Message("", "", "sleep 60000")}
			for range tc.waiting {
				members = append(members, delayed(""))
			}
			checktest.Must(a.AddMembers(t.Context(), c.ID, host.NewMembers{Messages: members, Seal: true}))(t)
			s.Pass(5 * time.Second)
			waiting := tc.waiting + min(1, len(tc.then))
			got := treeOf(a.Client, "id="+c.ID+".0")
			checktest.Equal(t, fmt.Sprintf("the counts with %+v", tc), got.Counts,
				trees.Counts{Total: 2 + waiting, Succeeded: 1, Running: 1, Waiting: waiting})
			checktest.Equal(t, "the number of groups", len(got.Groups), 2+min(1, tc.waiting)+min(1, len(tc.then)))
			checktest.Equal(t, "the messages that the token of the members' job sees", treeOf(a.As("JOBS"), "id="+got.Mark).Total, 2)

			s.FailBucket(cohort.BucketName, errDown)
			checktest.Equal(t, "the doubts while the store is down", treeOf(a.Client, "id="+got.Mark).Missing,
				[]string{"the store does not say now which members of the cohort wait"})
			s.Fail(nil)
			s.Pass(3 * time.Minute)
			for range 2 { // also without the cohort
				got = treeOf(a.Client, "id="+got.Mark)
				checktest.Equal(t, "the tree at its end", []any{got.Ended, got.Counts, len(got.Missing)},
					[]any{true, trees.Counts{Total: 2 + waiting, Succeeded: 2 + waiting}, 0})
				if _, err := a.DeleteCohort(t.Context(), c.ID); err != nil && !errors.Is(err, drivers.ErrNotFound) {
					t.Fatal(err)
				}
			}
		})
	}
}
