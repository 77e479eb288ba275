package sending_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// zebra is in every name and in all data that the limited tokens must not get. The job zebra shares the queue shared with
// the token "job". The jobs mine and stores also run in the queue zebras.
const isolationConfig = `
[brokers.b]
driver = "memory"
[queues.shared]
broker = "b"
[queues.listed]
broker = "b"
serves = ["mine", "stores"]
[queues.open]
broker = "b"
[queues.zebras]
broker = "b"
[queues.zebra-unready]
broker = "b"
handler = "zebra-broken"
[handlers.zebra]
http = { allow = ["hooks.zebra.example"] }
[handlers.stores]
kv = {}
record = { share = 1.0 }
[schedules.zebra]
cron = "0 0 1 1 *"
queue = "shared"
job = "zebra"
[admin]
listen = %q
token = "env:admin"
[admin.tokens]
job = { token = "env:job", roles = ["send", "operate", "deploy"], queues = ["shared/mine", "shared/stores"] }
listed = { token = "env:listed", roles = ["send", "operate"], queues = ["listed"] }
open = { token = "env:open", roles = ["send", "operate"], queues = ["open"] }
`

// ownQueue has the queue of each limited token.
var ownQueue = map[string]string{"job": "shared", "listed": "listed", "open": "open"}

// sendThree sends messages that succeed, die and wait, with these words as their ids.
func (g guarded) sendThree(queue, job, prefix, data string) {
	headers := drivers.Header{"X-Data": {data}}
	runs := len(g.Runs())
	g.SendAll(queue, []drivers.Message{
		{ID: prefix + "done", Job: job, Payload: []byte("headers"), Headers: headers},
		{ID: prefix + "dead", Job: job, Payload: []byte("12;" + data), Headers: headers},
		{ID: prefix + "later", Job: job, Payload: []byte("11 3600000|0"), Headers: headers},
		{ID: prefix + "calls", Job: "stores", Payload: []byte(hosttest.Op('p', "key-"+strings.Repeat(data, strings.Count(queue, "zebra")), 0, "1"))},
	})
	hosttest.Eventually(g.T, sitetest.Patience, "the runs of "+queue+"/"+job, func() bool { return len(g.Runs()) == runs+4 })
}

// startIsolated returns a host with the messages of all parties, and the names that only the host can choose.
func startIsolated(t *testing.T) (guarded, *strings.Replacer) {
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(isolationConfig, address))
	s.ExpectError("plugin refused")
	s.Restless("delayed messages stay")
	s.Write(".env", "admin=admin\njob=job\nlisted=listed\nopen=open\n")
	s.Puppet("mine")
	s.Puppet("zebra")
	s.Puppet("zebra-pauses")
	s.Effects("stores")
	s.Put("zebra-broken.wasm", []byte("\x00asm\x02\x00\x00\x00"))
	g := guarded{s, s.Start(), address}
	for _, job := range []string{"mine", "zebra", "zebra-pauses", "stores"} {
		s.AwaitLoaded(job)
	}
	g.sendThree("shared", "zebra", "", "zebra-before") // others have the ids first, and last
	for _, queue := range ownQueue {
		g.sendThree(queue, "mine", "", "own-data")
	}
	for _, prefix := range []string{"", "only-"} {
		g.sendThree("shared", "zebra", prefix, "zebra-data")
		g.sendThree("zebras", "mine", prefix, "zebra-data")
	}
	s.SendTo("zebras", "zebra-pauses", "14 3600000")
	g.expect("admin", "POST /v1/queues/shared/pause?job=zebra", http.StatusOK)
	cohort, err := s.Client().OpenCohort(t.Context(), host.NewCohort{Queue: "zebras", CohortSettings: host.CohortSettings{Name: "zebra"}})
	check(t, err)
	batch, err := s.Client().StartBatch(t.Context(), host.Drop, host.Selection{Queue: "zebras"}, time.Minute)
	check(t, err)
	hosttest.Eventually(t, sitetest.Patience, "the causes of all dead letters", func() bool {
		_, overview := g.ask("admin", "GET /v1/overview")
		return strings.Count(overview, `"kind":"dead"`) >= 5 && strings.Contains(overview, `"by_handler":true`)
	})
	return g, strings.NewReplacer("COHORT", cohort.ID, "BATCH", batch.ID, "ENTRY", sitetest.Of(s.Dead("shared"), "only-dead")[0].Entry)
}

// until matches a time that the host computes anew for each answer.
var until = regexp.MustCompile(`"until":"[^"]*"`)

// ofOthers returns the state of all that the limited tokens must not change.
func (g guarded) ofOthers() string {
	var all strings.Builder
	for _, path := range []string{"runs?job=zebra", "runs?queue=zebras", "waiting?job=zebra", "waiting?queue=zebras",
		"queues/zebras/dead", "cohorts"} {
		status, answer := g.ask("admin", "GET /v1/"+path)
		if status != http.StatusOK || !strings.Contains(answer, "zebra") {
			g.T.Fatalf("GET /v1/%s = %d %s, want something of zebra", path, status, answer)
		}
		for item := range strings.SplitSeq(answer, `{"id":`) {
			if strings.Contains(item, "zebra") {
				fmt.Fprintln(&all, path, until.ReplaceAllString(strings.TrimRight(item, ",]}\n"), ""))
			}
		}
	}
	for _, l := range g.Dead("shared") {
		if l.Job == "zebra" {
			fmt.Fprintln(&all, "dead", l.Entry)
		}
	}
	for _, p := range g.Queue("shared").Pauses {
		if strings.HasPrefix(p.Job, "zebra") {
			fmt.Fprintln(&all, "pause", p.Job)
		}
	}
	batches, err := g.Client().Batches(g.T.Context())
	check(g.T, err)
	for _, b := range batches {
		if b.Queue == "zebras" {
			fmt.Fprintln(&all, "batch", b.State)
		}
	}
	fmt.Fprintln(&all, "handler", g.Handler("zebra").Digest, g.Handler("zebra").Error)
	return all.String()
}

// isolationRequests has the requests for the routes. QUEUE is the token's own queue, and ID each id of the messages. OTHER is zebra, and then a
// name that nobody has. Those with a * would use the reach of a queue that lists no jobs.
var isolationRequests = []string{
	"GET /", "GET /healthz", "GET /readyz", "GET /v1/token", "GET /v1/openapi.json", "GET /metrics", "GET /v1/hosts",
	"GET /v1/overview", "GET /v1/live", "GET /v1/setup", "GET /v1/queues", "GET /v1/handlers", "GET /v1/problems",
	"GET /v1/schedules", "GET /v1/batches", "GET /v1/cohorts",
	"GET /v1/causes", "GET /v1/causes?queue=QUEUE", "GET /v1/causes?queue=OTHERs",
	"GET /v1/history", "GET /v1/history?by=time,queue,job", "GET /v1/history?job=OTHER", "GET /v1/history?queue=OTHERs",
	"GET /v1/usage", "GET /v1/usage?by=queue,job,customer", "GET /v1/usage?job=OTHER", "GET /v1/usage?queue=OTHERs",
	"GET /v1/runs", "GET /v1/runs?here=true", "GET /v1/runs?id=ID", "GET /v1/runs?job=mine", "GET /v1/runs?job=OTHER",
	"GET /v1/runs?queue=OTHERs", "GET /v1/runs?text=OTHER", "GET /v1/runs?end=dead",
	"GET /v1/logs", "GET /v1/logs?id=ID", "GET /v1/logs?job=OTHER", "GET /v1/logs?queue=OTHERs", "GET /v1/logs?lines=1&level=error",
	"GET /v1/waiting", "GET /v1/waiting?here=true", "GET /v1/waiting?id=ID", "GET /v1/waiting?job=OTHER",
	"GET /v1/messages/ID", "GET /v1/messages/ID?queue=QUEUE", "GET /v1/messages/ID?queue=OTHERs", "GET /v1/messages/ID?strict=true",
	"GET /v1/messages/ID?wait=20ms", "GET /v1/messages/ID?queue=QUEUE&wait=20ms", "GET /v1/messages/ID?queue=QUEUE&job=OTHER",
	"GET /v1/messages/ID/calls?queue=QUEUE&job=mine", "GET /v1/messages/ID/calls?queue=QUEUE&job=stores",
	"GET /v1/messages/ID/calls?queue=QUEUE&job=OTHER", "GET /v1/messages/ID/calls?queue=OTHERs&job=stores",
	"GET /v1/queues/QUEUE/messages", "GET /v1/queues/QUEUE/messages?job=OTHER", "GET /v1/queues/OTHERs/messages",
	"GET /v1/queues/QUEUE/dead", "GET /v1/queues/QUEUE/dead/ID", "GET /v1/queues/shared/dead/ENTRY", "GET /v1/queues/OTHERs/dead",
	"GET /v1/cohorts/COHORT", "GET /v1/cohorts/COHORT/members", "GET /v1/batches/BATCH/letters",

	"POST /v1/queues/QUEUE/jobs/OTHER 0 *", "POST /v1/queues/OTHERs/jobs/mine 0",
	`POST /v1/queues/QUEUE/messages {"messages":[{"id":"done","job":"OTHER"}]} *`,
	"POST /v1/queues/QUEUE/messages/ID/promote", "POST /v1/queues/QUEUE/messages/ID/promote?job=OTHER",
	"POST /v1/queues/QUEUE/messages/ID/cancel", "POST /v1/queues/QUEUE/messages/ID/cancel?job=OTHER",
	"POST /v1/queues/OTHERs/messages/ID/cancel", "POST /v1/queues/OTHERs/signals/go",
	"POST /v1/queues/QUEUE/dead/ID/replay", "POST /v1/queues/shared/dead/ENTRY/replay",
	"DELETE /v1/queues/QUEUE/dead/ID", "DELETE /v1/queues/shared/dead/ENTRY",
	`POST /v1/cohorts {"queue":"OTHERs"}`, `POST /v1/cohorts {"queue":"QUEUE","then":{"job":"OTHER"}} *`,
	`POST /v1/cohorts/COHORT/messages {"queue":"QUEUE","messages":[{"job":"mine"}]}`,
	"POST /v1/cohorts/COHORT/seal", "POST /v1/cohorts/COHORT/cancel", "DELETE /v1/cohorts/COHORT",
	`POST /v1/batches {"verb":"drop","queue":"OTHERs"}`, `POST /v1/batches {"verb":"drop","queue":"QUEUE"}`, "DELETE /v1/batches/BATCH",
	"POST /v1/queues/OTHERs/pause", "POST /v1/queues/shared/resume?job=OTHER",
	"POST /v1/queues/QUEUE/resume?job=OTHER-pauses *", "POST /v1/queues/QUEUE/resume *",
	"POST /v1/schedules/OTHER/run", "POST /v1/reload", "PUT /v1/handlers/OTHER",
	"GET /v1/handlers/mine/versions", "GET /v1/handlers/OTHER/versions", "POST /v1/handlers/OTHER/versions", "POST /v1/handlers/OTHER/rollback",
	"POST /v1/handlers/OTHER/canary/accept", "POST /v1/handlers/OTHER/canary/reject", "DELETE /v1/handlers/OTHER",
	"POST /v1/handlers/OTHER/secrets", "GET /v1/handlers/OTHER/versions/1/module", "GET /v1/handlers/OTHER/versions/1/sidecar",
	"POST /v1/rekey",
	"GET /v1/customers", "GET /v1/customers?job=OTHER", "GET /v1/customers/OTHER", "POST /v1/customers/OTHER/pause",
	"POST /v1/customers/OTHER/resume", "POST /v1/customers/OTHER/replay",
	"GET /v1/handlers/OTHER/values", "GET /v1/handlers/OTHER/value?key=k", "DELETE /v1/handlers/OTHER/value?key=k",
}

// A limited token gets no byte of the names and data of others, cannot tell which names they have, and changes nothing of theirs.
func TestLimitedTokensAreIsolated(t *testing.T) {
	t.Parallel()
	g, chosen := startIsolated(t)
	api := g.document() // the server makes it from its table of routes
	before := g.ofOthers()
	for _, row := range isolationRequests {
		row, reaches := strings.CutSuffix(chosen.Replace(row), " *")
		ids := []string{""}
		if strings.Contains(row, "ID") {
			ids = strings.Fields("done dead later calls only-done only-dead only-later only-calls")
		}
		for token, queue := range ownQueue {
			for _, id := range ids {
				if !reaches || token != "open" {
					g.expectNothingOfOthers(api, token, strings.NewReplacer("QUEUE", queue, "ID", id).Replace(row))
				}
			}
		}
	}
	for pattern := range api.untried {
		t.Logf("isolationRequests lacks %s, so its requests are guessed", pattern)
		for token, queue := range ownQueue {
			for _, request := range []string{guessed(pattern, queue, "OTHER"), guessed(pattern, "OTHERs", "mine"), guessed(pattern, queue, "mine")} {
				withoutQuery, _, _ := strings.Cut(request, "?")
				g.expectNothingOfOthers(api, token, request)
				g.expectNothingOfOthers(api, token, withoutQuery)
			}
		}
	}
	for _, queue := range []string{"shared", "zebras"} { // what a request has started comes before these
		g.Ran(g.SendTo(queue, "stores", ""))
	}
	after := g.ofOthers()
	for line := range strings.Lines(before) {
		if !strings.Contains(after, line) {
			t.Errorf("the requests have changed or removed %sothers now have:\n%s", line, after)
		}
	}
	if got, want := strings.Count(after, "\n"), strings.Count(before, "\n")+1; got != want {
		t.Errorf("others have %d things, want %d with the last run:\n%s", got, want, after)
	}
}

func (g guarded) expectNothingOfOthers(api *document, token, row string) {
	t := g.T.(*testing.T)
	request := strings.ReplaceAll(row, "OTHER", "zebra")
	status, answer := g.ask(token, request)
	api.expectDescribed(t, request, status, answer)
	if strings.Contains(row, "OTHER") { // an error may repeat the name
		nobodys, answerOfNobody := g.ask(token, strings.ReplaceAll(row, "OTHER", "nobody"))
		if answer = strings.ReplaceAll(answer, "zebra", "nobody"); nobodys != status || (status >= 400 && answer != answerOfNobody) ||
			strings.Count(answer, "nobody") != strings.Count(answerOfNobody, "nobody") {
			t.Errorf("%s with token %s = %d %s, but for a name that nobody has %d %s", request, token, status, answer, nobodys, answerOfNobody)
		}
		answer = answerOfNobody
	}
	if strings.Contains(answer, "zebra") || status >= http.StatusInternalServerError && row != "GET /readyz" {
		t.Errorf("%s with token %s = %d %s, want nothing of zebra", request, token, status, answer)
	}
	if !strings.Contains(row, "only-") {
		return
	}
	// Only others have these ids, except that of a message for stores.
	unused, answerOfUnused := g.ask(token, strings.NewReplacer("OTHER", "nobody", "only-", "none-").Replace(row))
	answer = timeOfAnswer.ReplaceAllString(answer, "")
	answerOfUnused = timeOfAnswer.ReplaceAllString(answerOfUnused, "")
	if !strings.Contains(row, "only-calls") && (unused != status || strings.ReplaceAll(answerOfUnused, "none-", "only-") != answer) {
		t.Errorf("%s with token %s = %d %s, but for an unused id %d %s", request, token, status, answer, unused, answerOfUnused)
	}
}

var timeOfAnswer = regexp.MustCompile(`"now":"[^"]*"`)

func TestLimitedTokensKeepTheirOwn(t *testing.T) {
	t.Parallel()
	g, _ := startIsolated(t)
	for token, queue := range ownQueue {
		for request, want := range map[string]string{
			"GET /v1/handlers": `"job":"mine"`, "GET /v1/setup": `"job":"stores"`, "GET /v1/overview": `"serving":[{"job":"mine"`,
			"GET /v1/messages/done?queue=QUEUE&wait=30s":          "own-data",
			"GET /v1/messages/calls/calls?queue=QUEUE&job=stores": "kv_put",
			"GET /v1/messages/done/calls?queue=QUEUE&job=mine":    `"items":[]`,
			"GET /v1/queues/QUEUE/dead/dead":                      "own-data",
		} {
			request = strings.ReplaceAll(request, "QUEUE", queue)
			if status, answer := g.ask(token, request); status != http.StatusOK || !strings.Contains(answer, want) {
				t.Errorf("%s with token %s = %d %s, want %s", request, token, status, answer, want)
			}
		}
	}
}
