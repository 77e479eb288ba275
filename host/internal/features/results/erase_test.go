package results_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/results"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
)

func fateOf(h *featuretest.Host, m drivers.Sent, wait string) string {
	f := featuretest.Read[admin.Fate](h.Call("GET /v1/messages/"+m.ID+"?queue=q&job=job&ticket="+m.Ticket+wait, nil))
	if f.TimedOut {
		return "timed out"
	}
	return strings.TrimSpace(f.State + " " + f.Reason)
}

func TestTicketsOfAnErasedCustomer(t *testing.T) {
	for _, driver := range []string{"memory", "alone"} {
		featuretest.Run(t, "handlers.job.timeout = '1h'\nbrokers.b.driver = '"+driver+"'", func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			s.Restless("the other customer's message hangs")
			delayed := featuretest.Message("ID-of-eve-1", "eve", "0")
			delayed.NotBefore = time.Now().Add(time.Hour)
			sent := a.Put(featuretest.Message("ID-of-eve-0", "eve", "hang"), delayed, featuretest.Message("ID-of-eve-2", "eve", "0"),
				featuretest.Message("ID-of-eve-3", "eve", "12"), featuretest.Message("other", "acme", "hang"))
			waited := make(chan string)
			go func() { waited <- fateOf(a, sent[0], "&wait=1m") }()
			s.Pass(5 * time.Second)
			a.Call("DELETE /v1/customers/eve", nil).OK()
			checktest.Equal(t, "the wait that began before the erasure", <-waited, "cancelled erased")
			for i, want := range []string{"cancelled erased", "cancelled erased", "unknown erased", "unknown erased"} {
				checktest.Equal(t, "the state of "+sent[i].ID, fateOf(a, sent[i], ""), want)
				checktest.Equal(t, "a wait for "+sent[i].ID, fateOf(a, sent[i], "&wait=1m"), "cancelled erased")
				label := checktest.Must(a.Lookup().Kept("q").Latest(t.Context(), "q", "", sent[i].ID))(t)
				checktest.Equal(t, sent[i].ID+" has a label", label != nil, false)
			}
			checktest.Equal(t, "the other customer's message", fateOf(a, sent[4], ""), "running")
		})
	}
}

func TestWhichResultsAndLabelsAnErasureMeans(t *testing.T) {
	featuretest.Run(t, "queues.other.broker = 'b'\nplans.basic = {}", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.DeployFor("basic", "eve", "eve-sync", hosttest.Puppet(t))
		a.DeployFor("basic", "acme", "acme-sync", hosttest.Puppet(t))
		mark := time.Now().Truncate(time.Millisecond)
		s.Pass(time.Minute)
		read := time.Now().Truncate(time.Millisecond).Add(time.Millisecond)
		selection := func(places []string, own bool) resultstore.Erasure {
			return featuretest.Of[results.Results](a).Selection(own, &feature.Erasure{Customer: "eve", At: mark, Learnt: time.Now(),
				Limit: api.Caller{Places: places}, Workers: map[string]bool{"late": true}, Dropped: map[[2]string]bool{{"job", "dropped"}: true}})
		}
		for name, c := range map[string]struct {
			row       ledger.Row
			own, want bool
		}{
			"at the mark":                        {ledger.Row{Finished: mark}, false, true},
			"after the mark":                     {ledger.Row{Finished: mark.Add(1)}, false, false},
			"on this disk until the reading":     {ledger.Row{Finished: read}, true, true},
			"on this disk after the reading":     {ledger.Row{Finished: read.Add(1)}, true, false},
			"of this host until the reading":     {ledger.Row{Finished: read, Worker: "late"}, false, true},
			"of another host before the reading": {ledger.Row{Finished: read, Worker: "other"}, false, false},
		} {
			c.row.Customer = "eve"
			checktest.Equal(t, "a result "+name, selection(nil, c.own).End(&c.row), c.want)
		}
		label := func(job, id string, sent time.Time) resultstore.Label {
			return resultstore.Label{Ref: resultstore.Ref{Job: job, ID: id}, Sent: sent}
		}
		for name, c := range map[string]struct {
			label       resultstore.Label
			places      []string
			ended, want bool
		}{
			"of the customer's handler":         {label("eve-sync", "m", mark), nil, false, true},
			"after the mark":                    {label("eve-sync", "m", mark.Add(1)), nil, true, false},
			"of another customer's handler":     {label("acme-sync", "m", mark), nil, false, false},
			"that may be from another queue":    {label("eve-sync", "m", mark), []string{"q"}, false, false},
			"with a limit that has both queues": {label("eve-sync", "m", mark), []string{"q", "other"}, false, true},
			"whose result is erased":            {label("job", "m", mark), nil, true, true},
			"whose message is dropped":          {label("job", "dropped", mark), nil, false, true},
			"of another message":                {label("job", "other", mark), nil, false, false},
		} {
			checktest.Equal(t, "a label "+name, selection(c.places, false).Label(c.label, c.ended), c.want)
		}
	})
}

func TestErasureSparesAnotherCustomersMessageWithTheSameID(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		sent := a.Put(featuretest.Message("order-1", "eve", "0"), featuretest.Message("order-1", "acme", "0"))
		s.Pass(5 * time.Second)
		a.Call("DELETE /v1/customers/eve", nil).OK()
		checktest.Equal(t, "the states", []string{fateOf(a, sent[0], ""), fateOf(a, sent[1], "")}, []string{"unknown erased", "succeeded"})
	})
}
