package engine_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	sdk "github.com/guesthand/guesthand/abi/guest"
	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Every SDK that has ParseRetryAfter returns the same milliseconds.
func TestParseRetryAfter(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	rows := []struct {
		value, date string
		want        time.Duration
	}{
		{"120", "", 2 * time.Minute},
		{"999999999999", "", 365 * day},
		{"-5", "", 0},
		{"", "", 0},
		{"Thu, 29 Feb 2024 00:00:30 GMT", "Wed, 28 Feb 2024 23:59:00 GMT", 90 * time.Second},
		{"Sun, 01 Mar 2026 00:00:00 GMT", "Sat, 31 Jan 2026 00:00:00 GMT", 29 * day},
		{"Sun, 01 Dec 2024 00:00:00 GMT", "Sun, 31 Dec 2023 23:59:50 GMT", 335*day + 10*time.Second},
		{"Wed, 28 Feb 2024 00:00:30 GMT", "Wed, 28 Feb 2024 23:59:00 GMT", 0},
		{"Thu, 29 Feb 2024 00:00:30 GMT", "", 0},
		{"Thu, 29 Fbe 2024 00:00:30 GMT", "Wed, 28 Feb 2024 23:59:00 GMT", 0},
	}
	for _, row := range rows {
		if got := guesthand.ParseRetryAfter(row.value, row.date); got != row.want {
			t.Errorf("go: %q at %q is %s, want %s", row.value, row.date, got, row.want)
		}
	}
	e := newEngine(t, engine.Options{})
	for _, name := range []string{"c", "rust", "rust-nostd", "assemblyscript", "zig", "javascript"} {
		g := guests[slices.IndexFunc(guests, func(g guest) bool { return g.name == name })]
		m := started(t, e, g.module(t), engine.Config{})
		for _, row := range rows {
			r := run(m, "retry-after\n"+row.value+"\n"+row.date)
			if want := strconv.FormatInt(row.want.Milliseconds(), 10); string(r.Output) != want {
				t.Errorf("%s: %q at %q is %q, want %s; %+v", name, row.value, row.date, r.Output, want, r.End)
			}
		}
	}
}

// guesthand.fetch returns its response without a promise.
func TestScriptBlockingFetch(t *testing.T) {
	t.Parallel()
	e := newEngine(t, engine.Options{})
	wasm := sdk.JavaScript("h.js", []byte(`const u = "https://example.com/", { fetch: get } = guesthand;
export default (message) => eval(message.text);`))

	t.Run("requests and responses", func(t *testing.T) {
		header := http.Header{"Set-Cookie": {"a=1", "b=2"}, "X-Two": {"a", "b"}, "X-Empty": {""}}
		w := &web{response: &egress.Response{Status: 304, Header: header, Body: []byte("[1]")}}
		m := started(t, e, wasm, engine.Config{HTTP: w})
		for _, tt := range []struct{ code, sent, result string }{
			{`const r = get(u).check(); [r.status, r.ok, r.text, r.json(), [...r.bytes]]`, "GET map[] ", `[304,true,"[1]",[1],[91,49,93]]`},
			{`const r = get(u); ["x-TWO", "Set-Cookie", "X-Empty", "X-T"].map((n) => r.header(n))`, "GET map[] ", `["a, b","a=1\nb=2","",null]`},
			{`[get(u), get(u)].map((r) => [r.header("X-Two"), r.text])`, "GET map[] GET map[] ", `[[null,"[1]"],["a, b","[1]"]]`},
			{`get(u, { method: "PUT", headers: { A: "b" }, body: { c: 1 } }).ok`, `PUT map[A:[b]] {"c":1}`, "true"},
			{`get(u, { method: "POST", body: Uint8Array.of(97) }).ok`, "POST map[] a", "true"},
			{`try { get(u, { headers: { a: "b\nC: d" } }) } catch (e) { e instanceof guesthand.HostError && e.answer }`, "", "malformed"},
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
	})

	m := started(t, e, wasm, engine.Config{HTTP: servers{}, Origin: engine.NewOrigin()})

	t.Run("outcomes", func(t *testing.T) {
		for code, want := range map[string]fate{
			`get(u + "429").check()`:       wait("retry-after", 2*time.Minute, "the server answered 429"),
			`get(u + "503-date").check()`:  wait("retry-after", 90*time.Second, "the server answered 503"),
			`get(u + "404").check()`:       returned("retry", "the server answered 404"),
			`get("https://down.example/")`: returned("retry", "GET https://down.example/: not available (no such host)"),

			`const r = get(u + "ok"); fetch(u + "429").then(() => r.header("X-Test"))`: output("yes, it is"),
		} {
			r := run(m, code)
			if got := (fate{r.End.Word(), r.End.Outcome.Delay, r.End.Text, string(r.Output)}); got != want {
				t.Errorf("%s: %+v, want %+v", code, got, want)
			}
		}
	})

	t.Run("durable and recorded", func(t *testing.T) {
		row := conformanceRow{cfg: "granted", payload: `const r = get(u + "ok");
guesthand.kv.put("k", "v");
[r.header("X-Test"), r.text, get(u, { method: "POST" }).status].join()`}
		const want = "yes, it is,body,405"
		if r, cuts := row.resume(t, m, 0); string(r.Output) != want || cuts == 0 {
			t.Errorf("after %d cuts: %q, %+v", cuts, r.Output, r.End)
		}
		recorded, _ := row.record(t, m)
		var again engine.Record
		in := recorded.Input()
		in.Logger, in.Record = slog.New(slog.DiscardHandler), &again
		if r := m.Run(&engine.Call{Input: in}); string(r.Output) != want {
			t.Errorf("replayed: %q, %+v", r.Output, r.End)
		}
		equalRuns(t, recorded, &again)
	})
}
