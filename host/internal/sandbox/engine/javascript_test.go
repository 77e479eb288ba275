package engine_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// A promise that is not settled at the end of its run does not continue during another message, even if
// instances are reused. And a message object from an earlier run cannot be used.
func TestScriptLeavesNothingBehind(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	script := `let wake;
export default async function (message) {
  if (message.text === "first") {
    await new Promise((done) => { wake = done; });
    return "first";
  }
  if (wake) wake();
  await new Promise((done) => setTimeout(done, 1));
  throw guesthand.permanent("second");
}`
	m := load(t, e, sdk.JavaScript("h.js", []byte(script)), engine.Config{Instances: engine.Reuse})
	if r := run(m, "first"); r.End.Word() != "retry" {
		t.Fatalf("Run() = %+v, want a retry", r.End)
	}
	if r := run(m, "second"); r.End.Word() != "permanent" || r.End.Text != "second" {
		t.Errorf("%+v, result %q", r.End, r.Output)
	}

	script = `let wake, served = 0;
async function audit(who) {
  await new Promise((done) => { wake = done; });
  guesthand.log.info("audit of " + who);
}
export default async function (message) {
  served++;
  if (message.text === "forget") audit(message.text);
  else if (wake) wake();
  return String(served);
}`
	m = load(t, e, sdk.JavaScript("h.js", []byte(script)), engine.Config{Instances: engine.Reuse})
	for _, tt := range []struct{ payload, served string }{{"", "1"}, {"", "2"}, {"forget", "3"}, {"", "1"}, {"", "2"}} {
		if r, log := logged(m, tt.payload); string(r.Output) != tt.served || log != "" {
			t.Errorf("%q: served %s, want %s; log %s", tt.payload, r.Output, tt.served, log)
		}
	}
}

// Each waiting instance needs the memory that its message has written.
func TestScriptWritesFewPages(t *testing.T) {
	m := startedScript(t, "post.js", scriptPost)
	r := run(m, scriptOrder)
	if pages := int(engine.Written(m)) / os.Getpagesize(); r.End.Word() != "success" || pages > 20 {
		t.Errorf("%+v, %d pages", r.End, pages)
	}
}

// The collector frees large values that refer to each other, and keeps what objects of the start refer to.
func TestScriptCollectsGarbage(t *testing.T) {
	script := `const kept = { list: [] }, weak = new WeakMap();
export default function () {
  for (let i = 0; i < 200; i++) {
    const circle = { data: new Uint8Array(1 << 20), kept };
    circle.self = circle;
    kept["n" + i] = { i, kept };
    weak.set(kept, { i });
    delete kept["n" + (i - 2)];
  }
  kept.list.push(kept.n198.i + weak.get(kept).i);
  return kept.list;
}`
	e := cachingEngine(t, engine.Options{})
	for mode, want := range map[engine.Instances]string{engine.Fresh: "[397]", engine.Reuse: "[397,397]"} {
		m := started(t, e, sdk.JavaScript("h.js", []byte(script)), engine.Config{Instances: mode})
		run(m, "")
		if r := run(m, ""); string(r.Output) != want {
			t.Errorf("%s: %+v, result %s", mode, r.End, r.Output)
		}
	}
}

func TestScriptFetch(t *testing.T) {
	header := http.Header{"Set-Cookie": {"a=1", "b=2"}, "X-Empty": {""}}
	w := &web{response: &egress.Response{Status: 200, Header: header, Body: []byte("\ufeff[1]")}}
	script := `const u = "https://a.example/";
export default (message) => eval(message.text).catch((e) => e.name);`
	m := started(t, cachingEngine(t, engine.Options{}), sdk.JavaScript("h.js", []byte(script)), engine.Config{HTTP: w})
	for _, tt := range []struct{ code, sent, result string }{
		{`fetch(u, null).then((r) => r.json())`, "GET map[] ", "[1]"},
		{`fetch(new Request(u)).then((r) => [...r.clone().headers].join(" "))`,
			"GET map[] ", "set-cookie,a=1 set-cookie,b=2 x-empty,"},
		{`fetch(u, { method: "put", body: "a", headers: { "content-TYPE": "b" } }).then((r) => r.ok)`,
			"PUT map[Content-Type:[b]] a", "true"},
		{`fetch(new Request(u, { method: "POST", body: { a: 1 } }), { method: "PUT" }).then((r) => r.ok)`,
			`PUT map[Content-Type:[application/json]] {"a":1}`, "true"},
		{`const b = Uint8Array.of(97, 98), p = fetch(u, { method: "POST", body: new DataView(b.buffer, 1) });
		  b.fill(0); p.then((r) => r.ok)`, "POST map[] b", "true"},
		{`const c = new AbortController(), p = fetch(u, c); c.abort(); p`, "", "AbortError"},
		{`fetch(u + "\nA: b")`, "", "HostError"},
		{`fetch(u, { headers: { a: "b\nC: d" } })`, "", "TypeError"},
		{`fetch(u, { headers: [["a: b", "c"]] })`, "", "TypeError"},
		{`fetch(u, { method: "GET https://b.example/?" })`, "", "TypeError"},
	} {
		w.asked = nil
		r, sent := run(m, tt.code), ""
		for _, a := range w.asked {
			sent += fmt.Sprintf("%s %v %s", a.Method, a.Header, a.Body)
		}
		if sent != tt.sent || string(r.Output) != tt.result {
			t.Errorf("%s: sent %q, result %q, %+v", tt.code, sent, r.Output, r.End)
		}
	}
}

func TestScriptExplainsItself(t *testing.T) {
	m := startedScript(t, "h.js", `class Own extends Error {}
const own = () => { throw new Own("a"); }, deep = (n) => n && 1 + deep(n - 1);
export default (message) => eval(message.text);`)
	for _, tt := range []struct{ code, text, log string }{
		{`own()`, "a at own (h.js:2)", ""},
		{`deep(1800)`, "", ""},
		{`deep(-1)`, "InternalError: stack overflow at deep (h.js:2)", ""},
		{`void Promise.reject("lost")`, "a promise that nothing awaited has failed: lost", ""},
		{`Promise.reject("lost"); throw "own"`, "own", "nothing awaited has failed: lost"},
		{`throw { code: 404, message: "no such user" }`, "no such user", ""},
		{`throw { code: 404 }`, `{"code":404}`, ""},
		{`try { Math.nope(1) } catch (e) { throw e.stack.split("\n")[0] }`, "TypeError: nope is not a function", ""},
		{`try { message.text() } catch (e) { throw e.message }`, "text is not a function, but a property: use it without ()", ""},
		{`try { [message.id.length, message.bytes()] } catch (e) { throw e.message }`, "bytes is not a function, but a property: use it without ()", ""},
		{`try { message.headers(message.header("a"), [own.n += 1]) } catch (e) { throw e.message }`, "headers is not a function", ""},
		{`try { message.json(message["te" + "xt"]()) } catch (e) { throw e.message }`, "not a function", ""},
		{`Promise.reject("caught").catch(() => void AbortSignal.timeout(1000))`, "", ""},
		{`fetch("https://a.example/"); throw "own"`, "own", "not sent, because nothing awaited them: 1"},
		{`console.log(new Map([[1, new Set([2])]]))`, "", "[[1,[2]]]"},
	} {
		r, log := logged(m, tt.code)
		silent := tt.text == "" && tt.log == ""
		if r.End.Text != tt.text || !strings.Contains(log, tt.log) || silent && log != "" || strings.Contains(log, "guesthand:") {
			t.Errorf("%s: %+v, log %.500s", tt.code, r.End, log)
		}
	}
}

func TestScriptSucceedsOnlyWithItsWork(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	w := &web{response: &egress.Response{Status: 500}}
	script := `const u = "https://a.example/"; export default (message) => eval(message.text);`
	m := started(t, e, sdk.JavaScript("h.js", []byte(script)), engine.Config{HTTP: w})
	for _, tt := range []struct {
		code, outcome, text string
		requests            int
	}{
		{`new Error("returned")`, "retry", "returned", 0},
		{`Promise.resolve(new Error("a", { cause: guesthand.permanent("b") }))`, "permanent", "a: b", 0},
		{`(async function* () {})()`, "permanent", "a generator", 0},
		{`() => {}`, "permanent", "a function", 0},
		{`fetch(u)`, "retry", "the server answered 500", 1},
		{`queueMicrotask(() => { throw "early" }); (async () => { for (const n of "12345") await n })()`, "retry", "early", 0},
		{`[1].forEach(async () => { await fetch(u); await fetch(u) }); void setInterval(() => {}, 1e6)`, "success", "", 2},
		{`[1].forEach(async () => (await fetch(u)).check())`, "retry", "nothing awaited has failed", 1},
		{`new Worker("a.js")`, "retry", "'Worker' is not defined, because handlers do not have it", 0},
	} {
		w.asked = nil
		r := run(m, tt.code)
		if r.End.Word() != tt.outcome || !strings.Contains(r.End.Text, tt.text) || len(w.asked) != tt.requests {
			t.Errorf("%s: %+v after %d requests", tt.code, r.End, len(w.asked))
		}
	}
	m = load(t, e, sdk.JavaScript("h.js", []byte(`export default async function* () {}`)), engine.Config{})
	if err := m.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "is a generator") {
		t.Errorf("the start of a generator: %v", err)
	}
}

const unusable = "the handler has done its work, but its result cannot be used"

// A retry would repeat the handler's requests, and end in the same way.
func TestScriptWithAResultThatCannotBeWritten(t *testing.T) {
	m := startedScript(t, "h.js", `export default (message) => eval(message.text);`)
	for code, cause := range map[string]string{
		`({ total: 1n })`: "BigInt",
		`Promise.resolve("x".repeat(1 + (1 << 20)))`: "the limit of result is 1 MiB",
	} {
		if r := run(m, code); r.End.Word() != "permanent" || !strings.HasPrefix(r.End.Text, unusable) || !strings.Contains(r.End.Text, cause) {
			t.Errorf("%s: Run() = %+v, want a permanent failure with %q", code, r.End, cause)
		}
	}
}
