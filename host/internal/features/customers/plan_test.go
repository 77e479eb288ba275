package customers_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const plansConfig = `
queues.other.broker = "b"
plans.basic = { send = ["q"], timeout = "1m", customer = { limits = [{ cpu = "1m/d" }] } }
plans.free = { timeout = "5s", max_handlers = 2, customer = { schedules = 1, limits = [{ cpu = "10s/d" }] } }
plans.pro = {}
[admin.tokens]
backend = { token = "env:BACKEND", roles = ["send", "operate", "deploy"], plans = ["basic", "free"], customer = "*" }
rival = { token = "env:RIVAL", roles = ["operate", "deploy"], plans = ["pro"], customer = "*" }
acme = { token = "env:ACME", roles = ["send", "operate", "deploy"], plans = ["basic", "free"], customer = "acme" }
globex = { token = "env:GLOBEX", roles = ["operate", "deploy"], plans = ["basic"], customer = "globex" }
`

const toFree = " /v1/customers/acme/plans/free"

func withPlans(t *testing.T, test func(*testing.T, shop)) {
	t.Helper()
	featuretest.Run(t, plansConfig, func(t *testing.T, s *featuretest.Site) { test(t, shop{s}) })
}

// deploy deploys hosttest.Effects. parts come before the module.
func (s shop) deploy(c featuretest.Client, job, query string, parts ...string) featuretest.Answer {
	return c.Form("POST /v1/handlers/"+job+"/versions?"+query, append(parts, "module", string(hosttest.Effects(s.T)))...)
}

func lineOf(c featuretest.Client, customer string) customers.Customer {
	return featuretest.Read[customers.Listing](c.Call("GET /v1/customers?customer="+customer, nil)).Items[0]
}

func (s shop) schedule(h *featuretest.Host, name, job string) {
	h.Call("PUT /v1/schedules/"+name, schedules.Definition{Every: "1m", Queue: "q", Job: job}).OK()
	s.Pass(time.Second)
}

// sending returns the schedules that send a message within some minutes.
func (s shop) sending(h *featuretest.Host) (names []string) {
	s.Pass(time.Minute)
	began := time.Now()
	s.Pass(2 * time.Minute)
	for _, one := range featuretest.Read[schedules.Page](h.Call("GET /v1/schedules", nil)).Items {
		if sent := one.Last.After(began); sent {
			names = append(names, one.Schedule)
		} else if one.Paused.IsZero() {
			contains(s.T, "the reason of "+one.Schedule, one.Held, "has moved to plan free", true)
		}
	}
	return names
}

func TestMoveTakesTheWholeCustomer(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a, b := s.Start("a"), s.Start("b")
		backend := a.As("BACKEND")
		s.deploy(backend, "one", "plan=basic&customer=acme", "sidecar", `timeout = "30s"`).OK()
		s.deploy(backend, "two", "plan=basic&customer=acme").OK()
		s.schedule(a, "older", "two")
		s.schedule(a, "newer", "one")
		site := of(a).Site()
		site.Host.Limits("q").Charge("", config.LimitsOfCustomer(site.Config().Plans["basic"], "acme"), nil, 9*time.Second)

		want := customers.Moved{Customer: "acme", Plan: "free", HeldSchedules: []string{"newer"}, Handlers: []customers.MovedHandler{
			{Job: "one", From: "basic", Lowered: []string{`timeout: "30s" is more than plan free allows, which is 5s`}}, {Job: "two", From: "basic"}}}
		checktest.Equal(t, "the preview", featuretest.Read[customers.Moved](backend.Call("GET"+toFree, nil)), want)
		checktest.Equal(t, "the plans after the preview", lineOf(b.Client, "acme").Plans, []string{"basic"})
		for range 2 {
			checktest.Equal(t, "the move", featuretest.Read[customers.Moved](backend.Call("PUT"+toFree, nil)), want)
			checktest.Equal(t, "the plans", lineOf(b.Client, "acme").Plans, []string{"free"})
			want.Handlers = []customers.MovedHandler{}
		}
		checktest.Equal(t, "the timeout on the other host", featuretest.Of[shipping.Shipper](b).Plugins.Handlers()["one"].Timeout, 5*time.Second)
		contains(t, "the warning of the next deploy", featuretest.Read[shipping.Change](s.deploy(backend, "one", "")).Warning, "timeout", true)
		s.ExpectError("plugin refused")
		s.deploy(backend, "one", "", "sidecar", `timeout = "31s"`).Refused(http.StatusUnprocessableEntity, "more than plan free allows")

		checktest.Equal(t, "the schedules that send", s.sending(b), []string{"older"})
		s.schedule(a, "newer", "two")
		checktest.Equal(t, "after a change of the held one", s.sending(b), []string{"older"})
		a.As("ACME").Call("DELETE /v1/handlers/two", nil).OK()
		s.deploy(a.As("ACME"), "two", "plan=free").OK()
		checktest.Equal(t, "after a removal and a deploy", s.sending(b), []string{"older"})
		a.Call("POST /v1/schedules/older/pause", nil).OK()
		checktest.Equal(t, "with the other one paused", s.sending(b), []string{"newer"})
		checktest.Equal(t, "the notes", len(a.ProblemsOf(problems.Excess)), 0)

		budget, limiter := config.LimitsOfCustomer(site.Config().Plans["free"], "acme"), of(b).Site().Host.Limits("q")
		limiter.Charge("", budget, nil, time.Second)
		_, until := limiter.OverBudget(t.Context(), "", budget, &drivers.Delivery{})
		checktest.Equal(t, "the new budget has had a second left", until.IsZero(), false)
		a.Call("DELETE /v1/customers/acme", nil).OK()
	})
}

func TestMoveIsRefusedAsAWhole(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		backend := a.As("BACKEND")
		a.Call("PUT"+toFree, nil).Refused(http.StatusNotFound, "has no handler")
		for job, plan := range map[string]string{"one": "basic", "two": "basic", "three": "pro"} {
			a.DeployFor(plan, "acme", job, hosttest.Effects(t))
		}
		a.As("ACME").Call("PUT"+toFree, nil).Refused(http.StatusForbidden, "only a token for all customers")
		a.As("RIVAL").Call("PUT"+toFree, nil).Refused(http.StatusForbidden, "this concerns the plan")
		backend.Call("PUT"+toFree, nil).Refused(http.StatusForbidden, "a handler of acme in another plan")
		a.Call("PUT"+toFree, nil).Refused(http.StatusUnprocessableEntity, "plan free allows 2, but the customer acme has 3")
		a.Call("PUT /v1/customers/acme/plans/gold", nil).Refused(http.StatusNotFound, "the plans are basic, free, pro")
		leave := s.Pretend("old", `{"customers":true}`)
		a.Call("PUT /v1/customers/acme/plans/pro", nil).Refused(http.StatusConflict, "older guesthand")
		leave()
		checktest.Equal(t, "the plans", lineOf(a.Client, "acme").Plans, []string{"basic", "pro"})
	})
}

func TestLoweredPlanOnlyRefusesNewOnes(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		for _, job := range []string{"one", "two"} {
			a.DeployFor("pro", "acme", job, hosttest.Effects(t))
			s.schedule(a, job, job)
		}
		a.Call("PUT /v1/customers/acme/plans/basic", nil).OK()
		a.Configure("plans.basic = { max_handlers = 1, customer.schedules = 1 }")
		checktest.Equal(t, "the schedules that send", s.sending(a), []string{"one", "two"})
		var notes []string
		for _, p := range a.ProblemsOf(problems.Excess) {
			notes = append(notes, p.Text)
		}
		const note = "these customers keep more %s than plan basic allows, and get no new ones: acme"
		checktest.Equal(t, "the notes", slices.Sorted(slices.Values(notes)), []string{fmt.Sprintf(note, "handlers"), fmt.Sprintf(note, "schedules")})

		for _, job := range []string{"one", "two"} {
			s.deploy(a.Client, job, "plan=free").OK()
		}
		checktest.Equal(t, "after deploys with another plan", s.sending(a), []string{"one"})
		a.Call("DELETE /v1/customers/acme", nil).OK()
	})
}

func TestPauseFollowsHandlersAndItsToken(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a, b := s.Start("a"), s.Start("b")
		backend := a.As("BACKEND")
		a.DeployFor("basic", "acme", "one", hosttest.Effects(t))
		backend.Call(pauseAcme, nil).OK()
		s.deploy(a.Client, "one", "plan=pro").OK()
		a.Call("DELETE /v1/handlers/one", nil).OK()
		a.DeployFor("pro", "acme", "one", hosttest.Effects(t))
		checktest.Equal(t, "a part is paused", lineOf(a.Client, "acme").PausedPartly, false)
		a.DeployFor("pro", "acme", "two", hosttest.Effects(t))
		checktest.Equal(t, "with a handler out of reach, a part is paused", lineOf(backend, "acme").PausedPartly, true)
		a.Put(effect("one", "one", ""))
		s.run(a, effect("two", "two", ""))

		a.Configure(`admin.tokens.backend.plans = ["basic", "pro"]`) // which b does not know
		checktest.Equal(t, "the other host pauses the second handler", of(b).Paused("acme", "pro", "q", "two"), true)
		a.Configure(`admin.tokens.backend.plans = ["free"]`)
		s.Pass(time.Minute)
		checktest.Equal(t, "the runs", s.runs(a)+s.runs(b), "two")
		a.As("RIVAL").Call(resumeAcme, nil).Refused(http.StatusForbidden, "stays paused")
		backend.Call(resumeAcme, nil).OK()
		a.Ended("one")
	})
}

func TestCustomerCannotEndThePauseOfItsJob(t *testing.T) {
	for _, pause := range []string{"/pause?job=one", "/pause?job=one&here=true"} {
		withPlans(t, func(t *testing.T, s shop) {
			a, b := s.Start("a"), s.Start("b")
			acme := b.As("ACME")
			pauses := func() int {
				s.Pass(5 * time.Second)
				return len(checktest.Must(of(a).Site().Lookup().Pauses())(t).Of("q"))
			}
			s.deploy(acme, "one", "plan=basic").OK()
			acme.Call("POST /v1/queues/q/pause?job=one", nil).OK()
			acme.Call("POST /v1/queues/q/resume?job=one", nil).OK()
			checktest.Equal(t, "after its own resume, the pauses", pauses(), 0)

			a.Call("POST /v1/queues/q"+pause, nil).OK()
			acme.Call("POST /v1/queues/q/pause?job=one&for=1s", nil).OK()
			a.As("ACME").Call("POST /v1/queues/q/resume?job=one", nil).Refused(http.StatusForbidden, "the operator has paused it")
			acme.Call("POST /v1/queues/q/resume?job=one", nil) // b does not know a pause of a alone
			acme.Call("DELETE /v1/handlers/one", nil).OK()
			s.deploy(acme, "one", "plan=basic").OK()
			checktest.Equal(t, "after all that the customer can do, the pauses", pauses(), 1)
			a.Call("DELETE /v1/handlers/one", nil).OK()
			checktest.Equal(t, "after the operator's removal, the pauses", pauses(), 0)
		})
	}
}

func TestPausedCustomerHasAnAllowanceForStarts(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		a.DeployFor("basic", "acme", "one", hosttest.Effects(t))
		allowance := []limit.Limit{{CPU: 500 * time.Millisecond, Per: time.Hour}}
		allowance[0].Pool = "starts:acme"
		setSecret := func() featuretest.Answer {
			return a.Call("POST /v1/handlers/one/secrets", []byte(`{"set":{"A":"a-value"}}`))
		}
		a.Call(pauseAcme, nil).OK()
		setSecret().OK()
		of(a).Site().Host.Limits("q").Charge("", allowance, nil, allowance[0].CPU)
		setSecret().Refused(http.StatusTooManyRequests, "the customer acme is paused")
		s.deploy(a.Client, "two", "plan=basic&customer=acme").Refused(http.StatusTooManyRequests, "500ms of processor time an hour")
		a.Call("PUT"+toFree, nil).OK()
		a.Call(resumeAcme, nil).OK()
		setSecret().OK()
	})
}

func TestCustomerWhosePlanIsGoneCanBeErased(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a", "plans.old = {}", `admin.tokens.backend.plans = ["basic", "old"]`)
		s.deploy(a.As("BACKEND"), "one", "plan=old&customer=acme").OK()
		s.ExpectError("plugin refused")
		a.TryConfigure()
		a.As("RIVAL").Call("DELETE /v1/customers/acme", nil).Refused(http.StatusNotFound, "reaches no handler")
		for _, want := range [][]string{{"one"}, {}} {
			checktest.Equal(t, "the erased handlers", featuretest.Read[customers.Erased](a.As("BACKEND").Call("DELETE /v1/customers/acme", nil)).Handlers, want)
		}
	})
}

func TestErasureFreesNamesAndKeys(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		duplicates := func(job, customer string) (all []bool) {
			for range 2 {
				m := effect(rand.Text(), job, customer)
				m.Key = "order-1"
				all = append(all, a.Put(m)[0].Duplicate)
			}
			s.Pass(time.Second)
			return all
		}
		first := []bool{false, true}
		a.DeployFor("basic", "acme", "one", hosttest.Effects(t))
		a.DeployFor("basic", "acme", "two", hosttest.Effects(t))
		for _, job := range []string{"one", "two", "effects"} {
			checktest.Equal(t, "the duplicates of "+job, duplicates(job, "acme"), first)
		}
		a.Call("DELETE /v1/handlers/one", nil).OK()
		s.deploy(a.As("GLOBEX"), "one", "plan=basic").Refused(http.StatusForbidden, "belongs to others")

		a.Call("DELETE /v1/customers/acme", nil).OK()
		a.As("GLOBEX").Call("GET /v1/handlers/one/versions", nil).Refused(http.StatusForbidden, "")
		s.deploy(a.As("GLOBEX"), "one", "plan=basic").OK()
		a.DeployFor("basic", "acme", "two", hosttest.Effects(t))
		for _, job := range []string{"one", "two", "effects"} {
			checktest.Equal(t, "after the erasure, the duplicates of "+job, duplicates(job, "acme"), first)
		}
		a.Call("DELETE /v1/handlers/two", nil).OK()
		s.deploy(a.As("GLOBEX"), "two", "plan=basic").Refused(http.StatusForbidden, "belongs to others")
	})
}

func TestErasureHoldsWhenItsNameGoesToAnotherPlan(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		a.DeployFor("basic", "acme", "one", hosttest.Effects(t))
		s.run(a, effect("m", "one", "acme"))
		b := s.Start("b")
		a.Stop()
		b.As("BACKEND").Call("DELETE /v1/customers/acme", nil).OK()
		s.deploy(b.As("RIVAL"), "one", "plan=pro&customer=globex").OK()
		b.As("BACKEND").Call("DELETE /v1/customers/acme", nil).OK()
		a = s.Start("a")
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the runs of the host that has returned", s.runs(a), "")
	})
}

func TestOtherBackendLeavesTheKeysAndTheWebhooks(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a", `webhooks.w = { queue = "q", job = "one", verify = "stripe", secret = "env:HOOK" }`)
		rival, m := a.As("RIVAL"), effect("m", "one", "acme")
		s.deploy(a.As("ACME"), "one", "plan=basic").Refused(http.StatusForbidden, "belongs to others")
		s.deploy(a.As("BACKEND"), "one", "plan=basic&customer=acme").OK()
		m.Key = "order-1"
		s.run(a, m)
		rival.Form("POST /v1/handlers/two/try?plan=pro&customer=acme", "module", string(hosttest.Effects(t))).OK()
		rival.Call(pauseAcme, nil).Refused(http.StatusNotFound, "reaches no handler")
		s.deploy(rival, "two", "plan=pro&customer=acme").OK()
		contains(t, "the notes", fmt.Sprint(featuretest.Read[customers.Erased](rival.Call("DELETE /v1/customers/acme", nil)).Notes),
			"does not reach 1 of the customer's handlers", true)
		checktest.Equal(t, "the repeat is a duplicate", a.Put(m)[0].Duplicate, true)

		a.Call("DELETE /v1/customers/acme", nil).OK()
		s.deploy(rival, "one", "plan=pro").Refused(http.StatusForbidden, "belongs to others")
	})
}

func TestErasureNamesWhatItLeaves(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		const unnamed = `customer = "json:/customer"` + "\n" + `on_dead = "other/effects"`
		a, b := s.Start("a"), s.Start("b", unnamed)
		b.Call("POST /v1/queues/q/pause?here=true", nil).OK()
		s.run(a, featuretest.Message("m", "acme", succeeds))
		contains(t, "the notes while both run", fmt.Sprint(featuretest.Read[customers.Holdings](b.Call("GET /v1/customers/acme", nil)).Notes), "away", false)
		a.Stop()
		for _, method := range []string{"GET", "DELETE"} {
			got := featuretest.Read[customers.Erased](b.Call(method+" /v1/customers/acme", nil))
			contains(t, "the notes", fmt.Sprint(got.Notes), "only when they return: a]", true)
			contains(t, "the notes", fmt.Sprint(got.Notes), "the messages for other/effects name no customer", true)
		}
		b.Call("POST /v1/queues/q/resume", nil).OK()
	})
}

func TestFairQueueLeavesTheCustomerOfOtherQueues(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a", "customer = false", `queues.q.fair = "header:Tenant"`, `on_dead = "other/effects"`)
		a.Call("POST /v1/queues/other/pause", nil).OK()
		m := featuretest.Message("m", "not the tenant", dies)
		m.Headers.Set("Tenant", "acme")
		s.run(a, m)
		s.Pass(5 * time.Second)
		got := lineOf(a.Client, "acme")
		if got.Dead != 1 || got.Waiting != 1 || got.WaitingBytes < 1024 {
			t.Errorf("acme is listed as %+v, want its dead letter, and the message for on_dead", got)
		}
		a.Call("DELETE /v1/customers/acme", nil).OK()
		checktest.Equal(t, "what waits", checktest.Must(checktest.Must(of(a).Site().Queue(t.Context(), "other"))(t).Counts(t.Context()))(t).Depth, 0)
		a.Call("POST /v1/queues/other/resume", nil).OK()
	})
}

func TestBackendBillsAndPausesDrafts(t *testing.T) {
	withPlans(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		try := func() featuretest.Answer {
			return a.As("BACKEND").Form("POST /v1/handlers/scratch/try?plan=free&customer=acme", "message", `{"queue":"q"}`, "module", string(hosttest.Effects(t)))
		}
		try().OK()
		for token, want := range map[string][]meter.Group{"BACKEND": {{Account: meter.Account{Customer: "acme", Plan: "free"}}}, "RIVAL": nil, "GLOBEX": nil} {
			var got []meter.Group
			for _, item := range featuretest.Read[meter.Report](a.As(token).Call("GET /v1/usage?by=customer,plan", nil)).Items {
				got = append(got, item.Group)
			}
			checktest.Equal(t, "the usage for "+token, got, want)
		}
		for pause, why := range map[string]string{"/v1/customers/acme/%s": "the customer acme", "/v1/queues/q/%s": "the queue q",
			"/v1/queues/other/%s?job=scratch": "the job scratch"} {
			by := a.Client
			if strings.Contains(pause, "customers") {
				by = a.As("BACKEND")
			}
			by.Call("POST "+fmt.Sprintf(pause, "pause"), nil).OK()
			try().Refused(http.StatusConflict, why+" is paused")
			by.Call("POST "+fmt.Sprintf(pause, "resume"), nil).OK()
		}
		try().OK()
	})
}

func TestPreviewWarnsOfAStartThatWillNotFit(t *testing.T) {
	featuretest.Run(t, plansConfig+"\n[plans.tiny]\nmemory = '64KiB'", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.DeployFor("basic", "acme", "one", hosttest.Effects(t))
		moved := featuretest.Read[customers.Moved](a.Call("GET /v1/customers/acme/plans/tiny", nil))
		contains(t, "the preview", fmt.Sprint(moved.Handlers[0].Lowered), "plan tiny allows 64KiB, so it will not start", true)
	})
}

func TestOwnShareOfModulesIsNoProblemOfTheStore(t *testing.T) {
	featuretest.Run(t, plansConfig+"\n[store]\nhandlers_max = '32MiB'", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		deploy := func(job string) featuretest.Answer {
			filler := make([]byte, 9<<20)
			rand.Read(filler)
			return a.Form("POST /v1/handlers/"+job+"/versions?plan=basic&customer=acme", "module", string(wasmsection.Append(hosttest.Noop(t), "filler", filler)))
		}
		deploy("big").OK()
		deploy("second").Refused(http.StatusInsufficientStorage, "may take only as much room")
		checktest.Equal(t, "the problems", len(a.ProblemsOf(problems.Full)), 0)
	})
}
