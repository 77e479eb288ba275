package cohorts_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

const eraseEve = "DELETE /v1/customers/eve"

// openFor opens a cohort whose closing message names a customer, and adds a member for each "CUSTOMER PAYLOAD".
func openFor(h *featuretest.Host, t *testing.T, customer string, all ...string) string {
	t.Helper()
	id := checktest.Must(h.OpenCohort(t.Context(), cohorts.NewCohort{Queue: "q", Then: featuretest.Message("", customer, "0"),
		CohortSettings: cohort.Settings{Hold: true, Name: "name-of-" + customer}}))(t).ID
	m := cohorts.NewMembers{Seal: true}
	for i, text := range all {
		customer, payload, _ := strings.Cut(text, " ")
		one := featuretest.Message(fmt.Sprint("ID-of-", customer, i), customer, payload)
		if payload == "later" {
			one.NotBefore = time.Now().Add(time.Hour)
		}
		m.Messages = append(m.Messages, one)
	}
	checktest.Must(h.AddMembers(t.Context(), id, m))(t)
	return id
}

func stored(s *featuretest.Site) (all string) {
	b := s.Bucket(cohort.BucketName)
	keys, _, err := b.ListKeys(s.T.Context(), nil, "", drivers.MaxListed)
	checktest.OK(s.T, "listing the bucket", err)
	for _, key := range keys {
		all += string(checktest.Must(b.Get(s.T.Context(), key))(s.T))
	}
	return all
}

func TestErasedMembersAreCountedAgainAfterARestore(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		h := s.Start("a")
		id := openFor(h, t, "acme", "eve later", "eve later")
		s.Pass(10 * time.Second)
		restore := s.Backup()
		h.Call(eraseEve, nil).OK()
		s.Pass(10 * time.Second)
		restore()
		s.Pass(time.Minute)
		checktest.Equal(t, "the counts", checktest.Must(h.Cohort(t.Context(), id))(t).Counts, cohort.Counts{Total: 2, Cancelled: 2})
	})
}

func closings(h *featuretest.Host, id string) int {
	return len(featuretest.Read[api.List[ledger.Row]](h.Call("GET /v1/runs?id="+id+".end", nil)).Items)
}

func memberList(h *featuretest.Host, id string) (all []string) {
	for _, m := range featuretest.Read[cohort.Members](h.Call("GET /v1/cohorts/"+id+"/members", nil)).Items {
		all = append(all, m.State+" "+m.ID+m.Reason)
	}
	return all
}

func TestErasureLeavesOtherCustomersTheirCohort(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		id := openFor(a, t, "acme", "eve 0", "eve 12;died-of-eve", "eve later", "eve hang", "acme 0")
		s.Pass(5 * time.Second)
		before := stored(s)
		checktest.Equal(t, "the results that an erasure would delete",
			featuretest.Read[customers.Holdings](b.Call("GET /v1/customers/eve", nil)).Results, 2)
		checktest.Equal(t, "the store after a dry run", stored(s), before)
		b.Call(eraseEve, nil).OK()
		s.Pass(5 * time.Second)
		checktest.Equal(t, "the members", memberList(a, id),
			[]string{"succeeded erased", "dead erased", "cancelled erased", "cancelled erased", "succeeded ID-of-acme4"})
		checktest.Equal(t, "the store names eve", strings.Contains(stored(s), "eve"), false)
		checktest.Equal(t, "the runs of the closing message", closings(a, id), 1)
	})
}

func TestCohortEndsWithoutAnErasedClosingMessage(t *testing.T) {
	for member, want := range map[string]string{"eve 12": "done {1 0 0 1 0}", "eve hang": "done {1 0 0 0 1}", "eve 0": "done {1 0 1 0 0}",
		"acme sleep 30000": "done {1 0 1 0 0}"} {
		featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			id := openFor(a, t, "eve", member)
			s.Pass(5 * time.Second)
			a.Call(eraseEve, nil).OK()
			s.Pass(time.Minute)
			got := a.Call("GET /v1/cohorts/"+id, nil)
			checktest.Equal(t, "the cohort with "+member, []any{summary(got), featuretest.Read[cohort.Status](got).Reason, closings(a, id),
				strings.Contains(stored(s), "eve")}, []any{want, "erased", 0, false})
		})
	}
}

func TestErasureKeepsToItsLimitAndItsTime(t *testing.T) {
	featuretest.Run(t, settings+`team = { token = "env:TEAM", roles = ["operate"], queues = ["other"] }`,
		func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			early := openFor(a, t, "eve", "eve 0")
			s.Pass(5 * time.Second)
			a.As("TEAM").Call(eraseEve, nil).OK()
			checktest.Equal(t, "the members outside the limit", memberList(a, early), []string{"succeeded ID-of-eve0"})
			open := open(a.Client, cohorts.OpenRequest{Queue: "q"}).ID
			erasure := cohort.Erasure{Has: func(customer string) bool { return customer == "eve" },
				Until: time.Now(), Covers: func(string, string) bool { return true }}
			a.Call(eraseEve, nil).OK()
			late := openFor(a, t, "eve", "eve sleep 10000")
			checktest.Must(a.AddMembers(t.Context(), open,
				cohorts.NewMembers{Messages: []drivers.Message{featuretest.Message("new", "eve", "0")}}))(t)
			s.Pass(5 * time.Second)
			checktest.Equal(t, "a repeated erasure",
				checktest.Must(featuretest.Of[cohorts.Cohorts](a).Erase(t.Context(), erasure))(t), cohort.Found{})
			s.Pass(time.Minute)
			checktest.Equal(t, "what the next eve has", []any{memberList(a, late), memberList(a, open), closings(a, late)},
				[]any{[]string{"succeeded ID-of-eve0"}, []string{"succeeded new"}, 1})
		})
}

func TestErasureOfAClosingMessageForTheCustomersHandler(t *testing.T) {
	featuretest.Run(t, "plans.basic = {}"+settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.DeployFor("basic", "eve", "eve-close", hosttest.Puppet(t))
		id := open(a.Client, cohorts.OpenRequest{Queue: "q", Then: &api.Message{Job: "eve-close"}}).ID
		a.Call(eraseEve, nil).OK()
		s.Pass(time.Minute)
		checktest.Equal(t, "the cohort",
			[]any{summary(a.Call("GET /v1/cohorts/"+id, nil)), closings(a, id), strings.Contains(stored(s), "eve")},
			[]any{"done {0 0 0 0 0}", 0, false})
	})
}

func TestClosingMessageOfAnOpenCohortIsNotGone(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		id := openFor(a, t, "acme", "acme sleep 120000")
		s.Pass(time.Minute)
		fate := featuretest.Read[admin.Fate](a.Call("GET /v1/messages/"+id+".end?queue=q&job=job&wait=5s", nil))
		checktest.Equal(t, "the reason, and whether the wait has timed out", []any{fate.Reason, fate.TimedOut}, []any{"", true})
		s.Pass(time.Minute)
		checktest.Equal(t, "the runs of the closing message", closings(a, id), 1)
	})
}
