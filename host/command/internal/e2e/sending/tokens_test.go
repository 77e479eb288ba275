package sending_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Each token's value is its name. "queue" and "job" have all roles, within a limit.
const tokensConfig = `
[brokers.b]
driver = "memory"
[queues.q]
broker = "b"
[queues.foreign]
broker = "b"
[queues.spare]
broker = "b"
[schedules.yearly]
cron = "0 0 1 1 *"
queue = "foreign"
job = "mine"
payload = "0"
[admin]
listen = %q
token = "env:admin"
deploy = true
[admin.tokens]
send = { token = "env:send", roles = ["send"] }
read = { token = "env:read", roles = ["read"] }
operate = { token = "env:operate", roles = ["operate"] }
deploy = { token = "env:deploy", roles = ["deploy"] }
queue = { token = "env:queue", roles = ["send", "operate", "deploy"], queues = ["q", "spare/mine"] }
job = { token = "env:job", roles = ["send", "operate", "deploy"], queues = ["q/mine"] }
`

var tokenNames = []string{"admin", "send", "read", "operate", "deploy", "queue", "job"}

// private is in the payloads, headers and results of a guarded site.
const private = "IBAN-4711"

type guarded struct {
	*sitetest.Site
	process *sitetest.Process
	address string
}

// startGuarded starts a host. In q and foreign, the jobs mine and theirs have the messages QUEUE-JOB-done, -dead and
// -later.
func startGuarded(t *testing.T) guarded {
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(tokensConfig, address))
	s.Restless("delayed messages stay")
	env := "next=next\n"
	for _, name := range tokenNames {
		env += name + "=" + name + "\n"
	}
	s.Write(".env", env)
	s.Puppet("mine")
	s.Puppet("theirs")
	g := guarded{s, s.Start(), address}
	headers := drivers.Header{"X-Account": {private}}
	for _, queue := range []string{"q", "foreign"} {
		for _, job := range []string{"mine", "theirs"} {
			s.AwaitLoaded(job)
			id := queue + "-" + job
			s.SendAll(queue, []drivers.Message{
				{ID: id + "-done", Job: job, Payload: []byte("headers"), Headers: headers},
				{ID: id + "-dead", Job: job, Payload: []byte("12;out of tea|" + private), Headers: headers},
				{ID: id + "-later", Job: job, Payload: []byte("11 3600000|0")},
			})
		}
	}
	hosttest.Eventually(t, sitetest.Patience, "all runs and dead letters", func() bool {
		_, overview := g.ask("admin", "GET /v1/overview")
		return len(s.Runs()) == 12 && strings.Count(overview, `"kind":"dead"`) == 4
	})
	return g
}

// open sends "METHOD PATH BODY".
func (g guarded) open(token, request string) *http.Response {
	g.T.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(g.T.Context(), method, "http://"+g.address+path, strings.NewReader(body))
	check(g.T, err)
	r.Header.Set("Authorization", "Bearer "+token)
	res, err := (&http.Client{Timeout: sitetest.Patience}).Do(r)
	check(g.T, err)
	return res
}

// ask returns an answer, or the first event of a stream.
func (g guarded) ask(token, request string) (status int, answer string) {
	g.T.Helper()
	res := g.open(token, request)
	defer res.Body.Close()
	if res.Header.Get("Content-Type") == "text/event-stream" {
		lines := bufio.NewReader(res.Body)
		check(g.T, errorOf(lines.ReadString('\n')))
		data, err := lines.ReadString('\n')
		check(g.T, err)
		return res.StatusCode, data
	}
	text, err := io.ReadAll(res.Body)
	check(g.T, err)
	return res.StatusCode, string(text)
}

func (g guarded) expect(token, request string, want int) {
	g.T.Helper()
	if got, answer := g.ask(token, request); got != want {
		g.T.Errorf("%s with token %s: status %d, want %d: %s", request, token, got, want, answer)
	}
}

const (
	anyToken  = "send read operate deploy queue job"
	readers   = "read operate queue job"
	operators = "operate queue job"
	senders   = "send queue job"
)

// rights lists the tokens that may make a request, besides admin. MINE and THEIRS are entries of dead letters.
var rights = []struct{ request, allowed string }{
	{"GET /", anyToken + " wrong"},
	{"GET /healthz", anyToken + " wrong"},
	{"GET /readyz", anyToken + " wrong"},
	{"GET /v1/token", anyToken},
	{"GET /v1/openapi.json", anyToken},
	{"GET /metrics", "read operate"},
	{"GET /v1/hosts", "read operate"},
	{"GET /v1/overview", readers},
	{"GET /v1/live", readers},
	{"GET /v1/setup", readers},
	{"GET /v1/queues", readers},
	{"GET /v1/handlers", readers + " deploy"},
	{"GET /v1/runs", readers},
	{"GET /v1/runs?here=true", readers},
	{"GET /v1/runs?queue=foreign", "read operate"},
	{"GET /v1/history?by=queue,job", readers},
	{"GET /v1/usage?by=queue,job,customer", readers},
	{"GET /v1/customers", readers},
	{"GET /v1/customers/acme", operators},
	{"GET /v1/logs", operators},
	{"GET /v1/logs?queue=foreign", "operate"},
	{"GET /v1/logs?job=theirs", "operate queue"},
	{"GET /v1/waiting", readers},
	{"GET /v1/waiting?job=theirs", "read operate queue"},
	{"GET /v1/problems", readers},
	{"GET /v1/causes", readers},
	{"GET /v1/schedules", readers},
	{"GET /v1/messages/q-mine-done", readers + " send"},
	{"GET /v1/messages/q-theirs-dead?queue=q", readers + " send"},
	{"GET /v1/messages/q-mine-done?queue=q&wait=30s", readers + " send"},
	{"GET /v1/messages/q-theirs-done?queue=q&job=theirs&wait=30s", "send read operate queue"},
	{"GET /v1/messages/foreign-mine-dead", readers + " send"},
	{"GET /v1/messages/foreign-mine-dead?queue=foreign", "send read operate"},
	{"GET /v1/messages/q-mine-done/calls?queue=q&job=mine", operators},
	{"GET /v1/messages/q-theirs-done/calls?queue=q&job=mine", "operate queue"},
	{"GET /v1/queues/q/messages", readers},
	{"GET /v1/queues/q/messages?job=theirs", "read operate queue"},
	{"GET /v1/queues/foreign/messages", "read operate"},
	{"GET /v1/queues/q/dead", readers},
	{"GET /v1/queues/q/dead/THEIRS", readers},
	{"GET /v1/queues/foreign/dead", "read operate"},

	{"POST /v1/queues/q/jobs/mine 0", senders},
	{"POST /v1/queues/q/jobs/theirs 0", "send queue"},
	{"POST /v1/queues/foreign/jobs/mine 0", "send"},
	{`POST /v1/queues/q/messages {"messages":[{"job":"mine"}]}`, senders},
	{`POST /v1/queues/q/messages {"messages":[{"job":"mine"},{"job":"theirs"}]}`, "send queue"},
	{`POST /v1/queues/q/messages {"messages":[{"job":"mine","headers":{"guesthand-job":["theirs"]}}]}`, "send queue"},
	{"POST /v1/queues/q/signals/go", "send operate queue"},
	{"POST /v1/queues/q/messages/q-mine-later/cancel", operators + " send"},
	{"POST /v1/queues/q/messages/q-theirs-later/cancel", "send operate queue"},
	{"POST /v1/queues/q/messages/q-mine-later/promote", operators},
	{"POST /v1/queues/q/messages/q-theirs-later/promote", "operate queue"},

	{`POST /v1/cohorts {"queue":"q"}`, "send queue"},
	{`POST /v1/cohorts {"queue":"foreign"}`, "send"},
	{"GET /v1/cohorts", readers},
	{"GET /v1/cohorts/COHORT", "send read operate queue"},
	{"GET /v1/cohorts/COHORT/members", "send read operate queue"},
	{`POST /v1/cohorts/COHORT/messages {"messages":[{"job":"mine"}]}`, "send queue"},
	{"POST /v1/cohorts/COHORT/seal", "send operate queue"},
	{"POST /v1/cohorts/COHORT/cancel", "send operate queue"},
	{`POST /v1/cohorts/COHORT/messages {"queue":"foreign","messages":[{"job":"mine"}]}`, "send"},
	{"DELETE /v1/cohorts/ENDED", "operate queue"},

	{`POST /v1/batches {"verb":"drop","queue":"foreign","wait":"1m"}`, "operate"},
	{`POST /v1/batches {"verb":"drop","queue":"q","cause":"none"}`, operators},
	{`POST /v1/batches {"verb":"drop","queue":"q","job":"theirs","cause":"none"}`, "operate queue"},
	{"GET /v1/batches", readers},
	{"GET /v1/batches/none/letters", operators},
	{"DELETE /v1/batches/none", operators},
	{"POST /v1/queues/q/dead/MINE/replay", operators},
	{"DELETE /v1/queues/q/dead/THEIRS", "operate queue"},
	{"POST /v1/queues/q/pause?job=mine", operators},
	{"POST /v1/queues/q/pause", "operate queue"},
	{"POST /v1/queues/q/resume", "operate queue"},
	{"POST /v1/schedules/yearly/run", operators},
	{"POST /v1/reload", "operate"},
	{"POST /v1/rekey", "operate"},
	{"GET /v1/handlers/mine/versions/1/module", "deploy queue job"},
	{"GET /v1/handlers/theirs/versions/1/module", "deploy"},
	{"GET /v1/handlers/mine/versions/1/sidecar", "deploy queue job"},
	{"GET /v1/handlers/theirs/versions/1/sidecar", "deploy"},
	{"GET /v1/handlers/mine/settings", "deploy queue job"},
	{"GET /v1/handlers/theirs/settings", "deploy"},
	{"GET /v1/handlers/mine/records", "queue job"},
	{"GET /v1/handlers/theirs/records", ""},
	{"PUT /v1/handlers/mine", "deploy queue job"},
	{"PUT /v1/handlers/theirs", "deploy"},
	{"GET /v1/handlers/mine/versions", readers + " deploy"},
	{"GET /v1/handlers/theirs/versions", "read operate deploy queue"},
	{"GET /v1/handlers/absent/versions", "read operate deploy"},
	{"POST /v1/handlers/mine/versions", "deploy queue job"},
	{"POST /v1/handlers/theirs/versions", "deploy"},
	{`POST /v1/handlers/mine/rollback {"version":"1"}`, "deploy queue job"},
	{"POST /v1/handlers/theirs/rollback", "deploy"},
	{"POST /v1/handlers/mine/canary/accept", "deploy queue job"},
	{"POST /v1/handlers/theirs/canary/accept", "deploy"},
	{"POST /v1/handlers/mine/canary/reject", "deploy queue job"},
	{"POST /v1/handlers/theirs/canary/reject", "deploy"},
	{`POST /v1/handlers/mine/secrets {"delete":["A"]}`, "deploy queue job"},
	{"POST /v1/handlers/theirs/secrets", "deploy"},
	{"DELETE /v1/handlers/mine", "deploy queue job"},
	{"DELETE /v1/handlers/theirs", "deploy"},
}

// hidden must never appear in an answer to a token.
var hidden = map[string][]string{
	"read": {private}, "deploy": {private}, "send": {"|" + private},
	"queue": {`"foreign"`}, "job": {`"foreign"`, `"theirs"`},
}

// endedCohort returns the id of a cohort in q that has ended.
func (g guarded) endedCohort() string {
	c, err := g.Client().OpenCohort(g.T.Context(), host.NewCohort{Queue: "q"})
	check(g.T, err)
	check(g.T, errorOf(g.Client().SealCohort(g.T.Context(), c.ID)))
	return c.ID
}

// openCohort returns the id of an open cohort in q, with a private result and a dead letter.
func (g guarded) openCohort() string {
	ctx := g.T.Context()
	c, err := g.Client().OpenCohort(ctx, host.NewCohort{Queue: "q"})
	check(g.T, err)
	check(g.T, errorOf(g.Client().AddMembers(ctx, c.ID, host.NewMembers{Queue: "q", Messages: []drivers.Message{
		{Job: "mine", Payload: []byte("headers"), Headers: drivers.Header{"X-Account": {private}}},
		{Job: "mine", Payload: []byte("12;out of tea")},
	}})))
	hosttest.Eventually(g.T, sitetest.Patience, "the end of both members", func() bool {
		now, err := g.Client().Cohort(ctx, c.ID)
		return err == nil && now.Succeeded == 1 && now.Dead == 1
	})
	return c.ID
}

// Each token may make only its requests, and all answers agree with the OpenAPI document.
func TestEveryRouteWithEveryToken(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	g.ExpectError("plugin refused")
	api := g.document()
	letters := g.Dead("q")
	names := strings.NewReplacer("COHORT", g.openCohort(), "ENDED", g.endedCohort(),
		"MINE", sitetest.Of(letters, "q-mine-dead")[0].Entry, "THEIRS", sitetest.Of(letters, "q-theirs-dead")[0].Entry)
	for _, right := range rights {
		// The narrow tokens come first, before another one has removed what the request is about.
		for _, token := range slices.Backward(append(slices.Clone(tokenNames), "wrong")) {
			status, answer := g.ask(token, names.Replace(right.request))
			api.expectDescribed(t, right.request, status, answer)
			allowed := token == "admin" || slices.Contains(strings.Fields(right.allowed), token)
			refused := status == http.StatusUnauthorized || status == http.StatusForbidden
			if allowed == refused || (status == http.StatusUnauthorized && token != "wrong") {
				t.Errorf("%s with token %s: status %d, want allowed = %v: %s", right.request, token, status, allowed, answer)
			}
			for _, text := range hidden[token] {
				if allowed && strings.Contains(answer, text) {
					t.Errorf("%s shows %s to token %s: %s", right.request, text, token, answer)
				}
			}
		}
	}
	for pattern, op := range api.untried {
		t.Logf("the table of rights lacks %s, so its roles come from the document", pattern)
		request := guessed(pattern, "q", "mine")
		for _, token := range []string{"send", "read", "operate", "deploy"} {
			status, answer := g.ask(token, request)
			api.expectDescribed(t, request, status, answer)
			allowed := slices.Contains(op.Roles, token) || strings.Contains(pattern, " /webhooks/") ||
				(token == "operate" && slices.Contains(op.Roles, "read"))
			shows := slices.ContainsFunc(hidden[token], func(text string) bool { return strings.Contains(answer, text) })
			if allowed == (status == http.StatusForbidden) || shows {
				t.Errorf("%s with token %s: status %d, want allowed = %v, and nothing hidden: %s", request, token, status, allowed, answer)
			}
		}
	}
}

func TestTokensSeeTheirPart(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	for _, tc := range []struct{ token, request, want string }{
		{"send", "GET /v1/messages/q-mine-done", private},
		{"read", "GET /v1/queues/q/dead", "out of tea"},
		{"operate", "GET /v1/queues/q/dead", "|" + private},
		{"job", "GET /v1/queues/q/dead", "|" + private},
		{"job", "GET /v1/logs?lines=1", "q-mine"},
		{"job", "GET /v1/runs?limit=1", "q-mine"},
		{"queue", "GET /v1/history?by=queue", `"success":2`},
		{"job", "GET /v1/usage?since=1h", `"job":"mine"`},
		{"queue", "GET /v1/waiting", "q-theirs-later"},
		{"queue", "POST /v1/schedules/yearly/run", "not found"},
	} {
		if _, answer := g.ask(tc.token, tc.request); !strings.Contains(answer, tc.want) {
			t.Errorf("%s with token %s = %s, want %s", tc.request, tc.token, answer, tc.want)
		}
	}
	if out := g.Shell("guesthand send q mine --payload 0 --wait --host http://"+g.address, "GUESTHAND_TOKEN=send"); out != "attempt 1" {
		t.Errorf("send --wait with token send printed %q, want the result", out)
	}
	g.expect("send", "POST /v1/queues/q/signals/"+private, http.StatusOK)
	batch, err := g.Client().StartBatch(t.Context(), "drop", host.Selection{Queue: "foreign"}, time.Minute)
	check(t, err)
	g.expect("queue", "GET /v1/batches/"+batch.ID+"/letters", http.StatusNotFound)
	g.expect("queue", "DELETE /v1/batches/"+batch.ID, http.StatusNotFound)
	g.expect("operate", "DELETE /v1/batches/"+batch.ID, http.StatusOK)
	g.process.WaitFor(`"token":"[socket]","method":"POST","path":"/v1/batches"`)
	g.process.WaitFor(`"verb":"drop","queue":"foreign","batch":"` + batch.ID)
	g.process.WaitFor(`"token":"operate","method":"DELETE","path":"/v1/batches/` + batch.ID + `","status":200`)
	if lines := g.process.Find(2, `"token":"send"`); len(lines) != 1 || strings.Contains(lines[0], private) {
		t.Errorf("the log has %q, want only the signal, without its name", lines)
	}
}

func TestTokensChangeWithReload(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	reload := func(config string) {
		g.Write("config.toml", config)
		check(t, errorOf(g.Client().Reload(t.Context())))
	}
	stream := g.open("read", "GET /v1/live")
	defer stream.Body.Close()
	old, next := fmt.Sprintf(tokensConfig, g.address), `next = { token = "env:next", roles = ["read"] }`
	g.expect("next", "GET /v1/queues", http.StatusUnauthorized)
	reload(old + next)
	g.expect("next", "GET /v1/queues", http.StatusOK)
	g.expect("read", "GET /v1/queues", http.StatusOK)

	reload(strings.Replace(old, "\nread = ", "\n# ", 1) + next)
	g.expect("read", "GET /v1/queues", http.StatusUnauthorized)
	check(t, errorOf(io.ReadAll(stream.Body))) // the host ends it

	// The address stays open until a restart, so it keeps its tokens.
	queues, _, _ := strings.Cut(old, "[admin]")
	reload(queues + "[admin]\nlisten = \"none\"\n")
	g.expect("wrong", "GET /v1/queues", http.StatusUnauthorized)
}

// changingButtons lists the buttons and links that are not known to be harmless.
const changingButtons = `[...document.querySelectorAll('main button, main a[href^="#/send"], aside button, nav a[href="#/send"]')]
	.filter((e) => e.checkVisibility() && !e.hasAttribute('aria-expanded') && !e.hasAttribute('aria-pressed'))
	.map((e) => e.innerText).filter((text) => !/^(Copy (id|link)|Search|Find|Reload|Show)/.test(text))`

func TestPageShowsWhatTheTokenMayDo(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	g.expect("admin", "POST /v1/queues/q/pause?job=theirs", http.StatusOK)
	cohort := g.openCohort()
	b := sitetest.Browse(t, "http://"+g.address+"/")
	signIn := func(token string) {
		b.Until("document.querySelector('#token').open")
		sitetest.Do(b, chromedp.SetValue("#token-value", token))
		b.Press("#token button")
	}
	tour := func() (buttons []string, text string) {
		for _, view := range []struct{ hash, shows string }{
			{"#/handlers", "theirs"}, {"#/runs", "out of tea"}, {"#/waiting", "mine"}, {"#/dead", "out of tea"}, {"#/dead/q", "Oldest first"},
			{"#/runs/q-mine-dead", "Payload"}, {"#/runs/q-mine-done", "Result"}, {"#/runs/q-mine-later", "Attempt 1"},
			{"#/cohorts", "open"}, {"#/cohorts/" + cohort, "open"},
			{"#/schedules", "yearly"}, {"#/send", ""}, {"#/setup", "foreign"}, {"#/overview", "out of tea"},
		} {
			b.Open(view.hash)
			b.Until(fmt.Sprintf("'#' + drawn === %q && view.ariaBusy === 'false'", view.hash))
			b.Sees(view.shows)
			buttons = append(buttons, sitetest.Do(b, chromedp.Evaluate[[]string](changingButtons))...)
			text += sitetest.Do(b, chromedp.Evaluate[string]("view.textContent"))
		}
		return buttons, text
	}
	signIn("send")
	b.Sees("needs the role read")
	signIn("read")
	if buttons, text := tour(); len(buttons) > 0 || strings.Contains(text, private) {
		t.Errorf("a reading token gets the buttons %q, want none, and no %s in: %s", buttons, private, text)
	}

	// An open page follows a reload.
	g.Write("config.toml", strings.Replace(fmt.Sprintf(tokensConfig, g.address), `["read"]`, `["operate"]`, 1))
	g.expect("admin", "POST /v1/reload", http.StatusOK)
	b.Sees("Replay")
	buttons, text := tour()
	if !slices.Contains(buttons, "Drop") || slices.Contains(buttons, "Send") || !strings.Contains(text, private) {
		t.Errorf("an operator gets the buttons %q, want Drop but not Send, and %s in: %s", buttons, private, text)
	}
}
