package requeststest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/cmd/guesthand/bundle"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/records"
)

const mib = 1 << 20

func TestJavaScript(t *testing.T) {
	s, e, wasm := newServer(t), newEngine(t), must(bundle.Script("testdata/javascript/handler.js", false)).Module()
	h := s.start(t, e, wasm, "")
	h.tryClients(t, "fetch", "node:http")
	h.evaluate(t, [][2]string{
		{`const r = await fetch(base + "/redirect/301", { method: "PUT", body: "b" });
			return [r.redirected, r.clone().url, r.statusText, await r.text()]`, "true,BASE/echo,OK,PUT /echo b"},
		{`const r = await fetch(base + "/a/../b?q=Zürich#c\n"); return [r.redirected, r.url, await r.text()]`,
			"false,BASE/b?q=Z%C3%BCrich,GET /b?q=Z%C3%BCrich "},
		{`await fetch(new Request(base + "/redirect/302", { redirect: "error" }))`, "!the server redirects"},
		{`const body = (await fetch(base + "/file/90000000")).body.getReader(); // the run ends in the middle of it
			for (let n = 0; n < 1e6; ) n += (await body.read()).value.length`, "undefined"},
		{`await fetch(base, { redirect: "no" })`, "!redirect must be"},
		{`await fetch(base, { headers: { ":options": "raw" } })`, "!not a valid header"},
		{`return (await fetch(base + "/packed", { headers: { "Accept-Encoding": "gzip, br" } })).text()`, "plain"},
		{`return (await fetch(base + "/status/204")).body`, "null"},
		{`await (await fetch(base + "/chunks/9000000")).bytes()`, "!(http.response)"},
		{`const r = await fetch(base + "/chunks/900000"), c = r.clone();
			return [(await r.bytes()).length, (await c.bytes()).length]`, "900000,900000"},
		{`const r = await fetch(base); for await (const _ of r.body); await fetch(base, { method: "PUT", body: r.body })`,
			"!already been read"},
		{`await fetch(base, { method: "PUT", headers: { "Content-Length": 99 }, body: (await fetch(base)).body })`,
			"!shorter than its Content-Length"},
		{`const stop = new AbortController(), r = await fetch(base + "/events", stop);
			const name = r.text().catch((e) => e.name);
			stop.abort();
			return [await name, await (await fetch(base + "/left")).text()]`, "AbortError,left"},
		{`const copy = async () => fetch(base + "/sum", { method: "PUT", body: (await fetch(base + "/file/600000")).body });
			return [...new Set(await Promise.all(Array.from({ length: 20 }, async () => (await copy()).text())))]`,
			sum(file(600000), 600000)},
		{`return new Promise((end) => http.get("http://127.0.0.1:1").on("error", (e) => end(e.code)))`, "ECONNREFUSED"},
		{`const r = http.get(base + "/left", { timeout: 1 }).on("timeout", () => r.destroy());
			return new Promise((end) => r.on("error", (e) => end(e.code)))`, "ECONNRESET"},
		{`http.get(base, { agent: new http.Agent({ cert: "x" }) })`, "!cannot use cert"},
	})
	for lines, want := range map[string]string{
		`http.stream = "9MiB"`:                             "!(http.stream)",
		`http.response = "1MiB"`:                           "!(http.response)",
		`http.request = "1MiB"`:                            "!(http.request)",
		`http.calls = 1`:                                   "!(http.calls)",
		"http.request = \"1MiB\"\nhttp.stream = \"10MiB\"": "200|" + sum(file(10*mib), -1),
	} {
		h := s.start(t, e, wasm, lines)
		h.client = "fetch"
		h.expect(t, h.copy("chunks", 10*mib), want)
	}
}

// The next run must find the same times and the same order, although no journal has the calls for pieces.
func TestDurableUploadsRepeat(t *testing.T) {
	h := newServer(t).start(t, newEngine(t), guest.JavaScript("handler.js", []byte(`
		async function* pieces(n) {
			while (n--) yield* [new Uint8Array(600000), String(performance.now())];
		}
		export default async function (message) {
			const put = (n) => fetch(message.text + "/sum/" + n, { method: "PUT", body: pieces(n) });
			await put(0);
			await Promise.all([3, 4, 5].map(put));
		}`)), "")
	j := new(journal)
	for range 2 {
		h.expect(t, j.nextRun(engine.Input{Payload: []byte(h.url)}), "")
	}
	if made := h.requests.Load(); made != 4 {
		t.Errorf("two runs made %d requests", made)
	}
}

func TestPython(t *testing.T) {
	script := guest.PythonModule{Name: "handler", File: "handler.py", Source: must(os.ReadFile("testdata/python/handler.py"))}
	wasm := must(guest.Python(append([]guest.PythonModule{script}, must(guest.PythonSDK())...)))
	h := newServer(t).start(t, newEngine(t), wasm, "")
	h.tryClients(t, "http.client")
	h.evaluate(t, [][2]string{
		{`fetch(base + "/latin").text`, "Zürich"},
		{`fetch(base + "/?q=Zürich").text`, "GET /?q=Z%C3%BCrich "},
		{`fetch(base + "/redirect/302").url`, "BASE/echo"},
		{`fetch(base + "/redirect/302", follow_redirects=False).headers["location"]`, "/echo"},
		{`get(base + "/redirect/302").url`, "BASE/echo"},
		{`get(base + "/a/..//b|c").read()`, "b'GET /a/..//b|c '"},
		{`get(base + "/left", timeout=0.001)`, "!TimeoutError"},
		{`get("http://127.0.0.1:1")`, "!ConnectionRefusedError"},
	})
}

func TestGo(t *testing.T) {
	h := newServer(t).start(t, newEngine(t), goModule(t, "testdata/go"), "")
	h.tryClients(t, "net/http")
	h.evaluate(t, [][2]string{{"", "302 BASE/echo BASE/echo"}})
}

func (h handler) evaluate(t *testing.T, cases [][2]string) {
	t.Helper()
	for _, c := range cases {
		h.expect(t, h.input(task{Do: "evaluate", Body: c[0]}), c[1])
	}
}

func (h handler) copy(from string, size int) engine.Input {
	return h.input(task{Do: "copy", URL: fmt.Sprintf("/%s/%d", from, size), To: "/sum"})
}

func (h handler) tryClients(t *testing.T, clients ...string) {
	for _, h.client = range clients {
		t.Run(h.client+"/responses", h.responses)
		t.Run(h.client+"/streams", h.streams)
		t.Run(h.client+"/recorded", h.recorded)
		t.Run(h.client+"/durable", h.durable)
	}
}

func (h handler) responses(t *testing.T) {
	h.expect(t, h.input(task{Do: "ask", Method: "HEAD", URL: "/file/13"}), "200|13|")
	h.expect(t, h.input(task{Do: "ask", URL: "/redirect/302"}), "302|0|")
	h.expect(t, h.input(task{Do: "ask", Method: "PUT", URL: "/", Body: "b",
		Headers: map[string]string{"Expect": "100-continue"}}), "200|7|PUT / b")
	stored := fmt.Sprintf("200|%d|", len(packed))
	for _, b := range packed {
		stored += string(rune(b))
	}
	h.expect(t, h.input(task{Do: "ask", URL: "/packed", Headers: map[string]string{"Accept-Encoding": "identity"}}), stored)
}

func (h handler) streams(t *testing.T) {
	h.expect(t, h.input(task{Do: "listen", URL: "/events", To: "/next"}), "abc")
	h.expect(t, h.input(task{Do: "leave", URL: "/events", To: "/left"}), "left")
	for _, size := range []int{13, mib / 2, 70 * mib} { // the last is more than the handler's memory
		h.expect(t, h.copy("file", size), "200|"+sum(file(int64(size)), int64(size)))
	}
	h.expect(t, h.copy("chunks", mib+1), "200|"+sum(file(mib+1), mib+1))
	h.expect(t, h.copy("chunks", 9*mib), "200|"+sum(file(9*mib), -1))
	h.expect(t, h.copy("broken", 9*mib), "!not available")
}

func (h handler) recorded(t *testing.T) {
	in, want := h.copy("chunks", mib), "200|"+sum(file(mib), mib)
	in.Record = new(engine.Record)
	h.expect(t, in, want)
	again, made := in.Record.Input(), h.requests.Load()
	again.Record = new(engine.Record)
	h.expect(t, again, want)
	if changes := records.Compare(in.Record, again.Record); len(changes) > 0 || h.requests.Load() != made {
		t.Errorf("the replay made %d requests, and differs in %.200v", h.requests.Load()-made, changes)
	}
	for from, stated := range map[string]int64{"file": 9 * mib, "chunks": -1} {
		in = h.copy(from, 9*mib)
		in.Record = new(engine.Record)
		h.expect(t, in, "200|"+sum(file(9*mib), stated))
		if in.Record.Incomplete == "" {
			t.Errorf("%s: the record of a stream counts as complete", from)
		}
	}
}

// journal keeps steps as a store does.
type journal struct{ steps, past []engine.Step }

func (j *journal) Past() []engine.Step                            { return j.past }
func (j *journal) Add(s engine.Step, _ bool)                      { j.steps = append(j.steps, s) }
func (j *journal) Sync(context.Context) error                     { return nil }
func (j *journal) Signal(context.Context, string) ([]byte, error) { return nil, os.ErrNotExist }

func (j *journal) nextRun(in engine.Input) engine.Input {
	now := time.Now()
	run := &engine.RunStart{At: now.UnixNano(), Deadline: now.Add(time.Hour).UnixNano(), Secrets: "the same"}
	j.Add(engine.Step{Run: run}, false)
	j.past, in.Journal = nil, j
	must(0, json.Unmarshal(must(json.Marshal(j.steps)), &j.past))
	return in
}

func (h handler) durable(t *testing.T) {
	j, before := new(journal), h.requests.Load()
	for range 2 {
		h.expect(t, j.nextRun(h.copy("chunks", mib)), "200|"+sum(file(mib), mib))
	}
	if made := h.requests.Load() - before; made != 2 {
		t.Errorf("two runs made %d requests", made)
	}
	h.expect(t, new(journal).nextRun(h.copy("file", 9*mib)), "!a durable handler does not stream")
}
