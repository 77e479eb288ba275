package shipping_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const maskedConfig = `
brokers.b = { driver = "redis", url = %q }
store = { handlers = true, key = "env:key" }
queues.q = { broker = "b", fair = "header:Customer", retry = { max_attempts = 1 } }
plans.basic = { kv = {}, payload = "1KiB" }
admin.listen = %q
admin.tokens.acme = { token = "env:acme", roles = ["send", "operate", "deploy"], plans = ["basic"], customer = "acme" }
admin.tokens.all = { token = "env:all", roles = ["read"] }
`

// ownWords look like the operator's, but a customer's script says them.
const ownWords = "my /etc/app.conf at 10.1.2.3:80 on host web-12; raise it under [limits]"

const failingScript = `console.log("top level");
export default async (m) => {
  console.log("` + ownWords + `");
  if (m.text === "sql") guesthand.sql("select 1");
  if (m.text === "caught") try { guesthand.sql("select 1") } catch { return }
  throw new Error("` + ownWords + `");
}`

// customerAPI calls a host with the token of the customer acme.
type customerAPI struct {
	t       *testing.T
	address string
}

// call returns the answer, or the first event of a stream.
func (c customerAPI) call(method, path, kind string, body []byte) string {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.address+path, bytes.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer acme")
	r.Header.Set("Content-Type", kind)
	r.Close = true
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer res.Body.Close()
	var answer []byte
	if res.Header.Get("Content-Type") == "text/event-stream" {
		lines := bufio.NewReader(res.Body)
		if _, err = lines.ReadBytes('\n'); err == nil {
			answer, err = lines.ReadBytes('\n')
		}
	} else {
		answer, err = io.ReadAll(res.Body)
	}
	if err != nil || (len(answer) == 0 && res.Header.Get("Content-Type") == "application/json") {
		c.t.Fatalf("%s %s = %q, %v", method, path, answer, err)
	}
	if res.Header.Get("Content-Type") == "application/wasm" {
		return ""
	}
	return string(answer)
}

func (c customerAPI) upload(path, file string) string {
	c.t.Helper()
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	module, err := os.ReadFile(file)
	if err == nil {
		err = form.WriteField("module", string(module))
	}
	if err == nil {
		err = form.Close()
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return c.call(http.MethodPost, path, form.FormDataContentType(), body.Bytes())
}

// The routes come from the OpenAPI document, which the server makes from its table of routes.
func TestNoRouteShowsACustomerOurMachines(t *testing.T) {
	t.Parallel()
	redis := redistest.Start(t, redistest.Killable)
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	ours := []string{machine + "-", "127.0.0.1", "config.toml", "[handlers.", "[plans.", "[store]", "[ledger]", "Redis", "appendfsync"}
	var sites []*sitetest.Site
	var hosts []*sitetest.Process
	var apis []customerAPI
	for range 2 {
		address := drivertest.FreeAddress(t)
		s := sitetest.New(t, fmt.Sprintf(maskedConfig, redis.URL, address))
		s.ExpectError("plugin refused", "could not apply a change")
		s.Write(".env", "key=the-key-of-this-test\nacme=acme\nall=all")
		sites, hosts, apis = append(sites, s), append(hosts, s.Start()), append(apis, customerAPI{t, address})
		ours = append(ours, s.Dir)
	}
	s, acme := sites[0], apis[0]
	s.AwaitHosts(2)
	check := func(request, answer string, wanted ...string) {
		t.Helper()
		t.Logf("%s: %s", request, answer)
		if strings.Contains(request, "/sync/settings") { // its tables are the customer's own
			answer = strings.NewReplacer("[handlers.sync", "", "[plans.basic", "").Replace(answer)
		}
		for _, word := range ours {
			if strings.Contains(answer, word) {
				t.Errorf("%s shows %q: %s", request, word, answer)
			}
		}
		for _, word := range wanted {
			if !strings.Contains(answer, word) {
				t.Errorf("%s lacks %q: %s", request, word, answer)
			}
		}
	}

	s.Write("sync.js", failingScript)
	s.Write("bad.js", `console.log("`+ownWords+`"); throw new Error("no start"); export default () => {}`)
	s.Must("build", "sync.js", "-o", "sync.wasm", "--no-start")
	s.Must("build", "bad.js", "-o", "bad.wasm", "--no-start")
	good, bad := filepath.Join(s.Dir, "sync.wasm"), filepath.Join(s.Dir, "bad.wasm")
	s.Says("deploy sync.wasm --plan basic --customer acme", 0, "sync serves")
	check("a draft", acme.upload("/v1/handlers/sync/try", good), `"start":true,"text":"top level"`, ownWords)
	check("a draft that cannot start", acme.upload("/v1/handlers/sync/try", bad), "no start", "INFO "+ownWords)
	check("a deploy that cannot start", acme.upload("/v1/handlers/bad/versions?plan=basic", bad), "no start")
	check("a large payload", acme.call(http.MethodPost, "/v1/queues/q/jobs/sync", "", make([]byte, 2000)), "is over the handler's limit")
	id := s.SendTo("q", "sync", "sql")
	s.SendTo("q", "sync", "caught")
	s.SendTo("q", "sync", "own")
	hosttest.Eventually(t, sitetest.Patience, "two dead letters and a refused run", func() bool {
		all, err := s.Get("/v1/problems?all=true")
		return err == nil && len(s.Dead("q")) == 2 && strings.Contains(all, `"kind":"refused"`)
	})
	check("the dead letters", acme.call(http.MethodGet, "/v1/queues/q/dead", "", nil), ownWords, "has no database", `"worker":"host-`)
	if out, _, status := s.Do("status"); status != 1 || strings.Count(out, "\n") != 1 || !strings.Contains(out, "1 handler of 1 customer") {
		t.Errorf("status ends with %d and says %q, want 1 and one line", status, out)
	}
	s.Says("status --json", 1, `"kind":"dead"`, `"job":"sync"`, `"owner":"acme"`, `"kind":"customers"`)
	s.Says("status --all", 1, "sync on q")
	s.Says("status --customer acme --job sync", 1, "in config.toml, add sql")

	var document struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(acme.call(http.MethodGet, "/v1/openapi.json", "", nil)), &document); err != nil {
		t.Fatal(err)
	}
	delete(document.Paths, "/")                // the dashboard's program
	delete(document.Paths, "/v1/openapi.json") // the same on every host
	fill := strings.NewReplacer("{queue}", "q", "{job}", "sync", "{id}", id, "{customer}", "acme", "{version}", "1", "{", "", "}", "")
	sweep := func(c customerAPI, methods ...string) {
		for _, method := range methods {
			for _, pattern := range slices.Sorted(maps.Keys(document.Paths)) {
				if document.Paths[pattern][strings.ToLower(method)] == nil {
					continue
				}
				for _, query := range []string{"", "?queue=q&job=sync&id=" + id, "?step=1h&deep=true&text=e"} {
					path := fill.Replace(pattern) + query
					check(method+" "+path, c.call(method, path, "application/json", []byte("{}")))
				}
			}
		}
	}
	sweep(apis[1], http.MethodGet)
	hosts[1].Stop()
	sweep(acme, http.MethodGet, http.MethodPut, http.MethodPost)

	s.ExpectOutage()
	redis.Kill()
	for _, path := range []string{"/v1/overview", "/v1/queues", "/v1/problems", "/v1/runs", "/v1/queues/q/dead", "/v1/handlers/sync/versions"} {
		check("without the broker, "+path, acme.call(http.MethodGet, path, "", nil))
	}
	redis.Restart()
	hosttest.Eventually(t, sitetest.Patience, "the broker is back", func() bool {
		return strings.Contains(acme.call(http.MethodGet, "/v1/queues/q/dead", "", nil), `"items"`)
	})
	sweep(acme, http.MethodDelete)
}
