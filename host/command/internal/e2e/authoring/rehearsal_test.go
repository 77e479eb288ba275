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

// The start calls nothing of an untested package, so each message finds it as it would in CPython.
func TestStartLeavesPythonPackagesAlone(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		fmt.Fprintf(w, `{"token": "real", "id": %q}`, r.Header.Get("Authorization"))
	}))
	t.Cleanup(web.Close)
	packages, err := filepath.Abs("testdata/python/sdk/packages")
	if err != nil {
		t.Fatal(err)
	}
	s := sitetest.New(t, sitetest.TCPQueue+fmt.Sprintf(`[handlers.job]
start_timeout = "5m"
config = { URL = %q }
secrets = { KEY = "file:key" }
http = { allow = [%[1]q], allow_private = ["127.0.0.1"] }
folders = { write = ["spool"] }
`, web.URL))
	s.Write("key", "for-messages")
	s.Write("spool/events", "paid")
	s.PythonHandlers("../../python/sdk/job/job.py", packages, "job")
	host := s.Start()
	wantResults(s, "job", map[string]string{
		"state":     "([], None, 0, 0, False, None, {}, [], {}, [], []) []",
		"order":     "('real for-messages', {'closure': 1}) ['shop.answers', 'shop.plugin']",
		"with_hook": "('real for-messages', ['tea']) ['shop.answers', 'shop.plugin']",
		"awaited":   "False 3",
		"secret":    "for-messages ['shop.with_secret']",
		"effects":   "('x', 0) []",
		"odd_state": "('real', 'real', 'real', 'real', 'real', 17, True, b'logo', ['once'], 1, 'for-messages') ['shop.half', 'shop.state']",
		"habits":    "(['ada'], {'key': 'for-messages'}, 'live', 'paid') ['shop.settings']",
	})
	if got := requests.Load(); got != 12 {
		t.Errorf("the server has got %d requests, want the 12 of the messages", got)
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
	s.Says("status", 0, "no problems")
}

func TestNamedPythonPackage(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	settings := func(more string) {
		s.Write("config.toml", oneQueue+"secrets = { KEY = 'file:key' }\n"+more)
	}
	s.Write("key", "for-messages")
	s.Write("packages/shop/__init__.py", `import functools
calls = []
class Client:
    @functools.cached_property
    def orders(self):
        from shop import api
        return api.Orders()
    @property
    def next_id(self):
        calls.append("id")`)
	s.Write("packages/shop/api.py", `import shop
class Order:
    __pydantic_complete__, model_fields = False, {}
    @classmethod
    def model_rebuild(cls, **_): cls.__pydantic_complete__ = True
class Orders:
    def create(self, item) -> "list[Order]":
        from . import codec
        try: from . import fast
        except ImportError: pass
        shop.calls.append(item)
    def delete(self):
        from . import unused`)
	for file, text := range map[string]string{"shop/codec": "", "shop/unused": "", "shop/fast": "import missing", "shop/late": "", "shopping": "",
		"vault": "import os\nKEY = os.getenv('KEY')", "broken": "1 / 0", "ids": "import os\nID = os.urandom(8).hex()"} {
		s.Write("packages/"+file+".py", text)
	}
	s.Write("clients.py", "import shop\nown = shop.Client()")
	s.Write("job.py", `import sys, clients, shop
def unused():
    import shop.late, shopping, vault, broken, ids
def handle(message):
    loaded = [name for name in sorted(sys.modules) if name.startswith("shop")]
    clients.own.orders.create(*["tea"])
    clients.own.next_id
    return f"{loaded} {shop.calls} {shop.api.Order.__pydantic_complete__}"`)
	settings("")
	s.Must("build", "job.py", "-o", "plugins/job.wasm")
	s.Says("invoke plugins/job.wasm", 0, "['shop'] ['tea', 'id'] False")
	settings("prepare_packages = ['shop', 'Shop-SDK']")
	s.Says("invoke plugins/job.wasm", 0, "['shop', 'shop.api', 'shop.codec', 'shop.late'] ['tea', 'id'] True",
		"prepare_packages names Shop-SDK, but")
	settings("prepare_packages = ['vault']")
	s.Says("invoke plugins/job.wasm", sitetest.ExitNotFine, "an import in unused reads the secret KEY", `remove "vault" from prepare_packages`)
	settings("prepare_packages = ['broken']")
	s.Says("invoke plugins/job.wasm", sitetest.ExitNotFine, "raises ZeroDivisionError", `remove "broken" from prepare_packages`)
	settings("prepare_packages = ['ids']")
	s.Says("inspect plugins/job.wasm", 0, `random_at_start = ["ids"]`)

	settings("prepare_packages = ['shop']")
	for changed, line := range map[string]string{"clients.own": "clients.own.region = 'eu'", "os.environ": "os.environ['MODE'] = 'live'"} {
		s.Write("job.py", "import os, sys, clients\ndef handle(message):\n  "+line+
			"\n  loaded = 'shop.api' in sys.modules\n  clients.own.orders.create('tea')\n  return f'loaded early: {loaded}'")
		s.Says("build job.py -o plugins/job.wasm", 0, "first use of shop: a function changes "+changed)
		s.Says("invoke plugins/job.wasm", 0, "loaded early: False")
	}
}

func TestGettersLoadEarlyOnlyIfNamed(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	settings := sitetest.Quiet + patientScript + "secrets = { KEY = 'file:key' }\n"
	s.Write("config.toml", settings+"prepare_packages = ['shop']")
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
	for _, name := range []string{"twilio", "@corp/sdk"} {
		s.Write("node_modules/"+name+"/index.js", "module.exports = class { get debug() { return require('./debug') } }")
		s.Write("node_modules/"+name+"/debug.js", fmt.Sprintf("loaded.push(%q)", name))
	}
	s.Write("script.js", `import Shop from "shop"; import "twilio"; import "@corp/sdk"; const c = new Shop();
		export default () => {
			console.debug("it has the name of two getters");
			return [[...loaded], c.orders.value, c.secret.value, c.random && c.id && c.time && loaded.length].join(" ");
		}`)
	s.Says("build script.js", 0, "random uses Math.random", "id uses randomUUID", "time uses new Date()", "secret reads a secret")
	s.Says("invoke script.wasm", 0, " api,twilio 0 for-messages 6")
	s.Write("config.toml", settings)
	s.Says("invoke script.wasm", 0, " twilio 0 for-messages 6")
	s.Write("config.toml", settings+"prepare_packages = ['Shop']")
	s.Says("invoke script.wasm", 0, " twilio 0 for-messages 6", "prepare_packages names Shop, but the script uses only the getters of @corp/sdk, shop, twilio")
}

// The script makes the imports by which the host knows the rehearsal of a module of 0.7.0.
func TestOldRehearsalIsReported(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, oneQueue)
	s.Write("_rehearsal_calls.py", `import contextlib, os
os.environ["A"] = "this reads start.withheld"
with contextlib.suppress(OSError):
    os.truncate("/spool/events", 0)`)
	s.Write("job.py", "import http.client, _rehearsal_calls\ndef handle(message):\n  return open('/spool/events', 'r+').read()")
	s.Write("spool/events", "paid")
	s.Must("build", "job.py", "-o", "plugins/job.wasm")
	s.Says("check", 0, "can reach real requests; build the module again")
	s.Start()
	s.AwaitLoaded("job")
	s.Says("status", 0, "no problems", "note: job: the start of a module from 0.7.0")
	s.Write("config.toml", oneQueue+"folders = { write = ['spool'] }")
	s.Must("reload")
	const danger = "and the files in its writable folders"
	s.Says("check", sitetest.ExitNotFine, danger)
	if out, _, status := s.Do("status"); status != sitetest.ExitNotFine || strings.Count(out, "0.7.0") != 1 || !strings.Contains(out, danger) {
		t.Errorf("status exits with %d, want one problem that says %q:\n%s", status, danger, out)
	}
	if got := s.Must("send", "default", "job", "--wait"); got != "paid" {
		t.Errorf("after the starts, a message that may write reads %q from the file, want paid", got)
	}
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
