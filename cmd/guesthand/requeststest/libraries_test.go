package requeststest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/cmd/guesthand/bundle"
)

func provided(t *testing.T, variable string) string {
	if os.Getenv(variable) == "" {
		t.Skip(variable + " is not set: make test-all installs real libraries if it finds Node with npm, and Python with pip")
	}
	return os.Getenv(variable)
}

func TestLibrariesOfJavaScript(t *testing.T) {
	packages, dir := provided(t, "GUESTHAND_TEST_HTTP_NPM"), t.TempDir()
	must(0, os.CopyFS(dir, os.DirFS("testdata/javascript")))
	must(0, os.Symlink(filepath.Join(packages, "node_modules"), filepath.Join(dir, "node_modules")))
	h := newServer(t).start(t, newEngine(t), must(bundle.Script(filepath.Join(dir, "libraries.js"), true)).Module(), "")
	h.tryClients(t, "axios")
	h.evaluate(t, [][2]string{
		{`return (await axios.put(base + "/redirect/307", "b")).data`, "PUT /echo b"},
		{`return (await axios(base + "/packed")).data`, "plain"},
		{`return axios(base + "/status/404").catch((e) => e.response.statusText)`, "Not Found"},
		{`return axios(base + "/left", { timeout: 1 }).catch((e) => e.code)`, "ECONNABORTED"},
		{`return got.post(base + "/redirect/307", { json: [1] }).text()`, "POST /echo [1]"},
		{`return got(base + "/packed").text()`, "plain"},
		{`return (await got(base + "/chunks/900000").buffer()).length`, "900000"},
		{`return (await nodeFetch(base + "/redirect/302")).url`, "BASE/echo"},
		{`return (await nodeFetch(base + "/packed")).text()`, "plain"},
		{`return (await (await nodeFetch(base + "/chunks/900000")).arrayBuffer()).byteLength`, "900000"},
		{`return (await createClient({ url: base }).query({ query: "SELECT 1", query_id: "q", format: "CSV" })).text()`,
			"POST /?query_id=q&default_format=CSV SELECT 1"},
	})
}

func TestLibrariesOfPython(t *testing.T) {
	wasm := built(t, "PYTHONPATH="+provided(t, "GUESTHAND_TEST_HTTP_PIP"),
		"go", "run", "..", "build", "testdata/python/libraries.py", "-o", "OUT")
	h := newServer(t).start(t, newEngine(t), must(os.ReadFile(wasm)), "")
	h.tryClients(t, "requests", "httpx")
	h.evaluate(t, [][2]string{
		{`(r := requests.get(base + "/redirect/302")).url, r.history`, "('BASE/echo', [<Response [302]>])"},
		{`requests.get(base + "/packed").text + httpx.get(base + "/packed").text`, "plainplain"},
		{`requests.get(base + "/left", timeout=0.001)`, "!ReadTimeout"},
		{`httpx.get(base + "/redirect/302", follow_redirects=True).url`, "BASE/echo"},
		{`httpx.get("http://127.0.0.1:1")`, "!ConnectError"},
		{`failure(httpx.get, "http://me:secret@127.0.0.1:1/a?secret")`, "ConnectError: GET http://127.0.0.1:1/...: not available"},
		{`"secret" in failure(with_urllib, "http://127.0.0.1:1/secret?secret")`, "False"},
		{`with_contexts(base)`, "{'plain'}"},
		{`retried(httpx.Client(transport=httpx.HTTPTransport(retries=2)).get)`, "('ConnectError', True)"},
		{`retried(lambda url: asyncio.run(httpx2.AsyncClient(transport=httpx2.AsyncHTTPTransport(retries=2)).get(url)))`,
			"('ConnectError', True)"},
		{`asyncio.run(together(base))`, "abc"},
		{`asyncio.run(copy(base, "/file/70000000"))`, sum(file(70_000_000), -1)},
		{`asyncio.run(httpx.AsyncClient(timeout=0.001).get(base + "/left"))`, "!ReadTimeout"},
	})
}

func TestAiohttp(t *testing.T) {
	wasm := built(t, "PYTHONPATH="+provided(t, "GUESTHAND_TEST_USUAL"),
		"go", "run", "..", "build", "testdata/python/with_aiohttp.py", "--no-start", "-o", "OUT")
	newServer(t).start(t, newEngine(t), must(os.ReadFile(wasm)), "").evaluate(t, [][2]string{
		{`text("/redirect/307", "POST", json=[1])`, "POST /echo [1]"},
		{`text("/echo", "PUT", data=b"b", expect100=True)`, "PUT /echo b"},
		{`text("/packed")`, "plain"},
		{`text("/status/404", raise_for_status=True)`, "!ClientResponseError"},
		{`together("/events", "/next", "/next", "/next")`, "abc"},
		{`together(*["/packed"] * 40)`, strings.Repeat("plain", 40)},
		{`copy("/file/70000000")`, sum(file(70_000_000), -1)},
		{`text("/left", timeout=aiohttp.ClientTimeout(0.01))`, "!TimeoutError"},
		{`text("/", base="http://127.0.0.1:1")`, "!ClientConnectorError"},
		{`text("/", base="http://other.example")`, "!http.allow"},
		{`text("/echo", proxy=task["url"])`, "!cannot be a proxy"},
		{`text("/echo", ssl=aiohttp.Fingerprint(bytes(32)))`, "!cannot check a fingerprint"},
		{`session.ws_connect(task["url"])`, "!tcp.allow"},
	})
}
