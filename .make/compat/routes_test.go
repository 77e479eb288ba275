package compat_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// routeCase is a request, and the status that the release gives it. ENTRY stands for the entry of the oldest dead
// letter, and BATCH and COHORT for the id of the newest batch and cohort.
type routeCase struct {
	line, body string
	status     int
}

// routeCases run in this order. All GET requests are free of effects.
var routeCases = []routeCase{
	{"GET /", "", 200}, {"GET /healthz", "", 200}, {"GET /readyz", "", 200},
	{"GET /v1/hosts", "", 200}, {"GET /v1/queues", "", 200}, {"GET /v1/handlers", "", 200}, {"GET /v1/setup", "", 200},
	{"GET /v1/runs", "", 200}, {"GET /v1/runs?id=dead-0", "", 200}, {"GET /v1/runs?limit=none", "", 400},
	{"GET /v1/runs?queue=work&job=probe&outcome=permanent&end=dead&text=asked&since=2020-01-01T00:00:00Z", "", 200},
	{"GET /v1/history", "", 200}, {"GET /v1/history?step=hour&by=queue,job", "", 200},
	{"GET /v1/waiting", "", 200}, {"GET /v1/problems", "", 200}, {"GET /v1/causes?queue=work", "", 200},
	{"GET /v1/logs?job=probe", "", 200}, {"GET /v1/usage?month=this&by=job", "", 200}, {"GET /v1/queues/work/messages", "", 200},
	{"GET /v1/overview", "", 200}, {"GET /v1/live", "", 200},
	{"GET /v1/messages/put?wait=1s", "", 200}, {"GET /v1/messages/dead-0?queue=work", "", 200},
	{"GET /v1/messages/hang", "", 200}, {"GET /v1/messages/fail", "", 200}, {"GET /v1/messages/none", "", 200},
	{"GET /v1/messages/call/calls?queue=work&job=probe", "", 200},
	{"GET /v1/messages/await/calls?queue=work&job=steps", "", 200},
	{"GET /v1/queues/work/dead?limit=2", "", 200}, {"GET /v1/queues/work/dead?customer=acme", "", 200},
	{"GET /v1/queues/work/dead/dead-0", "", 200}, {"GET /v1/queues/work/dead/none", "", 404},

	{"POST /v1/batches", `{"verb":"replay","queue":"work","limit":1,"from_start":true,"wait":"1m"}`, 200},
	{"GET /v1/batches", "", 200}, {"GET /v1/batches/BATCH/letters", "", 200}, {"DELETE /v1/batches/BATCH", "", 200},
	{"POST /v1/batches", `{"verb":"none"}`, 400}, {"DELETE /v1/batches/none", "", 404},
	{"POST /v1/queues/work/dead/ENTRY/replay", "", 200}, {"DELETE /v1/queues/work/dead/ENTRY", "", 200},

	{"POST /v1/queues/work/jobs/probe?delay=1h", "x", 202}, {"POST /v1/queues/work/jobs/probe", "the same key", 202},
	{"POST /v1/queues/none/jobs/probe", "", 404},
	{"POST /v1/queues/work/messages", `{"messages":[{"id":"7","job":"probe","key":"7","payload_base64":"MA==",` +
		`"headers":{"x-shop":["tea"]},"not_before":"2020-01-01T00:00:00Z"},{"job":"probe","key":"put"}]}`, 200},
	{"POST /v1/queues/work/messages", "{", 400},
	{"POST /v1/queues/work/messages/postponed/promote", "", 200}, {"POST /v1/queues/work/messages/none/promote", "", 404},
	{"POST /v1/queues/work/messages/unwanted/cancel", "", 200}, {"POST /v1/queues/work/messages/put/cancel", "", 409},
	{"POST /v1/queues/work/signals/go-await", "yes", 200}, {"POST /v1/queues/work/signals/with/slash", "", 200},
	{"POST /v1/schedules/yearly/run", "", 200}, {"POST /v1/schedules/none/run", "", 404}, {"GET /v1/schedules", "", 200},
	{"PUT /v1/schedules/sync", `{"cron":"0 0 29 2 *","timezone":"Europe/Paris","queue":"work","job":"probe","payload":"0"}`, 200},
	{"PUT /v1/schedules/sync", `{"cron":"never"}`, 400}, {"POST /v1/schedules/sync/pause", "", 200}, {"GET /v1/schedules/sync", "", 200},
	{"POST /v1/schedules/sync/resume", "", 200}, {"DELETE /v1/schedules/sync", "", 200}, {"GET /v1/schedules/sync", "", 404},
	{"GET /v1/queues/work/signals", "", 200}, {"GET /v1/tree?id=forward", "", 200}, {"POST /v1/tree/cancel?id=forward", "", 200},
	{"POST /v1/queues/work/pause?job=probe&for=10m", "", 200}, {"POST /v1/queues/work/resume", "", 200},
	{"PUT /v1/handlers/ping", "", 403}, {"POST /v1/reload", "", 200},

	{"GET /v1/token", "", 200}, {"GET /v1/openapi.json", "", 200}, {"POST /v1/problems/0123456789/acknowledge", "", 404},
	{"POST /v1/cohorts", `{"queue":"held","name":"import","then":{"job":"probe"}}`, 200},
	{"POST /v1/cohorts/COHORT/messages", `{"messages":[{"job":"probe"}]}`, 200}, {"POST /v1/cohorts/COHORT/seal", "", 200},
	{"GET /v1/cohorts", "", 200}, {"GET /v1/cohorts/COHORT", "", 200}, {"GET /v1/cohorts/COHORT/members", "", 200},
	{"POST /v1/cohorts/COHORT/cancel", "", 200}, {"GET /v1/cohorts/none", "", 404}, {"DELETE /v1/cohorts/none", "", 404},
}

// shippingCases follow routeCases. They go through the host's socket, which may deploy. A body of one letter stands for a
// form with a module that answers with that letter.
var shippingCases = []routeCase{
	{"POST /v1/handlers/job/versions?label=first", "A", 200},
	{"POST /v1/handlers/job/versions?canary=10", "B", 200}, {"POST /v1/handlers/job/canary/reject", "", 200},
	{"POST /v1/handlers/job/versions?canary=10", "C", 200}, {"POST /v1/handlers/job/canary/accept", "", 200},
	{"POST /v1/handlers/job/rollback", "", 200}, {"GET /v1/handlers/job/versions", "", 200},
	{"POST /v1/handlers/job/secrets", `{"delete":["KEY"]}`, 422}, {"DELETE /v1/handlers/job", "", 200},
	{"GET /v1/handlers/probe/settings", "", 200}, {"GET /v1/handlers/probe/records?run=call", "", 200},
	{"GET /v1/handlers/probe/values", "", 200}, {"GET /v1/handlers/probe/value?key=expiring", "", 200},
	{"DELETE /v1/handlers/probe/value?key=once", "", 200}, {"GET /v1/handlers/probe/value?key=once", "", 404},
}

// lettered returns a module whose result is "version " and the letter.
func lettered(t *testing.T, letter string) string {
	module := string(readFile(t, current.tree, "host", "internal", "config", "plugindir", "testdata", "version.wasm"))
	return strings.Replace(module, "version A", "version "+letter, 1)
}

// The routes of the release answer with the same statuses and fields in the tree, and its metrics are all there.
func TestRoutes(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	for _, c := range routeCases {
		method, path, _ := strings.Cut(c.line, " ")
		p.compare(t, question{name: c.line, status: c.status, repeat: method == "GET", facts: shapeOf,
			ask: func(h *host) output { return p.ask(t, h, method, fillIn(t, h, path), c.body, secret) }})
	}
	for _, c := range shippingCases {
		p.compareAtSocket(t, c, c.request(t))
	}
	p.compare(t, question{name: "a wrong token", status: 401, facts: shapeOf,
		ask: func(h *host) output { return p.ask(t, h, "GET", "/v1/queues", "", "wrong") }})
	p.compare(t, question{name: "GET /metrics", status: 200, repeat: true, facts: metricsOf,
		ask: func(h *host) output { return p.ask(t, h, "GET", "/metrics", "", secret) }})
}

// request returns the request of a case. A body of one letter becomes a form.
func (c routeCase) request(t *testing.T) request {
	method, path, _ := strings.Cut(c.line, " ")
	r := request{method: method, path: path, body: c.body, header: map[string]string{}}
	if len(c.body) == 1 {
		r.header["Content-Type"] = "multipart/form-data; boundary=edge"
		r.body = "--edge\r\nContent-Disposition: form-data; name=\"module\"\r\n\r\n" + lettered(t, c.body) + "\r\n--edge--\r\n"
	}
	return r
}

func (p *pair) compareAtSocket(t *testing.T, c routeCase, r request) {
	t.Helper()
	p.compare(t, question{name: c.line, status: c.status, repeat: r.method == "GET", facts: shapeOf, ask: func(h *host) output {
		out, err := h.try(r)
		check(t, err)
		return out
	}})
}

// ask sends a request to a host's address.
func (p *pair) ask(t *testing.T, h *host, method, path, body, token string) output {
	out, err := h.try(request{method: method, path: path, body: body, address: p.addresses[h],
		header: map[string]string{"Authorization": "Bearer " + token, "Idempotency-Key": "route"}})
	check(t, err)
	return out
}

// fillIn replaces ENTRY, BATCH or COHORT in a path.
func fillIn(t *testing.T, h *host, path string) string {
	for word, list := range map[string]string{"ENTRY": "/v1/queues/work/dead", "BATCH": "/v1/batches", "COHORT": "/v1/cohorts"} {
		if !strings.Contains(path, word) {
			continue
		}
		found := items[struct{ ID, Entry string }](t, h, list)
		if len(found) == 0 {
			t.Fatalf("%s: %s is empty", h.name, list)
		}
		return strings.Replace(path, word, cmp.Or(found[0].Entry, found[0].ID), 1)
	}
	return path
}

var (
	metricType   = regexp.MustCompile(`(?m)^# TYPE (guesthand_\w+) (\w+)$`)
	metricSample = regexp.MustCompile(`(?m)^(guesthand_\w+)(?:\{(.*)\})? `)
	metricLabel  = regexp.MustCompile(`(\w+)="((?:[^"\\]|\\.)*)"`)
)

// metricsOf returns the names, types and labels of guesthand's metrics. Alerts also depend on the values of some labels.
func metricsOf(out output) facts {
	f := facts{}
	for _, m := range metricType.FindAllStringSubmatch(out.stdout, -1) {
		f[m[1]+" is a "+m[2]] = true
	}
	for _, m := range metricSample.FindAllStringSubmatch(out.stdout, -1) {
		for _, label := range metricLabel.FindAllStringSubmatch(m[2], -1) {
			f[m[1]+" has the label "+label[1]] = true
			if slices.Contains([]string{"kind", "le", "outcome", "reason", "result"}, label[1]) {
				f[m[1]+" has "+label[0]] = true
			}
		}
	}
	return f
}

// A new route of a release needs a case in this file. The release's own tests see to it that its docs list all routes.
func TestEveryRouteIsCalled(t *testing.T) {
	routes := http.NewServeMux()
	missing := map[string]bool{}
	heading := regexp.MustCompile("(?m)^### `([A-Z]+ /.*)`$")
	page := filepath.Join(released.tree, "docs", "reference", "api.md")
	for _, m := range heading.FindAllStringSubmatch(string(readFile(t, page)), -1) {
		routes.Handle(m[1], http.NotFoundHandler())
		missing[m[1]] = true
	}
	if !missing["GET /metrics"] {
		t.Fatalf("the release's api.md has no heading for GET /metrics, only %v", missing)
	}
	delete(missing, "GET /metrics") // has no case, because it is not JSON
	for _, c := range slices.Concat(routeCases, shippingCases, planRoutes) {
		method, path, _ := strings.Cut(c.line, " ")
		_, pattern := routes.Handler(httptest.NewRequest(method, path, nil))
		delete(missing, pattern)
	}
	for pattern := range missing {
		t.Errorf("no case calls %s", pattern)
	}
}
