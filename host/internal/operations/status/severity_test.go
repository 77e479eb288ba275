package status_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// counted returns the series of guesthand_status_problems that are not 0.
func counted(h *featuretest.Host) (all []string) {
	for _, line := range h.Scrape("guesthand_status_problems{") {
		if !strings.HasSuffix(line, " 0") {
			all = append(all, strings.TrimPrefix(line, "guesthand_status_problems"))
		}
	}
	return all
}

func TestAcknowledgementHoldsOnAllHostsUntilItHappensAgain(t *testing.T) {
	const settings = `admin.tokens.team = { token = "env:TEAM", roles = ["operate"], queues = ["q"] }`
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		restore := func() {
			s.Pass(time.Minute)
			restore := s.Backup()
			s.Pass(time.Minute)
			restore()
			s.Pass(time.Minute)
		}
		restore()
		paging := []string{`{kind="restored",severity="page"} 1`}
		checktest.Equal(t, "the metric", counted(b), paging)
		request := "POST /v1/problems/" + a.ProblemsOf(problems.Restored)[0].ID + "/acknowledge"
		a.As("TEAM").Call(request, nil).Refused(http.StatusForbidden, "")
		a.Call(request, nil).OK()
		a.Call(request, nil).Refused(http.StatusNotFound, "no host has the problem")
		a.Stop()
		checktest.Equal(t, "on the other host, when the first has gone", len(b.ProblemsOf(problems.Restored)), 0)

		c := s.Start("c")
		s.Pass(time.Minute)
		checktest.Equal(t, "the metric of a later host", counted(c), nil)
		checktest.Equal(t, "its own problems", len(c.Scrape("guesthand_problems{")), 0)
		restore()
		checktest.Equal(t, "after the next restore", counted(c), paging)
	})
}

func TestWhatLastsCannotBeAcknowledged(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		b.Call("POST /v1/queues/q/pause?here=true", nil).OK()
		s.Pass(time.Minute)
		checktest.Equal(t, "the metric of the other host", counted(a), []string{`{kind="paused",severity="ticket"} 1`})
		a.Call("POST /v1/problems/"+a.ProblemsOf(problems.Paused)[0].ID+"/acknowledge", nil).Refused(http.StatusConflict, "it ends when it is resumed")
	})
}

func TestMissingHandlerPagesUnlessItIsACustomers(t *testing.T) {
	featuretest.Run(t, "plans.basic = {}", func(t *testing.T, s *featuretest.Site) {
		s.Restless("messages wait for their handlers")
		a := s.Start("a")
		send := func(job, customer string) {
			m := featuretest.Message("", customer, "")
			m.Job = job
			a.Put(m)
			s.Pass(time.Second)
		}
		a.DeployFor("basic", "acme", "removed", hosttest.Noop(t))
		a.Call("DELETE /v1/handlers/removed", nil).OK()
		s.Pass(10 * time.Second)
		send("removed", "")
		send("never-deployed", "globex")
		checktest.Equal(t, "the metric", counted(a), []string{`{kind="customers",severity="ticket"} 1`})
		for _, customer := range []string{"acme", "globex"} {
			a.Call("GET /v1/problems?customer="+customer, nil).Refused(http.StatusOK, `"owner":"`+customer)
		}
		send("never-deployed", "initech")
		checktest.Equal(t, "with messages of two customers", counted(a),
			[]string{`{kind="customers",severity="ticket"} 1`, `{kind="no-handler",severity="page"} 1`})
	})
}

func TestOneCustomerInAllSlotsIsNoPage(t *testing.T) {
	for customers, want := range map[int]string{1: `{kind="customers",severity="ticket"} 1`, 3: `{kind="backlog",severity="page"} 1`} {
		featuretest.Run(t, "plans.basic.concurrency = 100\nqueues.q.concurrency = 1", func(t *testing.T, s *featuretest.Site) {
			s.Restless("the backlog stays")
			a := s.Start("a")
			for i := range customers {
				a.DeployFor("basic", fmt.Sprint("c", i), fmt.Sprint("job", i), hosttest.Puppet(t))
			}
			for i := range 90 {
				a.Put(drivers.Message{Job: fmt.Sprint("job", i%customers), Payload: []byte("sleep 25000")})
			}
			s.Pass(17 * time.Minute)
			if got := counted(a); !slices.Contains(got, want) || customers == 1 && len(got) > 1 {
				t.Errorf("with %d customers: %q, want %s", customers, got, want)
			}
		})
	}
}

func TestSendsBeyondACustomersShareAreNoPage(t *testing.T) {
	featuretest.Run(t, "plans.basic.customer.waiting = '64KiB'", func(t *testing.T, s *featuretest.Site) {
		s.Restless("the delayed message stays")
		a := s.Start("a")
		a.DeployFor("basic", "acme", "own", hosttest.Noop(t))
		a.Call("POST /v1/queues/q/jobs/own?delay=1h", strings.Repeat("x", 100<<10)).OK()
		for range 10 {
			s.Pass(3 * time.Second)
			a.Call("POST /v1/queues/q/jobs/own", "").Refused(http.StatusTooManyRequests, "too many bytes")
		}
		checktest.Equal(t, "the metric", counted(a), []string{`{kind="customers",severity="ticket"} 1`})
	})
}
