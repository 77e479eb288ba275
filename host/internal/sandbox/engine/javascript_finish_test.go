package engine_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

const unawaitingScript = `const post = (body) => fetch("https://a.example/", { method: "POST", body });
const sleep = (ms) => new Promise((wake) => setTimeout(wake, ms));
const every = (ms, call) => setInterval(call, ms);
export default async (message) => void await eval("(async () => {" + message.text + "})()");`

func TestScriptFinishesItsTimers(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	for _, mode := range []engine.Instances{engine.Fresh, engine.Reuse} {
		w := &web{response: &egress.Response{Status: 200}}
		m := started(t, e, sdk.JavaScript("h.js", []byte(unawaitingScript)), engine.Config{HTTP: w, Instances: mode})
		for _, tt := range []struct{ code, sent, failure, warning string }{
			{code: `setTimeout(post, 10, "a")`, sent: "a"},
			{code: `setImmediate(() => setImmediate(post, "a"))`, sent: "a"},
			{code: `(async () => { for (const c of "abc") await sleep(5).then(() => post(c)) })()`, sent: "abc"},
			{code: `setTimeout(post, 9000, "batch").unref()`, sent: "batch"},
			{code: `for (let i = 0; i < 5000; i++) setTimeout(() => {}, 9000).unref()`},
			{code: `await Promise.race([post("a"), sleep(2900).then(() => { throw "late" })])`, sent: "a"},
			{code: `AbortSignal.timeout(500).onabort = () => post("no")`},
			{code: `setTimeout(() => { throw "limit" }, 500)`, warning: "a timer has failed after the handler had returned: limit"},
			{code: `sleep(500).then(() => { throw "limit" })`, warning: "a timer has failed"},
			{code: `setTimeout(() => { throw "flush" }, 5)`, failure: "flush"},
			{code: `setTimeout(() => null.flush(), 500)`, failure: "TypeError"},
			{code: `setTimeout(async () => { await post("a"); throw "refused" }, 100)`, sent: "a", failure: "refused"},
			{code: `sleep(60e3).then(() => post("no"))`, warning: "dropped: a timer of 60000 ms, begun at h.js:2"},
			{code: `every(50, () => post("no")); sleep(500)`, warning: "dropped: an interval of 50 ms, begun at h.js:3"},
			{code: `(function spin() { setImmediate(spin) })()`, warning: "a timer of 0 ms"},
			{code: `(function beat() { setTimeout(beat, 70) })()`, warning: "a timer of 70 ms"},
			{code: `const t = setTimeout(() => post("a") && t.refresh(), 9000).unref()`, sent: "a", warning: "9000 ms"},
			{code: `setTimeout(post, 11, "no"); throw "own"`, failure: "own", warning: "a timer of 11 ms"},
		} {
			w.asked = nil
			r, log := logged(m, tt.code)
			sent := ""
			for _, request := range w.asked {
				sent += string(request.Body)
			}
			if sent != tt.sent || !mentions(r.End.Text, tt.failure) || !mentions(log, tt.warning) {
				t.Errorf("%s: sent %q, failure %q, log %q; want %+v", mode, sent, r.End.Text, log, tt)
			}
		}
	}
}

// mentions reports whether text has the part, or both are empty.
func mentions(text, part string) bool {
	return strings.Contains(text, part) && (part != "" || text == "")
}

// A run waits for a timer only if others could notice what it does.
func TestScriptRunsAheadOfIdleTimers(t *testing.T) {
	w := &web{response: &egress.Response{Status: 200}}
	m := started(t, cachingEngine(t, engine.Options{}), sdk.JavaScript("h.js", []byte(unawaitingScript)), engine.Config{HTTP: w})
	for code, want := range map[string]bool{
		`setTimeout(() => message.write(Date.now()), 2900)`:              true,
		`setTimeout(() => { message.write(Date.now()); post("") }, 200)`: false,
	} {
		r := run(m, code)
		fired, err := strconv.ParseInt(string(r.Output), 10, 64)
		if got := time.Now().UnixMilli() < fired; err != nil || got != want {
			t.Errorf("%s: ended before the timer's time: %v, want %v (%v)", code, got, want, err)
		}
	}
}

// The server answers the first request only after the handler has returned.
func TestScriptFinishesRequestsInFlight(t *testing.T) {
	s := newMeeting(t, 2)
	m := started(t, cachingEngine(t, engine.Options{}), sdk.JavaScript("h.js", []byte(unawaitingScript)),
		engine.Config{HTTP: s.client})
	r := run(m, `const url = "`+s.URL+`";
		fetch(url, { method: "POST" }).then((r) => message.write(r.status));
		await sleep(1);
		const other = every(20, () => { clearInterval(other); fetch(url) })`)
	if string(r.Output) != "200" {
		t.Errorf("result %q, want 200: %+v", r.Output, r.End)
	}
}

func TestScriptWarnsOfTimersOfItsTopLevel(t *testing.T) {
	script := "clearInterval(setInterval(() => {}, 1));\nsetInterval(() => {}, 1000).unref();\nexport default () => {};"
	for _, mode := range []engine.Instances{engine.Fresh, engine.Reuse} {
		m := started(t, cachingEngine(t, engine.Options{}), sdk.JavaScript("h.js", []byte(script)), engine.Config{Instances: mode})
		for range 2 {
			r, log := logged(m, "")
			if r.End.Word() != "success" || strings.Count(log, "WARN") != 1 || !strings.Contains(log, "begun at h.js:2") {
				t.Errorf("%s: %+v, log %q; want a success, and one warning of line 2", mode, r.End, log)
			}
		}
	}
}

func TestScriptCollectsGarbageBeforeItsLimit(t *testing.T) {
	m := startedScript(t, "h.js", `const kept = new Uint8Array(48 << 20);
export default (message) => {
  const size = message.json();
  for (let i = 0; i < 100e6; i += size) (() => { const a = [new Uint8Array(size)]; a.push(a); })();
  return kept.length;
};`)
	for _, size := range []string{"10000", "9000000"} {
		if r := run(m, size); r.End.Word() != "success" {
			t.Errorf("cycles of %s bytes: %+v, want a success", size, r.End)
		}
	}
}
