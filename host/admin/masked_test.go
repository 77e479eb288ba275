package admin_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const customerTokens = `
plans.basic = {}
admin.tokens.acme = { token = "env:ACME", roles = ["operate"], plans = ["basic"], customer = "acme" }
admin.tokens.backend = { token = "env:BACKEND", roles = ["operate"], plans = ["basic"], customer = "*" }
`

func TestOnlyACustomersTokenGetsAliases(t *testing.T) {
	featuretest.Run(t, customerTokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("web-12")
		a.DeployFor("basic", "acme", "sync", hosttest.Puppet(t))
		a.Put(drivers.Message{ID: "m", Job: "sync", Payload: []byte("0")})
		a.Ended("m")
		worker := func(c featuretest.Client) string {
			var runs []ledger.Row
			s.Until("the ledger has the run", func() bool {
				runs = featuretest.Read[api.List[ledger.Row]](c.Call("GET /v1/runs", nil)).Items
				return len(runs) > 0
			})
			return runs[0].Worker
		}
		alias := worker(a.As("ACME"))
		if !strings.HasPrefix(alias, "host-") {
			t.Errorf("the customer sees the worker %q, want an alias", alias)
		}
		checktest.Equal(t, "the workers for the backend, and for the customer on another host",
			[]string{worker(a.As("BACKEND")), worker(s.Start("web-13").As("ACME"))}, []string{"web-12", alias})
		a.As("ACME").Call("GET /v1/runs?limit=x", nil).Refused(http.StatusBadRequest, "is not a positive number")
	})
}

func TestCustomersFailuresHaveASummary(t *testing.T) {
	featuretest.Run(t, customerTokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		if featuretest.Read[host.Overview](a.Call("GET /v1/overview", nil)).Problems == nil {
			t.Error("the overview of a host without problems has null for their list")
		}
		for job, customer := range map[string]string{"a1": "acme", "a2": "acme", "b1": "beta", "job": ""} {
			if customer != "" {
				a.DeployFor("basic", customer, job, hosttest.Puppet(t))
			}
			a.Put(drivers.Message{ID: job, Job: job, Payload: []byte("trap")})
			a.Ended(job)
		}
		list := func(c featuretest.Client, query string) string {
			kinds := map[string]int{}
			for _, p := range featuretest.Read[api.List[host.Problem]](c.Call("GET /v1/problems"+query, nil)).Items {
				kinds[string(p.Kind)]++
			}
			return fmt.Sprint(kinds)
		}
		checktest.Equal(t, "the problems and their summary", list(a.Client, ""), "map[customers:1 dead:4]")
		type page struct {
			Items []host.Problem
			Total int
			Next  string
		}
		first := featuretest.Read[page](a.Call("GET /v1/problems?limit=3", nil))
		second := featuretest.Read[page](a.Call("GET /v1/problems?limit=3&after="+first.Next, nil))
		var owners []string
		for _, p := range append(first.Items, second.Items...) {
			owners = append(owners, p.Owner)
		}
		slices.Sort(owners)
		checktest.Equal(t, "the owners on two pages", owners, []string{"", "", "acme", "acme", "beta"})
		checktest.Equal(t, "the totals", []int{first.Total, second.Total}, []int{5, 5})
		checktest.Equal(t, "all problems", list(a.Client, "?all=true"), "map[dead:4]")
		checktest.Equal(t, "those of a customer", list(a.Client, "?customer=acme"), "map[dead:2]")
		checktest.Equal(t, "those of a job", list(a.Client, "?job=b1"), "map[dead:1]")
		checktest.Equal(t, "those for a customer's token", list(a.As("ACME"), ""), "map[dead:2]")
		o := featuretest.Read[host.Overview](a.Call("GET /v1/overview", nil))
		checktest.Equal(t, "the overview's count and list", []int{o.ProblemCount, len(o.Problems)}, []int{2, 5})

		broken := func(query string) bool { return strings.Contains(list(a.Client, query), "handler:3") }
		reload := func(text string) { t.Logf("the errors of the reload: %v", a.TryConfigure(text)) }
		resttest.Of(t).ExpectError("plugin refused", "could not apply a change")
		reload(`plans.basic.memory = "64KiB"`)
		s.Until("the modules are refused", func() bool { return broken("?all=true") })
		checktest.Equal(t, "the problems with modules that cannot start", list(a.Client, ""), "map[customers:1 dead:4 handler:3]")
		checktest.Equal(t, "the overview's count", featuretest.Read[host.Overview](a.Call("GET /v1/overview", nil)).ProblemCount, 2)
		reload("plans = false\nadmin.tokens = false")
		s.Until("the operator sees that the plan is gone", func() bool {
			return slices.ContainsFunc(featuretest.Read[page](a.Call("GET /v1/problems", nil)).Items, func(p host.Problem) bool {
				return p.Kind == host.Broken && p.Owner == ""
			})
		})
	})
}

// Without the key, a customer could find a host's name by trying likely ones.
func TestAliasesOfHostsDependOnTheKey(t *testing.T) {
	aliases := map[string]bool{}
	for _, key := range []string{"ONE_KEY", "OTHER_KEY"} {
		featuretest.Run(t, customerTokens+"store.key = 'env:"+key+"'", func(t *testing.T, s *featuretest.Site) {
			a := s.Start("web-12")
			a.DeployFor("basic", "acme", "sync", hosttest.Puppet(t))
			a.Put(drivers.Message{ID: "m", Job: "sync", Payload: []byte("0")})
			s.Until("the ledger has the run", func() bool {
				runs := featuretest.Read[api.List[ledger.Row]](a.As("ACME").Call("GET /v1/runs", nil)).Items
				for _, r := range runs {
					aliases[r.Worker] = true
				}
				return len(runs) > 0
			})
		})
	}
	checktest.Equal(t, fmt.Sprint("the number of aliases in ", aliases), len(aliases), 2)
}
