package meter

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

var (
	tenSeconds = []limit.Limit{{CPU: 10 * time.Second, Per: time.Hour}}
	oneMinute  = []limit.Limit{{CPU: time.Minute, Per: 24 * time.Hour}}
)

func newLimiter() *limit.Limiter {
	return limit.New(limit.Options{Bucket: limit.Alone(), Lease: time.Minute, Logger: slog.New(slog.DiscardHandler)})
}

func isOver(t *testing.T, l *limit.Limiter, limits []limit.Limit) bool {
	_, until := l.OverBudget(t.Context(), "job", limits, &drivers.Delivery{})
	return !until.IsZero()
}

func newMeter(c *config.Config, limiters map[string]*limit.Limiter) *Meter {
	return &Meter{Book: NewBook(Options{}), Metrics: metrics.New("v1"), Handlers: func() int { return 1 },
		Config: func() *config.Config { return c }, Limits: func(queue string) *limit.Limiter { return limiters[queue] }}
}

func (m *Meter) run(a *stage.Attempt, cpu time.Duration) {
	Stage(m).Run(func(a *stage.Attempt, _ *plugindir.Plugin) { stagetest.Ran(a, engine.Result{CPU: cpu}) })(a, a.Plugin)
}

func (m *Meter) recent() map[entry]Use {
	all := map[entry]Use{}
	for e, u := range m.Book.recent {
		all[e] = *u
	}
	return all
}

func TestWhatAnAttemptCosts(t *testing.T) {
	site := stagetest.New(t, "customer = 'header:Customer'", "")
	attempt := func(plan, owner string) *stage.Attempt {
		a := site.Attempt(drivers.Delivery{Headers: drivers.Header{"Customer": {"acme"}}})
		a.Handler.Plan, a.Handler.Customer = plan, owner
		return a
	}
	acme := Account{"q", "job", "acme", "", ""}

	m, a := newMeter(nil, nil), attempt("", "")
	Stage(m).Run(func(*stage.Attempt, *plugindir.Plugin) {})(a, a.Plugin)
	Stage(m).Settled(attempt("basic", "acme"))
	Stage(m).Settled(&stage.Attempt{Result: engine.Result{CPU: time.Second}})
	checktest.Equal(t, "the use without a run or a handler", m.recent(), map[entry]Use{})
	m.run(a, time.Second)
	a.Result.CPU += time.Second
	Stage(m).Settled(a)
	checktest.Equal(t, "the use of the operator's handler", m.recent(), map[entry]Use{{acme, true}: {Runs: 1, CPU: time.Second}})

	m, a = newMeter(nil, nil), attempt("basic", "acme")
	a.Result.CPU, acme.Plan = 1, "basic"
	Stage(m).Discard(a)
	Stage(m).Settled(a)
	checktest.Equal(t, "the use of a customer's handler without a run", m.recent(), map[entry]Use{{acme, false}: {CPU: 1}})
}

func TestRunIsChargedToTheBudgetThatHasAdmittedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := stagetest.New(t, "handlers.job.limits = [{ cpu = '10s/h' }]", "")
		serving := site.Attempt(drivers.Delivery{}).Handler.Limits
		for _, canary := range []bool{false, true} {
			l, a := newLimiter(), site.Attempt(drivers.Delivery{})
			a.Tentative, a.Handler.Limits = canary, oneMinute
			newMeter(nil, map[string]*limit.Limiter{"q": l}).run(a, 2*time.Minute)
			checktest.Equal(t, "the serving version's and the run's own budget are used up",
				[]bool{isOver(t, l, serving), isOver(t, l, oneMinute)},
				[]bool{canary, !canary})
		}
	})
}

func TestTimeOutsideOfRunsIsChargedOnceWhereTheJobMayRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared, serves, other := newLimiter(), newLimiter(), newLimiter()
		c := &config.Config{Queues: map[string]config.Queue{"a": {}, "b": {}, "serves": {Handler: "job"}, "other": {Handler: "x"},
			"closed": {}}}
		m := newMeter(c, map[string]*limit.Limiter{"a": shared, "b": shared, "serves": serves, "other": other})
		for _, want := range []bool{false, true} {
			m.Outside(&config.Handler{Job: "job", Customer: "acme", Limits: tenSeconds}, 6*time.Second)
			checktest.Equal(t, "the budgets are used up",
				[]bool{isOver(t, shared, tenSeconds), isOver(t, serves, tenSeconds), isOver(t, other, tenSeconds)},
				[]bool{want, want, false})
		}
		checktest.Equal(t, "the use", m.recent(), map[entry]Use{{Account: Account{Job: "job", Customer: "acme"}}: {CPU: 12 * time.Second}})
	})
}

// A reload changes the limits of a worker instance without starting it again, so the instance still has the old ones.
func TestWorkBetweenMessagesIsChargedToTheLatestBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := stagetest.New(t, "", "")
		for _, c := range []struct {
			ran, works string
			latest     bool
		}{{"worker", "worker", true}, {"fresh", "worker", false}, {"worker", "fresh", false}} {
			l, a := newLimiter(), site.Attempt(drivers.Delivery{})
			m := newMeter(site.Config, map[string]*limit.Limiter{"q": l})
			a.Handler.Instances, a.Handler.Limits = c.ran, oneMinute
			m.run(a, 1)
			m.Outside(&config.Handler{Job: "job", Instances: c.works, Limits: tenSeconds}, 2*time.Minute)
			checktest.Equal(t, "the latest and the instance's budget are used up",
				[]bool{isOver(t, l, oneMinute), isOver(t, l, tenSeconds)},
				[]bool{c.latest, !c.latest})
		}
	})
}

func TestStartsAddToTheMetric(t *testing.T) {
	m := newMeter(nil, nil)
	m.Loaded(&config.Handler{Job: "sync", Plan: "basic", Customer: "acme"}, time.Second)
	checktest.Equal(t, "the use", m.recent(), map[entry]Use{{Account: Account{Job: "sync", Customer: "acme", Plan: "basic"}}: {HostStarts: time.Second}})
	m.Outside(&config.Handler{Job: "named"}, time.Second)
	m.Handlers = func() int { return metrics.MaxJobs + 1 }
	m.Outside(&config.Handler{Job: "named"}, time.Second)
	m.Outside(&config.Handler{Job: "late"}, 4*time.Second)
	page := httptest.NewRecorder()
	m.Metrics.Handler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for _, want := range []string{`job="plan:basic"} 1`, `job="named"} 2`, `job="` + metrics.Other + `"} 4`} {
		if !strings.Contains(page.Body.String(), want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
}
