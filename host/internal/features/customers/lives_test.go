package customers_test

import (
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

const livesConfig = `
queues.q.unknown_job = { tries = 3, wait = "10s" }
ledger.payloads = "4KiB"
handlers.effects.send = ["q"]
plans.basic.customer.limits = [{ rate = "1/h" }]
plans.pro = {}
plans.apps.other_customers = true
[admin.tokens]
backend = { token = "env:BACKEND", roles = ["send", "operate", "deploy"], plans = ["basic", "pro", "apps"], customer = "*" }
acme = { token = "env:ACME", roles = ["send", "operate", "deploy"], plans = ["basic", "pro"], customer = "acme" }
eve = { token = "env:EVE", roles = ["send", "operate", "deploy"], plans = ["pro"], customer = "eve" }
team = { token = "env:TEAM", roles = ["send", "operate", "deploy"], plans = ["basic", "pro"] }
`

func withLives(t *testing.T, test func(*testing.T, shop, *featuretest.Host)) {
	t.Helper()
	featuretest.Run(t, livesConfig, func(t *testing.T, s *featuretest.Site) { test(t, shop{s}, s.Start("a")) })
}

// route returns the operation that sends a follow-up message to a job. headers are lines.
func route(job string, headers ...string) string {
	return hosttest.Op('s', strings.Join(append([]string{"q " + job}, headers...), "\n"), 0, "")
}

// seen returns all that a client can read about the messages of a customer, or about all for "".
func seen(c featuretest.Client, customer string) (all string) {
	for _, list := range []string{"queues/q/dead", "queues/q/messages", "runs", "waiting", "causes", "problems", "logs", "schedules"} {
		a := c.Call("GET /v1/"+list+"?customer="+customer, nil)
		a.OK()
		all += list + ": " + a.Body
	}
	return all
}

func TestNewCustomerGetsNothingOfTheErasedOne(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		b := s.Start("b")
		backend, own := b.As("BACKEND"), b.As("ACME")
		s.ship(a, "hook", "basic", "acme")
		s.ship(a, "payroll", "basic", "acme")
		s.run(a, effect("first-1", "payroll", ""), effect("first-2", "effects", "acme"))
		backend.Call("DELETE /v1/customers/acme", nil).OK()

		s.run(a, effect("late-dead", "hook", "acme"), effect("late-unnamed", "payroll", ""), effect("late-own", "effects", "acme", die("no")))
		routed := effect("late-routed", "effects", "acme", route("hook", "Customer: acme"))
		routed.NotBefore = time.Now().Add(time.Minute)
		a.Put(effect("late-waiting", "hook", "acme"), routed)
		backend.Call("PUT /v1/schedules/late-schedule", schedules.Definition{Every: "1m", Queue: "q", Job: "hook"}).OK()
		s.Pass(time.Second)
		change := featuretest.Read[shipping.Change](s.deploy(a.As("BACKEND"), "hook", "plan=basic&customer=acme"))
		checktest.Equal(t, "what the deploy has counted", change.Erased, &shipping.Remains{Waiting: 2, Dead: 3})
		contains(t, "the deploy's warning", change.Warning, `2 waiting messages and 3 dead letters of before stay with the customer "acme (erased)"`, true)
		second := featuretest.Read[shipping.Change](s.deploy(own, "other", "plan=pro"))
		checktest.Equal(t, "what a second deploy counts", second.Erased, nil)

		for _, when := range []string{"while they wait", "after they have died"} {
			for who, c := range map[string]featuretest.Client{"its token": own, "the backend": backend, "the operator": b.Client} {
				contains(t, "what "+who+" reads for the new customer "+when, seen(c, "acme"), "late-", false)
			}
			s.Pass(2 * time.Minute)
		}
		for _, id := range []string{"late-dead", "late-unnamed", "late-waiting", "late-routed.0"} {
			own.Call("GET /v1/queues/q/dead/"+id, nil).Refused(http.StatusNotFound, id)
		}
		checktest.Equal(t, "the dead letters", s.dead(a, "q"), "late-dead late-unnamed late-own late-waiting late-routed.0")
		checktest.Equal(t, "the dead letters of the erased customer", lineOf(a.Client, "acme+(erased)").Dead, 5)
		checktest.Equal(t, "what the new customer replays", featuretest.Read[customers.Replayed](a.Call("POST /v1/customers/acme/replay", nil)).Replayed, 0)

		// The erased customer has spent the rate of this hour.
		sent := time.Now()
		s.run(a, effect("second-1", "hook", "acme"))
		if waited := time.Since(sent); waited > time.Minute {
			t.Errorf("the new customer's message has waited %s, want a budget of its own", waited)
		}
		contains(t, "the new customer's runs", seen(own, "acme"), "second-1", true)
		contains(t, "the new customer's charts", backend.Call("GET /v1/history?by=job&step=hour&customer=acme", nil).Body, `"items":[]`, true)
		line := lineOf(backend, "acme")
		checktest.Equal(t, "the new customer's runs and dead letters", []int{int(line.Runs), line.Dead}, []int{1, 0})
		for c, want := range map[*featuretest.Client]map[bool]int64{&a.Client: {true: 3, false: 1}, &backend: {true: 1, false: 1}, &own: {false: 1}} {
			runs := map[bool]int64{}
			for _, item := range featuretest.Read[meter.Report](c.Call("GET /v1/usage?by=customer&customer=acme", nil)).Items {
				runs[item.Erased] += item.Runs
				checktest.Equal(t, "whether the usage has the first life", item.Life == "", item.Erased)
			}
			checktest.Equal(t, "the runs by whether their customer is erased", runs, want)
		}

		own.Call("DELETE /v1/customers/acme", nil).OK()
		checktest.Equal(t, "the dead letters after the new customer's own erasure", len(strings.Fields(s.dead(a, "q"))), 5)
		a.Call("DELETE /v1/customers/acme", nil).OK()
		checktest.Equal(t, "the dead letters and runs after the operator's erasure", s.dead(a, "q")+s.runs(a)+s.runs(b), "")
	})
}

func TestKeysOfTheTimeBetweenSuppressNothing(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		keyed := func(id string) drivers.Message {
			m := effect(id, "effects", "acme")
			m.Key = "order-1"
			return m
		}
		a.Call("DELETE /v1/customers/acme", nil).OK()
		s.run(a, keyed("late"))
		s.ship(a, "hook", "pro", "acme")
		checktest.Equal(t, "whether the new customer's message is a duplicate", a.Put(keyed("new"))[0].Duplicate, false)
		a.Ended("new")
	})
}

func TestNameKeepsItsCustomer(t *testing.T) {
	for name, test := range map[string]struct {
		token, customer string
		leave           func(s shop, a *featuretest.Host)
	}{
		"its own erasure":      {"ACME", "acme", func(_ shop, a *featuretest.Host) { a.As("ACME").Call("DELETE /v1/customers/acme", nil).OK() }},
		"a team's own erasure": {"TEAM", "team", func(_ shop, a *featuretest.Host) { a.As("TEAM").Call("DELETE /v1/customers/team", nil).OK() }},
		"a removal":            {"ACME", "acme", func(_ shop, a *featuretest.Host) { a.Call("DELETE /v1/handlers/hook", nil).OK() }},
	} {
		t.Run(name, func(t *testing.T) {
			withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
				a.Call("DELETE /v1/customers/"+test.customer, nil).OK() // so the customer is not the first of its name
				s.deploy(a.As(test.token), "hook", "plan=basic").OK()
				s.run(a, effect("1", "hook", ""))
				test.leave(s, a)
				change := featuretest.Read[shipping.Change](s.deploy(a.As(test.token), "again", "plan=basic"))
				checktest.Equal(t, "what the deploy says of an erased customer", change.Erased, nil)
				checktest.Equal(t, "the runs on the bill", lineOf(a.Client, test.customer).Runs, 1)
				a.Put(effect("2", "again", ""))
				s.Pass(30 * time.Minute)
				checktest.Equal(t, "the runs while the customer's rate is spent", lineOf(a.Client, test.customer).Runs, 1)
				s.Pass(40 * time.Minute)
				a.Ended("2")
			})
		})
	}
}

func TestCustomerWithTheNameOfTheBackendsTokenEnds(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		s.ship(a, "hook", "pro", "backend")
		a.As("BACKEND").Call("DELETE /v1/customers/backend", nil).OK()
		change := featuretest.Read[shipping.Change](s.deploy(a.Client, "hook", "plan=pro&customer=backend"))
		checktest.Equal(t, "what the deploy says of the erased customer", change.Erased, &shipping.Remains{})
	})
}

func TestSettingCustomerComesBeforeFair(t *testing.T) {
	featuretest.Run(t, "queues.q.fair = 'header:User'\n"+livesConfig, func(t *testing.T, site *featuretest.Site) {
		a := site.Start("a")
		shop{site}.ship(a, "hook", "pro", "acme")
		a.Call("POST /v1/queues/q/jobs/hook", "", "Guesthand-Id", "m", "Customer", "acme", "User", "ann").OK()
		checktest.Equal(t, "the outcome", a.Ended("m").Outcome, "success")
		a.Call("POST /v1/queues/q/jobs/hook", "", "User", "globex").Refused(http.StatusBadRequest, "at header:User")
	})
}

func TestSecondRemovalDoesNotUndoAnErasure(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		s.ship(a, "hook", "pro", "acme")
		a.Call("DELETE /v1/customers/acme", nil).OK()
		a.Call("DELETE /v1/handlers/hook", nil).OK()
		change := featuretest.Read[shipping.Change](s.deploy(a.Client, "hook", "plan=pro&customer=acme"))
		checktest.Equal(t, "what the deploy says of the erased customer", change.Erased, &shipping.Remains{})
	})
}

func TestHandlerOutsideAnErasureKeepsTheCustomer(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		s.ship(a, "hook", "pro", "acme")
		s.ship(a, "app", "apps", "acme")
		a.As("TEAM").Call("DELETE /v1/customers/acme", nil).OK()
		change := featuretest.Read[shipping.Change](s.deploy(a.Client, "hook", "plan=pro&customer=acme"))
		checktest.Equal(t, "what the deploy says of an erased customer", change.Erased, nil)
	})
}

func TestMessageNeverRunsForAnotherCustomer(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		eve := a.As("EVE")
		s.run(a, effect("order-dead", "hook", "acme"), effect("order-routed", "effects", "acme", route("hook")))
		a.Ended("order-routed.0")
		a.Put(effect("order-waiting", "hook", "acme"), later(effect("order-delayed", "hook", "acme")))
		s.Pass(time.Second)
		s.deploy(eve, "hook", "plan=pro").OK()
		contains(t, "what the handler's owner reads at once", seen(eve, ""), "order-", false)
		for _, request := range []string{"order-waiting/cancel", "order-delayed/cancel", "order-delayed/promote"} {
			eve.Call("POST /v1/queues/q/messages/"+request+"?job=hook", nil).Refused(http.StatusForbidden, "no host knows")
		}
		s.run(a, effect("order-new", "hook", "acme"), effect("own", "hook", "eve"), effect("unnamed", "hook", ""))
		a.Ended("order-waiting")
		a.Call("POST /v1/customers/acme/replay", nil).OK() // a replay does not get past the guard either
		s.Pass(time.Minute)

		for _, id := range []string{"order-dead", "order-routed.0", "order-waiting", "order-new"} {
			row := featuretest.Read[struct {
				Items []struct{ Customer, Error string }
			}](a.Call("GET /v1/runs?id="+id, nil)).Items[0]
			checktest.Equal(t, "the customer and the error of "+id, row.Customer+": "+row.Error,
				"acme: the message names another customer than the owner of the job's handler")
			eve.Call("GET /v1/queues/q/dead/"+id, nil).Refused(http.StatusNotFound, id)
			contains(t, "what the owner reads about "+id, eve.Call("GET /v1/messages/"+id+"?queue=q", nil).Body, `"state":"unknown"`, true)
		}
		for who, text := range map[string]string{"its token": seen(eve, ""), "the backend": seen(a.As("BACKEND"), "eve")} {
			contains(t, "what "+who+" reads for the handler's owner", text, "order-", false)
			contains(t, "what "+who+" reads for the handler's owner", text, "acme", false)
			contains(t, "what "+who+" reads for the handler's owner", text, "unnamed", true)
		}
		checktest.Equal(t, "the dead letters of the named customer", lineOf(a.Client, "acme").Dead, 4)
		eve.Call("DELETE /v1/customers/eve", nil).OK()
		checktest.Equal(t, "the same after the owner's erasure", lineOf(a.Client, "acme").Dead, 4)
		a.Call("DELETE /v1/customers/acme", nil).OK()
		checktest.Equal(t, "the dead letters after the named customer's erasure", s.dead(a, "q"), "")
	})
}

func TestSendThatNamesAnotherCustomer(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		s.deploy(a.Client, "named", "plan=pro&customer=eve").OK()
		s.deploy(a.Client, "unnamed", "plan=pro").OK()
		s.deploy(a.As("TEAM"), "of-team", "plan=pro").OK()
		s.deploy(a.Client, "app", "plan=apps&customer=eve").OK()
		send := func(c featuretest.Client, job string) featuretest.Answer {
			return c.Call("POST /v1/queues/q/jobs/"+job, "", "Guesthand-Id", "to-"+job, "Customer", "acme")
		}
		for _, c := range []featuretest.Client{a.Client, a.As("BACKEND"), a.As("EVE")} {
			send(c, "named").Refused(http.StatusBadRequest, "belongs to the customer eve, but the message names")
		}
		for job, owner := range map[string]string{"unnamed": "unnamed", "of-team": "team", "app": "eve"} {
			send(a.As("BACKEND"), job).OK()
			row := a.Ended("to-" + job)
			checktest.Equal(t, "the outcome and the customer in "+job, row.Outcome+" "+row.Customer, "success "+owner)
		}
		s.deploy(a.Client, "unnamed", "customer=unnamed").OK()
		send(a.Client, "unnamed").Refused(http.StatusBadRequest, "other_customers")
	})
}

func TestFollowUpInheritsItsCustomerForErasures(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		s.run(a, effect("acme", "effects", "acme", route("missing"), route("effects"), route("missing", "Customer: globex")),
			effect("nobody", "effects", "", route("missing")))
		s.Pass(time.Minute)
		checktest.Equal(t, "the customer of a follow-up's run", a.Ended("acme.1").Customer, "acme")
		line := lineOf(a.Client, "acme")
		checktest.Equal(t, "the dead letters, and the runs on the bill", []int{line.Dead, int(line.Runs)}, []int{1, 1})
		a.Call("DELETE /v1/customers/acme", nil).OK()
		checktest.Equal(t, "the runs after the erasure", s.runs(a), "acme.2 nobody nobody.0")
		checktest.Equal(t, "the number of dead letters", len(strings.Fields(s.dead(a, "q"))), 2)
	})
}

func TestMovedCustomerHasOnePlan(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		b := s.Start("b")
		backend, own := b.As("BACKEND"), b.As("ACME")
		refused := func(plan string) {
			t.Helper()
			for _, c := range []featuretest.Client{backend, own} {
				s.deploy(c, "new", "customer=acme&plan="+plan).Refused(http.StatusForbidden, "the customer acme was moved to plan")
				c.Form("POST /v1/handlers/new/try?customer=acme&plan="+plan, "module", string(hosttest.Effects(t))).
					Refused(http.StatusForbidden, "the customer acme was moved to plan")
			}
		}
		s.deploy(backend, "one", "plan=pro&customer=acme").OK()
		s.deploy(a.Client, "one", "plan=basic").OK() // this moves only a handler
		s.deploy(backend, "two", "plan=pro&customer=acme").OK()
		a.Call("DELETE /v1/handlers/two", nil).OK()

		a.Call("PUT /v1/customers/acme/plans/basic", nil).OK() // no handler has to move
		refused("pro")
		s.deploy(own, "three", "plan=basic").OK()
		own.Call("DELETE /v1/customers/acme", nil).OK()
		for _, job := range []string{"one", "two", "three"} { // the customer opens another account, and takes the names that it has freed
			s.deploy(b.As("EVE"), job, "plan=pro")
			a.Call("DELETE /v1/customers/eve", nil).OK()
		}
		refused("pro")
		backend.Call("PUT /v1/customers/acme/plans/pro", nil).OK() // the customer has no handler now
		refused("basic")
		s.deploy(own, "four", "plan=pro").OK()
		s.deploy(a.Client, "by-operator", "plan=basic&customer=acme").OK()
		s.deploy(own, "by-operator", "").OK()

		backend.Call("DELETE /v1/customers/acme", nil).OK()
		backend.Call("PUT /v1/customers/acme/plans/pro", nil).Refused(http.StatusNotFound, "gets its plan with its first deploy")
		s.deploy(backend, "new", "plan=basic&customer=acme").OK()
	})
}

// The move comes at each call that the deploy makes to the store in turn.
func TestMoveDuringADeploy(t *testing.T) {
	for at, reached := int32(1), true; reached && !t.Failed(); at++ {
		withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
			b := s.Start("b")
			s.ship(a, "one", "pro", "acme")
			var calls atomic.Int32
			moved := make(chan struct{})
			s.Fail(func(c featuretest.Call) error {
				if c.Host == "b" && c.Writes && c.Bucket != membership.Bucket && calls.Add(1) == at {
					go func() {
						defer close(moved)
						a.Call("PUT /v1/customers/acme/plans/basic", nil).OK()
					}()
					s.Until("the move is stored", func() bool { return a.Shipping().Owners.Of("one").Plan == "basic" })
				}
				return nil
			})
			answer := s.deploy(b.As("BACKEND"), "two", "plan=pro&customer=acme")
			s.Fail(nil)
			if reached = calls.Load() >= at; !reached {
				return
			}
			<-moved
			s.Pass(3 * time.Second)
			checktest.Equal(t, fmt.Sprintf("the plans after a move at write %d, and the answer %s", at, answer.Body), lineOf(a.Client, "acme").Plans, []string{"basic"})
		})
	}
}

func TestMoveDuringTheUploadOfADraft(t *testing.T) {
	for job, status := range map[string]int{"one": http.StatusConflict, "new": http.StatusForbidden} {
		withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
			s.ship(a, "one", "pro", "acme")
			body, upload := io.Pipe()
			form := multipart.NewWriter(upload)
			go func() {
				part := checktest.Must(form.CreateFormField("module"))(t)
				checktest.Must(part.Write(hosttest.Effects(t)))(t)
				time.Sleep(time.Second) // in the bubble, this ends when the host waits for the rest
				a.Call("PUT /v1/customers/acme/plans/basic", nil).OK()
				checktest.OK(t, "ending the form", errors.Join(form.Close(), upload.Close()))
			}()
			query := map[string]string{"new": "?customer=acme&plan=pro"}[job]
			a.As("BACKEND").Call("POST /v1/handlers/"+job+"/try"+query, body, "Content-Type", form.FormDataContentType()).
				Refused(status, "moved to plan basic")
		})
	}
}
