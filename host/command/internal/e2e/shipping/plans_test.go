package shipping_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

func TestExampleOfAProduct(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("no python3 here")
	}
	requests := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		requests <- fmt.Sprint(r.Header.Get("Authorization"), " ", string(body), " ", err)
	}))
	defer server.Close()
	address := drivertest.FreeAddress(t)
	local := strings.NewReplacer("127.0.0.1:7070", address, "https://api.acme.example", server.URL,
		`allow = ["*"]`, fmt.Sprintf(`allow = [%q], allow_private = ["127.0.0.1"]`, server.URL))
	file := func(name string) string {
		return local.Replace(string(sitetest.TreeFile(t, "plugins/examples/customers/"+name)))
	}
	s := sitetest.New(t, file("config.toml"))
	s.ExpectError("plugin refused", "could not apply a change")
	if err := os.Mkdir(filepath.Join(s.Dir, "acme"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"product.py", "acme/handler.js", "acme/handler.toml"} {
		s.Write(name, file(name))
	}
	s.Write(".env", "STORE_KEY=the-key-of-this-test\nGUESTHAND_TOKEN=product")
	s.Start()
	s.Must("sdk", "--lang", "python")
	product := func(env, args string, wants ...string) {
		t.Helper()
		got := s.Shell(env+" python3 product.py "+args, "GUESTHAND_TOKEN=product", "GUESTHAND_URL=http://"+address)
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Fatalf("product.py %s printed %q, want %q in it", args, got, want)
			}
		}
	}
	refused := func(args, want string) {
		t.Helper()
		product("!", args+" 2>&1", want)
	}
	forwarded := func(number int, key string) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, "a request to the customer's server", func() bool { return len(requests) > 0 })
		if got, want := <-requests, fmt.Sprintf(`Bearer %s {"number":%d,"event":"paid"} <nil>`, key, number); got != want {
			t.Errorf("the customer's server got %q, want %q", got, want)
		}
	}
	event := func(number int, key string) {
		t.Helper()
		product("", "event acme paid", fmt.Sprint("forwarded event ", number))
		forwarded(number, key)
	}
	product("API_KEY=first", "signup acme ./acme", "version 1 of hook-acme serves")
	product("", "draft acme ./acme", "success forwarded event 1\nPOST "+server.URL)
	event(1, "first")
	product("API_KEY=second", "rotate acme", "API_KEY")
	event(2, "second")
	product("", "report acme", "plan basic, active, 0 waiting", "the server has event 2\nthis month: 2 runs")
	s.Says("versions hook-acme", 0, "plan basic, customer acme, secrets: API_KEY")
	s.Says("check", 0, "plans.basic", "hook-acme (deployed)")

	// The handler cannot start with so little memory, and must not go on with the memory that it had.
	s.Write("config.toml", strings.Replace(file("config.toml"), "[plans.basic]", "[plans.basic]\nmemory = '64KiB'", 1))
	s.Says("reload", sitetest.ExitNotFine, "hook-acme")
	hosttest.Eventually(t, sitetest.Patience, "the handler to stop", func() bool { return s.Handler("hook-acme").State == plugindir.Broken })
	s.Write("config.toml", file("config.toml"))
	s.Must("reload")
	event(3, "second")

	product("", "daily acme Asia/Tokyo", "T06:00:00+09:00")

	// An upgrade allows a second schedule and a longer timeout, and keeps the secret and the stored count.
	s.Write("acme/handler.toml", strings.Replace(file("acme/handler.toml"), `"5s"`, `"30s"`, 1))
	refused("publish acme ./acme", "more than plan basic allows")
	refused("weekly acme Asia/Tokyo", "basic")
	product("", "plan acme pro", "hook-acme: from basic to pro")
	product("", "publish acme ./acme", "hook-acme serves")
	s.Write("acme/handler.toml", file("acme/handler.toml"))
	product("", "weekly acme Asia/Tokyo", "T06:00:00+09:00")
	event(4, "second")

	product("", "unpaid acme", "paused")
	product("", "enqueue acme paid", "sent: ")
	// These names differ from acme only in what a job's name cannot have. Each customer gets its own handler, secret and count,
	// and its event overtakes the one that waits.
	for _, customer := range []string{"ACME", "Acme", "acme@"} {
		product("API_KEY="+customer, "signup "+customer+" ./acme", "version 1 of hook-acme")
		product("", "event "+customer+" paid", "forwarded event 1")
		forwarded(1, customer)
	}
	product("", "daily acme@ Asia/Tokyo", "T06:00:00+09:00")
	product("", "report acme", "plan pro, paused, 1 waiting")
	if len(requests) > 0 {
		t.Fatalf("the server of a paused customer got %q, want no request", <-requests)
	}
	product("", "paid acme", "resumed")
	forwarded(5, "second")

	downgrade := []string{"hook-acme: from pro to basic", "lowered: timeout", "held: week-hook-acme"}
	product("", "preview acme basic", downgrade...)
	product("", "report acme", "plan pro, active")
	product("", "plan acme basic", downgrade...)
	product("", "report acme", "plan basic, active")
	s.Says("schedules show week-hook-acme", 0, "held")
	event(6, "second")

	product("", "holdings acme", "to erase: hook-acme\nsecrets: 1, values: 1, schedules: 2")
	product("", "leave acme", "erased: hook-acme")
	s.Says("schedules show day-hook-acme", sitetest.ExitNotFine, "no such schedule")
	product("API_KEY=third", "signup acme ./acme", "hook-acme serves")
	event(1, "third")
}

// Each token's value is its name.
const planTokensConfig = `
[brokers.b]
driver = "embedded"
[store]
handlers = true
key = "env:key"
[queues.q]
broker = "b"
[plans.basic]
timeout = "10s"
[plans.gold]
[admin]
listen = %q
[admin.tokens]
prefix = { token = "env:prefix", roles = ["send", "operate", "deploy"], queues = ["q/billing-*"] }
plan = { token = "env:plan", roles = ["send", "operate", "deploy"], plans = ["basic"] }
product = { token = "env:product", roles = ["send", "operate", "deploy"], plans = ["basic"], customer = "*" }
acme = { token = "env:acme", roles = ["send", "operate", "deploy"], plans = ["basic"], queues = ["q/billing-*"], customer = "acme" }
`

func TestTokensForPlansAndPrefixes(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(planTokensConfig, address))
	s.ExpectError("plugin refused")
	s.Restless("delayed messages stay")
	s.Write(".env", "key=the-key-of-this-test\nprefix=prefix\nplan=plan\nacme=acme\nproduct=product")
	s.Puppet("billing-core")
	s.Write("m.wasm", string(hosttest.Puppet(t)))
	s.Start()
	s.AwaitLoaded("billing-core")
	s.Shell("guesthand deploy m.wasm --job billing-acme --plan basic --host http://"+address, "GUESTHAND_TOKEN=acme")
	s.Must("deploy", "m.wasm", "--job", "billing-globex", "--plan", "basic", "--customer", "globex")
	s.Must("deploy", "m.wasm", "--job", "billing-gold", "--plan", "gold", "--customer", "acme")
	s.Must("deploy", "m.wasm", "--job", "shop-acme", "--plan", "basic", "--customer", "acme")
	s.Write("much.toml", "timeout = '11s'")
	s.Says("deploy m.wasm --job much --plan basic --sidecar much.toml", sitetest.ExitNotFine, `timeout: "11s" is more than plan basic allows`)
	s.Says("secrets billing-acme --secret KEY=value", sitetest.ExitUsage, "takes only a name")
	s.Write("key.txt", "sesame\n")
	s.Says("secrets billing-acme --secret-file KEY=key.txt --json", 0, `"secrets":["KEY"]`)

	ask := func(token, request string) (int, string) {
		t.Helper()
		method, rest, _ := strings.Cut(request, " ")
		path, body, _ := strings.Cut(rest, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return res.StatusCode, string(text)
	}
	jobs := []string{"billing-acme", "billing-core", "billing-globex", "billing-gold", "shop-acme"}
	own := map[string]string{"prefix": "billing-acme billing-core billing-globex billing-gold", "plan": "billing-acme billing-globex shop-acme",
		"product": "billing-acme billing-globex shop-acme", "acme": "billing-acme"}
	for _, job := range jobs {
		s.SendAll("q", []drivers.Message{{ID: job + "-dead", Job: job, Payload: []byte("12")}, {ID: job + "-later", Job: job, Payload: []byte("11 3600000|0")}})
	}
	hosttest.Eventually(t, sitetest.Patience, "all runs", func() bool { return len(s.Runs()) == 2*len(jobs) && len(s.Dead("q")) == len(jobs) })

	for token, reach := range own {
		for _, path := range []string{"runs", "waiting", "history?by=job", "queues/q/dead", "handlers", "overview", "setup", "usage?by=job",
			"handlers?search=-&after=a&limit=9"} {
			status, answer := ask(token, "GET /v1/"+path)
			for _, job := range jobs {
				if shown, want := strings.Contains(answer, job), strings.Contains(reach, job); shown != want {
					t.Errorf("/v1/%s shows %s to token %s: %v, want %v; status %d: %.300s", path, job, token, shown, want, status, answer)
				}
			}
		}
		want := fmt.Sprintf(`"permanent":%d`, len(strings.Fields(reach)))
		if _, answer := ask(token, "GET /v1/history?by=queue"); !strings.Contains(answer, want) {
			t.Errorf("the history of token %s is %s, want %s", token, answer, want)
		}
		for _, job := range jobs {
			allowed := strings.Contains(reach, job)
			if _, answer := ask(token, "GET /v1/messages/"+job+"-dead"); strings.Contains(answer, `"state":"dead"`) != allowed {
				t.Errorf("token %s asks for a message of %s, and gets %s; want to see it: %v", token, job, answer, allowed)
			}
			for _, request := range []string{"GET /v1/runs?job=JOB", "GET /v1/handlers/JOB/versions", "POST /v1/queues/q/jobs/JOB?delay=1h 0",
				"POST /v1/handlers/JOB/rollback", `POST /v1/handlers/JOB/secrets {"delete":["A"]}`, "POST /v1/queues/q/resume?job=JOB"} {
				if status, answer := ask(token, strings.ReplaceAll(request, "JOB", job)); (status != http.StatusForbidden) != allowed {
					t.Errorf("%s of %s with token %s: status %d, want allowed = %v: %s", request, job, token, status, allowed, answer)
				}
			}
		}
	}
	for request, want := range map[string]int{
		"PUT /v1/handlers/billing-acme": http.StatusForbidden, "POST /v1/queues/q/pause": http.StatusForbidden,
		"DELETE /v1/handlers/billing-core": http.StatusForbidden, "POST /v1/queues/q/messages/billing-core-later/cancel": http.StatusForbidden,
		"POST /v1/queues/q/messages/billing-acme-later/cancel": http.StatusOK,

		"GET /v1/runs?customer=globex":                      http.StatusForbidden,
		"POST /v1/queues/q/jobs/billing-acme?priority=high": http.StatusForbidden,

		`POST /v1/queues/q/messages {"messages":[{"job":"billing-acme","headers":{"guesthand-priority":["high"]}}]}`: http.StatusForbidden,
		`POST /v1/queues/q/messages {"messages":[{"job":"billing-acme","headers":{"guesthand-reply-to":["a.b"]}}]}`:  http.StatusForbidden,
		`POST /v1/queues/q/messages {"messages":[{"job":"billing-acme","headers":{"customer":["acme","forged"]}}]}`:  http.StatusBadRequest,
	} {
		if status, answer := ask("acme", request); status != want {
			t.Errorf("%s: status %d, want %d: %s", request, status, want, answer)
		}
	}

	ask("acme", "POST /v1/queues/q/jobs/billing-acme headers")
	hosttest.Eventually(t, sitetest.Patience, "the run", func() bool { return len(s.Runs("--outcome", "success")) == 1 })
	if run := s.Runs("--outcome", "success")[0]; run.Customer != "acme" || !strings.Contains(string(run.Result), "Customer=acme") {
		t.Errorf("the run has the customer %q and the headers %q, want acme in both", run.Customer, run.Result)
	}
	s.Must("send", "q", "billing-globex", "--payload", "0", "--wait")
	hosttest.Eventually(t, sitetest.Patience, "the run of globex", func() bool { return len(s.Runs("--outcome", "success")) == 2 })
	if _, answer := ask("acme", "GET /v1/runs?limit=1"); !strings.Contains(answer, "billing-acme") {
		t.Errorf("after a run of another customer, the newest run of acme is %s, want one of billing-acme", answer)
	}
}

const followUpsConfig = `
[brokers.b]
driver = "embedded"
[store]
handlers = true
key = "env:key"
[queues.q]
broker = "b"
[plans.basic]
send = ["q", "q/notify"]
[admin]
listen = "none"
`

func TestFollowUpsBelongToTheCustomer(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, followUpsConfig)
	s.Write(".env", "key=the-key-of-this-test")
	s.Write("sender.js", `export default (m) => guesthand.send({ queue: "q", job: m.text, payload: "0" });`)
	s.Must("build", "sender.js")
	s.Write("m.wasm", string(hosttest.Puppet(t)))
	s.Puppet("notify")
	s.Puppet("private")
	s.Start()
	s.Must("deploy", "sender.wasm", "--plan", "basic", "--customer", "acme")
	s.Must("deploy", "m.wasm", "--job", "mine", "--plan", "basic", "--customer", "acme")
	s.Must("deploy", "m.wasm", "--job", "theirs", "--plan", "basic", "--customer", "globex")
	for _, job := range []string{"theirs", "private"} {
		s.Says("send q sender --wait --payload "+job, sitetest.ExitNotFine, "is not a handler of the customer acme")
	}
	s.Says("send q sender --payload mine --header Customer=globex", sitetest.ExitUsage, `but the message names "globex"`)
	for _, job := range []string{"mine", "notify"} {
		s.Must("send", "q", "sender", "--wait", "--payload", job)
		hosttest.Eventually(t, sitetest.Patience, "the run of "+job, func() bool { return len(s.Runs("--job", job)) == 1 })
		if got := s.Runs("--job", job)[0].Customer; got != "acme" {
			t.Errorf("the follow-up message for %s has the customer %q, want acme", job, got)
		}
	}
}
