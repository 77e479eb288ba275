package authoring_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The start rehearses the calls of an SDK that guesthand does not know, and no message can tell.
func TestFirstUseOfAnyPythonSDK(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		fmt.Fprintf(w, `{"token": "real", "id": %q}`, r.Header.Get("Authorization"))
	}))
	t.Cleanup(web.Close)
	folder, err := filepath.Abs("testdata/python/sdk")
	if err != nil {
		t.Fatal(err)
	}
	s := sitetest.New(t, sitetest.TCPQueue+fmt.Sprintf(`[handlers.job]
start_timeout = "5m"
config = { URL = %q }
secrets = { KEY = "file:key" }
http = { allow = [%[1]q], allow_private = ["127.0.0.1"] }
`, web.URL))
	s.Write("key", "for-messages")
	build := s.Command("build", folder+"/job/job.py", "-o", s.Plugin("job.wasm"))
	build.Env = append(build.Env, "PYTHONPATH="+folder+"/packages")
	said, err := build.CombinedOutput()
	for _, want := range []string{"orders.create at job.py:30: it would run <lambda> of job.py", "shop.with_id reads random numbers",
		"shop.with_time reads the clock", "shop.with_secret reads a secret", "in_background at job.py:53", "the class count could not be undone"} {
		if err != nil || strings.Count(string(said), want) != 1 {
			t.Errorf("build ends with %v, and does not say %q once:\n%s", err, want, said)
		}
	}
	host := s.Start()
	wantResults(s, "job", map[string]string{
		"state":     "([], None, 0, 0, False, None, {}, [], {}, [], ['plugin']) []",
		"order":     "('real for-messages', {'closure': 1}) []",
		"with_hook": "('real for-messages', ['tea']) []",
		"awaited":   "True 3",
		"secret":    "for-messages ['shop.with_secret']",
		"effects":   "('x', 0) []",
		"odd_state": "('real', 'real', 'real', 'real', 'real', 17, True, b'logo', ['once'], 1, 'for-messages') ['shop.half']",
	})
	if got := requests.Load(); got != 9 {
		t.Errorf("the server has got %d requests, want the 9 of the messages", got)
	}
	first, second := strings.Split(s.SendAndWait("job", "own_values"), ", "), strings.Split(s.SendAndWait("job", "own_values"), ", ")
	for i, name := range []string{"a global's id", "a property's id", "a property's time", "a module's id", "a module's time"} {
		if first[i] == second[i] {
			t.Errorf("two messages share %s: %s", name, first[i])
		}
	}
	if odd := host.Find(3, "must start an instance", "could not prepare", "ordering cake\",\"job\":\"job\",\"id\":\"\""); len(odd) > 0 {
		t.Errorf("the host logs %q", odd)
	}
}

func TestFirstUseOfAnyScriptSDK(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+patientScript+`secrets = { KEY = "file:key" }`)
	s.Write("key", "for-messages")
	files := map[string]string{"api": "0", "unused": "0", "random": "Math.random()", "id": "crypto.randomUUID()", "time": "new Date()",
		"secret": "require('./index').key()"}
	var getters string
	for name, value := range files {
		s.Write("node_modules/shop/"+name+".js", fmt.Sprintf("exports.value = %s; loaded.push(%q);", value, name))
		getters += fmt.Sprintf("get %s() { return require('./%[1]s') }\n", name)
	}
	s.Write("node_modules/shop/index.js", `globalThis.loaded = [];
		module.exports = class { static key() { return process.env.KEY } get orders() { return this.api }`+getters+"}")
	s.Write("script.js", `import Shop from "shop"; const c = new Shop();
		export default () => [[...loaded], c.orders.value, c.secret.value, c.random && c.id && c.time && loaded.length].join(" ")`)
	_, said, status := s.Do("build", "script.js")
	for _, want := range []string{"random uses Math.random", "id uses randomUUID", "time uses new Date()", "secret reads a secret"} {
		if status != 0 || !strings.Contains(said, want) {
			t.Errorf("build exits with %d, and does not say %q:\n%s", status, want, said)
		}
	}
	s.Says("invoke script.wasm", 0, "api 0 for-messages 5")
}

// A new version of an SDK can stop its preparation, or put off other work. A message's first call then does far more than its
// second.
func TestPreparedSDKs(t *testing.T) {
	t.Parallel()
	folders, err := filepath.Glob(sitetest.Provided(t, "GUESTHAND_TEST_NATIVE") + "/lib/*/site-packages") // for pydantic 2
	if err != nil {
		t.Fatal(err)
	}
	packages := strings.Join(append(folders, sitetest.Provided(t, "GUESTHAND_TEST_RANDOM_PIP")), ":")
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"id": "fine", "object": "customer", "MessageId": "fine", "content": [{"type": "text", "text": "fine"}],
			"usage": {"input_tokens": 1}, "choices": [{"index": 0, "message": {"role": "assistant", "content": "fine"}}]}`)
	}))
	t.Cleanup(web.Close)
	s := sitetest.New(t, sitetest.TCPQueue+fmt.Sprintf("[handlers.job]\nstart_timeout = '10m'\nmemory = '256MiB'\nconfig = { URL = %q }\n",
		web.URL)+sitetest.Allowing(web))
	s.PythonHandlers(usual+"sdks.py", packages, "job")
	host := s.Start()
	s.AwaitLoaded("job")
	for _, sdk := range []string{"anthropic", "boto3", "openai", "stripe"} {
		var first, second int
		got := s.SendAndWait("job", "with_"+sdk)
		if _, err := fmt.Sscanf(got, "fine %d %d", &first, &second); err != nil || first > 2*second {
			t.Errorf("with %s, the result and the function calls of the first and second use are %s, want fine and at most twice as many", sdk, got)
		}
		t.Log(sdk, got)
	}
	if odd := host.Find(3, "must start an instance", "could not prepare", "a preparation is left out"); len(odd) > 0 {
		t.Errorf("the host logs %q", odd)
	}
}
