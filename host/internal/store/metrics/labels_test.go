package metrics_test

import (
	"fmt"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

type crowd struct {
	source
	handlers []metrics.HandlerState
}

func (c *crowd) HandlerStates() []metrics.HandlerState { return c.handlers }

var jobLabel = regexp.MustCompile(`job="([^"]*)"`)

func TestLabelsAreBounded(t *testing.T) {
	m, c := metrics.New("v1"), &crowd{}
	plans := map[string]string{}
	m.SumByPlan(func(job string) string { return plans[job] })
	m.Watch(c)
	q := m.Queue("q")
	run := func(job string) {
		c.handlers = append(c.handlers, metrics.HandlerState{Job: job, State: "ready", Digest: job, Plan: plans[job], Idle: plans[job] != ""})
		m.Expect(job, []string{"q"})
		m.Reloaded(job, true)
		m.Call(job, "kv", true)
		m.CallTook(job, "kv", time.Second)
		m.HTTPCall(job, "2xx")
		m.UsedCPU(job, plans[job], time.Second)
		q.Job(job).Ended("success")
	}
	for i := range 2 * metrics.MaxJobs {
		plans[fmt.Sprint("customer", i)] = "free"
		run(fmt.Sprint("customer", i))
		run(fmt.Sprint("own", i))
	}
	plans["own0"] = "paid" // the job was removed, and a customer has got its name
	m.Replaced("own0")
	q.Job("own0").Ended("success")

	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	labels := map[string]bool{}
	for _, match := range jobLabel.FindAllStringSubmatch(w.Body.String(), -1) {
		labels[match[1]] = true
	}
	if len(labels) != metrics.MaxJobs+3 {
		t.Errorf("the label job has %d values, want %d jobs, two plans and the rest", len(labels), metrics.MaxJobs)
	}
	for _, want := range []string{
		`runs_total{handler="plan:free",job="plan:free",outcome="success",queue="q"} 1000`,
		`runs_total{handler="plan:paid",job="plan:paid",outcome="success",queue="q"} 1`,
		`runs_total{handler="other:jobs",job="other:jobs",outcome="success",queue="q"} 500`,
		`runs_total{handler="own0",job="own0",outcome="success",queue="q"} 1`,
		`handler_info{dialect="",digest="",handler="plan:free",instances="",job="plan:free",state="ready"} 1`,
		`handlers{plan="free",state="idle"} 1000`,
		`handlers{plan="",state="loaded"} 1000`,
	} {
		if !strings.Contains(w.Body.String(), "\nguesthand_"+want+"\n") {
			t.Errorf("the scrape lacks %s", want)
		}
	}
	if n := len(q.Totals()); n != 4*metrics.MaxJobs {
		t.Errorf("the totals have %d jobs, want each", n)
	}
}
