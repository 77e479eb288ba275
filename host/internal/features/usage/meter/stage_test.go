package meter

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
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

func TestStartsLeaveScarceSeriesToJobsThatRun(t *testing.T) {
	for handlers, want := range map[int]bool{metrics.MaxJobs: true, metrics.MaxJobs + 1: false} {
		m := &Meter{Book: NewBook(Options{}), Metrics: metrics.New("v1"), Handlers: func() int { return handlers }}
		m.Outside(&config.Handler{Job: "checked"}, time.Second)
		if got := m.Metrics.Names("checked"); got != want {
			t.Errorf("among %d handlers, a job that has only started has series of its own: %v, want %v", handlers, got, want)
		}
	}
}

func TestRunsAddToTheMetric(t *testing.T) {
	site := stagetest.New(t, "", "")
	m := &Meter{Book: NewBook(Options{}), Metrics: metrics.New("v1")}
	run := Stage(m).Run(func(a *stage.Attempt, _ *plugindir.Plugin) {
		stagetest.Ran(a, engine.Result{CPU: 750 * time.Millisecond})
	})
	for range 2 {
		a := site.Attempt(drivers.Delivery{})
		run(a, a.Plugin)
	}
	page := httptest.NewRecorder()
	m.Metrics.Handler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if want := `cpu_seconds_total{handler="job",job="job"} 1.5` + "\n"; !strings.Contains(page.Body.String(), want) {
		t.Errorf("after two runs of 750 ms, the metrics lack %q", want)
	}
}

func TestCustomerPaysForWorkAfterItsRun(t *testing.T) {
	m := &Meter{Book: NewBook(Options{}), Metrics: metrics.New("v1")}
	s := Stage(m)
	a := stagetest.New(t, "", "").Attempt(drivers.Delivery{})
	a.Handler.Plan = "basic"
	s.Run(func(a *stage.Attempt, _ *plugindir.Plugin) { stagetest.Ran(a, engine.Result{CPU: time.Second}) })(a, a.Plugin)
	a.Result.CPU += time.Millisecond
	s.Settled(a)
	checktest.Equal(t, "the use", *m.Book.lastSum, Use{Runs: 1, CPU: time.Second + time.Millisecond})
}

// The meter has no Config and no Limits, so a charge to the handler's budget would panic.
func TestLoadOfACustomersHandlerIsNotBilled(t *testing.T) {
	m := &Meter{Book: NewBook(Options{}), Metrics: metrics.New("v1"), Handlers: func() int { return 1 }}
	m.Loaded(&config.Handler{Job: "a", Plan: "basic", Limits: []limit.Limit{{CPU: time.Second, Per: time.Hour}}}, time.Second)
	checktest.Equal(t, "the use of a customer's handler", *m.Book.lastSum, Use{HostStarts: time.Second})
	m.Loaded(&config.Handler{Job: "b"}, time.Second)
	checktest.Equal(t, "the use of the operator's handler", *m.Book.lastSum, Use{CPU: time.Second})
}
