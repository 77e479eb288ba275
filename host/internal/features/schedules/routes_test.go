package schedules_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const tokens = `
queues.other.broker = "b"
handlers.job = { payload = "1KiB", timeout = "1h" }
[admin.tokens]
reader = { token = "env:READER", roles = ["read"] }
sender = { token = "env:SENDER", roles = ["send"] }
shop = { token = "env:SHOP", roles = ["send", "operate"], queues = ["other"] }
`

const yearly = "[schedules.fixed]\ncron = '@yearly'\nqueue = 'q'\njob = 'job'\npayload = 'headers'\n"

var errDown = errors.New("the store is down")

// put calls the route that sets a schedule. fields add to a queue and a job, or replace them.
func put(c featuretest.Client, name, fields string) featuretest.Answer {
	return c.Call("PUT /v1/schedules/"+name, `{"queue":"q","job":"job",`+fields+"}")
}

func page(c featuretest.Client, query string) schedules.Page {
	return featuretest.Read[schedules.Page](c.Call("GET /v1/schedules?"+query, nil))
}

func listed(c featuretest.Client, query string) string {
	p := page(c, query)
	var names []string
	for _, one := range p.Items {
		names = append(names, one.Schedule)
	}
	if p.More {
		names = append(names, "...")
	}
	return strings.Join(names, " ")
}

// at returns a time after the start of a bubble.
func at(second int) time.Time { return time.Date(2000, 1, 1, 0, 0, second, 0, time.UTC) }

func until(s *featuretest.Site, second int) { s.Pass(time.Until(at(second)) + time.Second/2) }

func TestLifeOfAStoredSchedule(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		detail := featuretest.Read[schedules.Detail]
		want := schedules.Detail{Upcoming: []time.Time{at(10), at(20), at(30)},
			Status: schedules.Status{Schedule: "s", Times: "every 10s", Queue: "q", Job: "job", Next: at(10), Stored: true,
				Customer: "acme"},
			Definition: schedules.Definition{Every: "10s", Queue: "q", Job: "job", Customer: "acme", Payload: []byte("headers"),
				Headers: drivers.Header{"Kind": {"tick"}}}}
		checktest.Equal(t, "the answer",
			detail(put(a.As("SENDER"), "s", `"every":"10s","payload":"headers","customer":"acme","headers":{"Kind":["tick"]}`)), want)
		checktest.Equal(t, "what an operator sees", detail(b.Call("GET /v1/schedules/s", nil)), want)
		want.Definition.Payload, want.Definition.Headers = nil, nil
		for _, token := range []string{"READER", "SENDER"} {
			checktest.Equal(t, "what "+token+" sees", detail(b.As(token).Call("GET /v1/schedules/s", nil)), want)
		}

		until(s, 15)
		got := page(b.Client, "").Items[0]
		want.Next, want.Last, want.Message, want.Outcome = at(20), at(10), got.Message, "success"
		checktest.Equal(t, "the status after a run", got, want.Status)
		for _, header := range []string{"Kind=tick", "Customer=acme", "Schedule-Name=s", "Schedule-Time=2000-01-01T00:00:10Z"} {
			checktest.Equal(t, "the message has "+header, strings.Contains(string(a.Ended(got.Message).Result), header), true)
		}
		checktest.Equal(t, "the key of the message", a.Ended(got.Message).Key, "schedule/s@946684810")

		now, paused := time.Now().UTC(), detail(a.As("SENDER").Call("POST /v1/schedules/s/pause", nil))
		checktest.Equal(t, "the paused schedule", []any{paused.Paused, paused.Next, len(paused.Definition.Payload)},
			[]any{now, time.Time{}, 0})
		extra := a.Ended(featuretest.Read[api.Started](a.Call("POST /v1/schedules/s/run", nil)).ID)
		checktest.Equal(t, "a run by hand", []string{extra.Customer, extra.Key}, []string{"acme", ""})
		until(s, 42)
		resumed := detail(b.Call("POST /v1/schedules/s/resume", nil))
		checktest.Equal(t, "the resumed schedule", []any{resumed.Paused, resumed.Next, resumed.Last, string(resumed.Definition.Payload)},
			[]any{time.Time{}, at(50), at(10), "headers"})
		checktest.Equal(t, "the removal", featuretest.Read[schedules.Removed](a.Call("DELETE /v1/schedules/s", nil)).Schedule, "s")
		for _, route := range []string{"GET %s", "DELETE %s", "POST %s/pause", "POST %s/run"} {
			b.Call(fmt.Sprintf(route, "/v1/schedules/s"), nil).Refused(http.StatusNotFound, `there is no such schedule as \"s\"`)
		}
		checktest.Equal(t, "the list", b.Call("GET /v1/schedules", nil).Body, `{"items":[]}`+"\n")
		warnings := detail(put(a.Client, "odd", `"cron":"*/90 0 1 1 *"`)).Warnings
		checktest.Equal(t, "a doubtful expression has a warning",
			strings.Contains(fmt.Sprint(warnings), "does not come every 90 minutes"), true)
	})
}

func TestRefusedSchedules(t *testing.T) {
	featuretest.Run(t, tokens+yearly, func(t *testing.T, s *featuretest.Site) {
		a, shop := s.Start("a"), s.Start("b", "customer = 'json:/shop'")
		const every = `"every":"1h",`
		put(a.Client, "s", every+`"payload":"a","payload_base64":"YQ=="`).Refused(400, "either payload or payload_base64")
		put(a.Client, "s", every+`"queue":"absent"`).Refused(404, "absent")
		put(a.Client, "s", every+`"job":"a b"`).Refused(400, "is not a job name")
		put(a.Client, "s", every+`"payload":"`+strings.Repeat("x", 1025)+`"`).Refused(413, "over the handler's limit")
		put(a.Client, "s", every+`"customer":"acme","headers":{"Customer":["bolt"]}`).Refused(400,
			"belongs to the customer bolt, not to acme")
		put(shop.Client, "s", every+`"customer":"acme","payload":"{}"`).Refused(400, "so the payload must have acme there")
		put(a.As("SHOP"), "s", `"every":"1h"`).Refused(403, "limited to other")
		put(a.Client, "fixed", `"every":"1h"`).Refused(409, "[schedules.fixed] is in the configuration")
		for _, route := range []string{"DELETE /v1/schedules/fixed", "POST /v1/schedules/fixed/pause"} {
			a.Call(route, nil).Refused(409, "[schedules.fixed] is in the configuration")
			a.As("SHOP").Call(route, nil).Refused(404, "no such schedule")
			a.As("READER").Call(route, nil).Refused(403, "reader")
		}
		a.As("SHOP").Call("POST /v1/schedules/fixed/run", nil).Refused(404, "no such schedule")
		for _, full := range []error{drivers.ErrQuota, drivers.ErrFull} {
			s.Fail(func(c featuretest.Call) error {
				return map[bool]error{true: full}[c.Writes && c.Bucket == schedules.Bucket]
			})
			put(a.Client, "s", `"every":"1h"`).Refused(http.StatusInsufficientStorage, "the store has no room for the change")
		}
		s.Fail(nil)
		checktest.Equal(t, "the schedules", listed(a.Client, ""), "fixed")
		got := featuretest.Read[schedules.Detail](put(shop.Client, "s", every+`"payload":"{\"shop\":\"acme\"}"`))
		checktest.Equal(t, "the customer in a payload", got.Customer, "acme")
		put(a.Client, "high", every+`"headers":{"Guesthand-Priority":["high"]}`).OK()
	})
}

func TestFiltersAndPagesOfTheList(t *testing.T) {
	featuretest.Run(t, tokens+yearly, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		put(a.Client, "daily", `"every":"1d","customer":"acme"`).OK()
		put(a.Client, "hourly", `"every":"1h","job":"effects"`).OK()
		put(a.As("SHOP"), "own", `"every":"1h","queue":"other"`).OK()
		for query, want := range map[string]string{"": "daily fixed hourly own", "job=effects": "hourly", "customer=acme": "daily",
			"search=ly": "daily hourly", "search=ffect": "hourly", "search=cm": "daily", "after=fixed": "hourly own",
			"limit=3": "daily fixed hourly ...", "limit=4": "daily fixed hourly own"} {
			checktest.Equal(t, "the list for "+query, listed(a.Client, query), want)
		}
		checktest.Equal(t, "the list of a limited token", listed(a.As("SHOP"), ""), "own")
		a.Call("GET /v1/schedules?limit=x", nil).Refused(400, "limit")

		b := s.Start("b", strings.Replace(yearly, "fixed", "daily", 1))
		checktest.Equal(t, "a page that ends with a name of two schedules", listed(b.Client, "limit=1"), "daily daily ...")
		checktest.Equal(t, "the schedules that a command finds", len(checktest.Must(s.Command("c").Schedules(t.Context()))(t)), 4)

		s.FailBucket(schedules.Bucket, errDown)
		for _, one := range page(a.Client, "").Items {
			checktest.Equal(t, "the error of "+one.Schedule, one.Error, map[bool]string{true: errDown.Error()}[one.Stored])
		}
		a.Call("GET /v1/schedules?search=nothing", nil).Refused(http.StatusBadGateway, errDown.Error())
		s.Fail(nil)
		checktest.OK(t, "deleting an entry", s.Bucket(schedules.Bucket).Delete(t.Context(), []byte("schedule/own")))
		checktest.Equal(t, "the list before the host knows of a removal", listed(a.Client, ""), "daily fixed hourly")
	})
}

func TestHostsSendEachTimeOfTheConfigurationOnce(t *testing.T) {
	const tick = "[schedules.tick]\nevery = '10s'\nqueue = 'far'\njob = 'job'\npayload = '0'\n"
	const text = "store = false\nbrokers.second.driver = 'second'\nqueues.far.broker = 'second'\n" + yearly
	featuretest.Run(t, text, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		until(s, 5)
		a.Configure(tick)
		b.Configure(tick)
		until(s, 25)
		a.Stop()
		until(s, 45)
		keys := map[string]int{}
		for _, row := range checktest.Must(s.Start("a", tick).AllRuns(t.Context(), ledger.Filter{}))(t).Items {
			keys[strings.TrimPrefix(row.Key, "schedule/tick@9466848")]++
		}
		checktest.Equal(t, "the runs by their seconds", keys, map[string]int{"10": 1, "20": 1, "30": 1, "40": 1})
		all := page(b.Client, "").Items
		checktest.Equal(t, "the list", all, []schedules.Status{
			{Schedule: "fixed", Times: "@yearly UTC", Queue: "q", Job: "job", Next: at(0).AddDate(1, 0, 0)},
			{Schedule: "tick", Times: "every 10s", Queue: "far", Job: "job", Next: at(50), Last: at(40), Message: all[1].Message,
				Outcome: "success"}})

		b.Call("GET /v1/schedules/fixed", nil).Refused(http.StatusNotFound, "the schedule fixed is not stored")
		row := b.Ended(checktest.Must(b.RunSchedule(t.Context(), "fixed"))(t))
		checktest.Equal(t, "a run by hand has the schedule's name", strings.Contains(string(row.Result), "Schedule-Name=fixed"), true)
		put(b.Client, "s", `"every":"1h"`).Refused(http.StatusUnprocessableEntity, "no broker keeps the schedules for all queues")
		b.Call("DELETE /v1/schedules/s", nil).Refused(http.StatusUnprocessableEntity, "no broker keeps the schedules for all queues")
		checktest.Equal(t, "the erased schedules",
			checktest.Must(featuretest.Of[schedules.Schedules](b).Erase(t.Context(), &feature.Erasure{Customer: "acme"}))(t), 0)
	})
}

func TestSchedulesOfACustomersHandler(t *testing.T) {
	featuretest.Run(t, tokens+"[plans.basic]", func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		a.DeployFor("basic", "acme", "own", hosttest.Puppet(t))
		put(b.Client, "s", `"job":"own","every":"59s"`).Refused(422, "59s apart, but schedule_interval of plan basic asks for at least 1m")
		for i := range 20 {
			checktest.Equal(t, "the customer",
				featuretest.Read[schedules.Detail](put(b.Client, fmt.Sprint("s", i), `"job":"own","every":"1m"`)).Customer, "acme")
		}
		put(b.Client, "s", `"job":"own","every":"1m"`).Refused(422, "allows the customer acme 20 schedules")
		put(b.Client, "operator", `"every":"1h","customer":"acme"`).OK()
		put(b.Client, "spared", `"every":"1h","job":"own-not","customer":"bolt"`).OK()

		a.Call("DELETE /v1/handlers/own", nil).OK()
		s.Until("the schedule is held", func() bool { return page(a.Client, "search=s0").Items[0].Held != "" })
		a.Call("POST /v1/schedules/s0/run", nil).Refused(http.StatusConflict, "the schedule s0 sends nothing, because its")

		erase := func(dryRun bool) int {
			e := &feature.Erasure{Customer: "acme", Limit: api.Caller{Places: []string{"q/own*"}}, DryRun: dryRun}
			return checktest.Must(featuretest.Of[schedules.Schedules](a).Erase(t.Context(), e))(t)
		}
		checktest.Equal(t, "a dry run, the erasure and its repeat", []int{erase(true), erase(false), erase(false)}, []int{20, 20, 0})
		checktest.Equal(t, "what is left", listed(b.Client, ""), "operator spared")
	})
}

// onlyService is the host of another program.
type onlyService struct{ schedules.Service }

func TestHostOfAnotherProgram(t *testing.T) {
	featuretest.Run(t, tokens+yearly, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		put(a.Client, "own", `"every":"1h","queue":"other"`).OK()
		call := func(operation, name string, places ...string) (any, error) {
			r := &api.Request{Request: httptest.NewRequest(http.MethodGet, "/", nil), Host: onlyService{a},
				Caller: api.Caller{Places: places}}
			r.SetPathValue("schedule", name)
			routes := schedules.Feature.Routes
			return routes[slices.IndexFunc(routes, func(r api.Route) bool { return r.Operation.ID == operation })].Handle(r)
		}
		checktest.Equal(t, "the list of a limited token", checktest.Must(call("listSchedules", "", "other"))(t),
			any(page(a.Client, "search=own")))
		for name, want := range map[string]error{"own": nil, "fixed": drivers.ErrNotFound} {
			if _, err := call("runSchedule", name, "other"); !errors.Is(err, want) {
				t.Errorf("a limited token runs %s: %v, want %v", name, err, want)
			}
		}
		checktest.Equal(t, "the job of a run", a.Ended(checktest.Must(call("runSchedule", "fixed"))(t).(api.Started).ID).Job, "job")
	})
}

func TestRemoteEscapesTheName(t *testing.T) {
	remote := schedules.Remote{Do: func(_ context.Context, method, path string, _, _ any) error { return errors.New(method + " " + path) }}
	checktest.Equal(t, "the request", remote.Call(t.Context(), "POST", "../a", "/run", nil, nil).Error(),
		"POST /v1/schedules/%2E%2E%2Fa/run")
}
