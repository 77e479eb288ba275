package trees_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

func endOf(h *featuretest.Host, query string) string {
	got := treeOf(h.Client, query)
	return fmt.Sprint(got.State, " ", got.Reason, " ", got.Ended, " ", got.Unknown, "/", got.Total)
}

func TestErasedMessagesDoNotKeepATreeRunning(t *testing.T) {
	for _, tc := range []struct {
		head, payload string
		n             int // over 50 are only counted
	}{{"", succeeds, 1}, {"", dies, 1}, {"", sleeps, 1}, {"\nDelay: 1h", succeeds, 1}, {"", succeeds, 60}} {
		featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
			s.Restless("the other tree goes on")
			a, m := s.Start("a"), sending("m", succeeds)
			for range tc.n {
				m.Payload = append(m.Payload, hosttest.Op('s', "q job\nCustomer: eve"+tc.head, 0, tc.payload)...)
			}
			a.Put(m, sending("another", sleeps, "later")) // the queue is never empty
			s.Pass(5 * time.Second)
			a.Call("DELETE /v1/customers/eve", nil).OK()
			checktest.Equal(t, fmt.Sprint("the tree with ", tc), endOf(a, "id=m"), fmt.Sprint("unknown gone true ", tc.n, "/", tc.n+2))
			checktest.Equal(t, "the other tree", endOf(a, "id=another"), "running  false 0/3")
		})
	}
}

func TestTreeOfAnErasedFirstMessageEnds(t *testing.T) {
	for payload, want := range map[string]string{sleeps: "cancelled erased true 0/1", succeeds: "unknown erased true 1/1"} {
		featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			q := trees.Query{ID: "m", Queue: "q", Job: "job", Ticket: a.Put(featuretest.Message("m", "eve", payload))[0].Ticket}
			s.Pass(5 * time.Second)
			a.Call("DELETE /v1/customers/eve", nil).OK()
			checktest.Equal(t, "the tree", endOf(a, q.Values().Encode()), want)
		})
	}
}

func TestTreeEndsWhenTheHostOfItsLastRunHasLeft(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(sending("m", "later"))
		s.Pass(5 * time.Second)
		a.Stop()
		b := s.Start("b")
		s.Pass(61 * time.Minute)
		b.Stop()
		checktest.Equal(t, "the tree", endOf(s.Start("a"), "id=m"), "unknown gone true 1/2")
	})
}

func TestClosingMessageWaitsInItsCohortUntilItIsErased(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		id := checktest.Must(a.OpenCohort(t.Context(), host.NewCohort{Queue: "q", Then: featuretest.Message("", "eve", succeeds)}))(t).ID
		checktest.Must(a.AddMembers(t.Context(), id,
			host.NewMembers{Messages: []drivers.Message{featuretest.Message("m", "", succeeds)}}))(t)
		s.Pass(5 * time.Minute)
		checktest.Equal(t, "the tree of the open cohort", endOf(a, "id=m"), "running  false 0/2")
		a.Call("DELETE /v1/customers/eve", nil).OK()
		checktest.Equal(t, "the tree has ended", treeOf(a.Client, "id=m").Ended, true)
	})
}

func TestClosingMessageSaysWhatItWaitsFor(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		s.Restless("the cohort is held")
		a := s.Start("a")
		id := checktest.Must(a.OpenCohort(t.Context(),
			host.NewCohort{Queue: "q", Then: drivers.Message{Job: "effects"}, CohortSettings: host.CohortSettings{Hold: true}}))(t).ID
		checktest.Must(a.AddMembers(t.Context(), id,
			host.NewMembers{Messages: []drivers.Message{featuretest.Message("m", "", dies), delayed("n")}, Seal: true}))(t)
		lastLine := func() string {
			groups := treeOf(a.Client, "id=m").Groups
			g := groups[len(groups)-1]
			return fmt.Sprint(g.Job, " ", g.State, " ", g.WaitsFor)
		}
		s.Pass(5 * time.Second)
		checktest.Equal(t, "the last line while a member waits", lastLine(), "effects waiting members")
		s.Pass(5 * time.Minute)
		checktest.Equal(t, "the last line after that member's end", lastLine(), "effects waiting dead letters")
		a.Call("POST /v1/batches", map[string]string{"verb": "drop", "queue": "q"}).OK()
		s.Pass(time.Minute)
		checktest.Equal(t, "the last line after the drop", lastLine(), "effects succeeded ")
	})
}

// A first message has its tree from a ticket or from its own content, and a follow-up message from a header.
func TestReplayTakesTheDeadLettersOfOneTree(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(sending("parent", dies, dies), featuretest.Message("ticket", "", dies))
		produce(s, featuretest.Message("plain", "", dies))
		s.Pass(5 * time.Second)
		for range 2 { // a replayed message stays in its tree
			for id, want := range map[string]int{"parent": 2, "ticket": 1, "plain": 1} {
				batch := featuretest.Read[host.Batch](a.Call("POST /v1/batches",
					map[string]string{"verb": "replay", "queue": "q", "tree": treeOf(a.Client, "id="+id).Mark}))
				checktest.Equal(t, "the replayed letters of "+id, batch.Total, want)
				s.Pass(5 * time.Second)
			}
		}
	})
}
