package engine_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// oneAnswer stands in for every server.
type oneAnswer struct{}

func (oneAnswer) Has(capability string) bool { return capability == "http" }

func (oneAnswer) Answer(string, *engine.OutsideCall) (engine.Answer, error) {
	return engine.Answer{Status: 200, Body: []byte(`{"plan": "gold"}`)}, nil
}

// warmScript returns a handler that logs how many runs its memory has had, and returns an expression.
func warmScript(expression string) []byte {
	return sdk.JavaScript("warm.js", []byte(`let kept, runs = 0;
		const get = async (path = "") => (await fetch("https://shop.test/" + path)).json();
		const draw = (n) => [...crypto.getRandomValues(new Uint8Array(n))];
		export default async function (message) {
			const order = message.json();
			console.log("earlier runs: " + runs++);
			return JSON.stringify([`+expression+`]);
		}`))
}

func samplesOf(t *testing.T, m *engine.Module) (all []engine.Sample) {
	t.Helper()
	for _, name := range []string{"ada", "bob"} {
		var record engine.Record
		r := m.Run(&engine.Call{Input: engine.Input{ID: name, Payload: []byte(`{"who": "` + name + `", "coupon": "TEN", "vip": true}`),
			Record: &record, Sample: true, StandIn: oneAnswer{}, Logger: slog.New(slog.DiscardHandler)}})
		if r.End.Word() != "success" {
			t.Fatalf("sample %s: %+v", name, r.End)
		}
		all = append(all, engine.Sample{Name: name, Record: record, Took: r.Duration})
	}
	return all
}

func withSamples(t *testing.T, e *engine.Engine, wasm []byte) []byte {
	t.Helper()
	wasm, err := engine.WithSamples(wasm, samplesOf(t, started(t, e, wasm, patient)))
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

var patient = engine.Config{StartTimeout: time.Minute}

// runWarm runs a message in a warmScript. Its memory must have had so many runs.
func runWarm(t *testing.T, m *engine.Module, earlier string) (result string) {
	t.Helper()
	var log bytes.Buffer
	r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(`{"who": "eve"}`), StandIn: oneAnswer{},
		Logger: slog.New(slog.NewTextHandler(&log, nil))}})
	if r.End.Word() != "success" || !strings.Contains(log.String(), "earlier runs: "+earlier+`"`) {
		t.Errorf("want a success after %s runs: %+v, %s, %+v", earlier, r.End, &log, m.Info().Warm)
	}
	return string(r.Output)
}

func TestWarmTwins(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	for _, tt := range []struct{ name, expression, refused string }{
		{"a compiled pattern", `(kept ??= new RegExp("^a")).test(order.who)`, ""},
		{"ids and the time", `crypto.randomUUID(), Math.random(), Date.now(), await get(crypto.randomUUID())`, ""},
		{"a first use that takes a number", `(kept ??= Math.random()) < 2, Math.floor(Math.random() * 1e9)`, ""},
		{"a number only in the first use", `(kept ??= Math.random()) < 2`, ""},
		{"timers and requests at once", `await Promise.all([get("a"), get("b"), new Promise((go) => setTimeout(go, 5))])`, ""},
		{"a pool of random bytes", `(kept ??= draw(4096)).splice(0, 16)`, "random bytes"},
		{"an id that stays inside", `void (kept ??= crypto.randomUUID())`, `set random_at_start = ["warm.js:7"]`},
		{"a random number", `kept ??= Math.floor(Math.random() * 1e9), Math.random()`, "changes the result"},
		{"a token", `kept ??= await get("token")`, "leaves out the call GET https://shop.test/token, made by warm.js:2"},
		{"a year", `kept ??= new Date().getFullYear()`, "changes the result"},
		{"a queue", `kept ??= message.queue`, "as another message"},
		{"a subject", `kept ??= message.subject`, "with another subject"},
		{"a growing list", `(kept ??= []).push(order.who)`, "changes the result"},
		{"seen orders", `void ((kept ??= {})[order.who] ??= await get())`, "leaves out the call"},
		{"the first address", `await get(kept ??= order.who)`, `"bob", a warm run changes the call`},
		{"a field of all samples", `kept = order.coupon ?? kept`, "without coupon"},
		{"a value of all samples", `order.vip === false ? kept : (kept = 1)`, "with another vip"},
		{"a field of all answers", `kept = (await get()).plan ?? kept`, "without plan in answer 1"},
		{"a waiting promise", `void (async () => await new Promise((go) => (kept = go)))()`, "behind"},
		{"a buffer with a timer", `void (kept ??= []).push(1), await (async (t) => { await get(); clearTimeout(t); })(
			setTimeout(() => get(kept.length), 10000))`, "with slow answers"},
		{"a later request", `runs > 3 && await get()`, "has no answer for the call GET"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := started(t, e, warmScript(tt.expression), patient)
			info, err := m.TrySamples(t.Context(), samplesOf(t, m), true)
			if err != nil || !strings.Contains(info.Refused, tt.refused) || (tt.refused == "") != (info.Refused == "") {
				t.Errorf("refused for %q, %v; want %q", info.Refused, err, tt.refused)
			}
		})
	}
}

// Each message finds what the samples have left, nothing of other messages, and new random numbers.
func TestWarmMessagesAreFresh(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	for _, expression := range []string{"crypto.randomUUID()", "Math.random()"} {
		wasm := withSamples(t, e, warmScript(expression))
		seen := map[string]bool{}
		for range 2 {
			m := started(t, e, wasm, patient)
			for range 5 {
				seen[runWarm(t, m, "8")] = true
			}
		}
		if len(seen) != 10 {
			t.Errorf("%s gives 10 messages %d values", expression, len(seen))
		}
	}
}

// The host checks for itself. Whatever it cannot use costs only speed.
func TestWarmFallsBackToCold(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	good := withSamples(t, e, warmScript("order.who"))
	section := func(text string) []byte {
		wasm, err := rewrite.WithSection(good, "guesthand.samples", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return wasm
	}
	sample := func(fields string) []byte {
		return section(`{"Version": 1, "Samples": [{"Began": "2999-01-01T00:00:00Z", "Payload": "e30="` + fields + `}]}`)
	}
	for _, tt := range []struct {
		wasm    []byte
		cfg     engine.Config
		refused string
	}{
		{wasm: withSamples(t, e, warmScript("kept ??= order.who")), refused: "keeps something"},
		{good, engine.Config{Origin: engine.NewOrigin()}, "durable or record"},
		{good, engine.Config{Instances: engine.Reuse}, `instances = "reuse"`},
		{good, engine.Config{Secrets: map[string]string{"KEY": "sesame-4711"}}, "secrets_at_start"},
		{wasm: section(""), refused: "damaged"},
		{wasm: section(`{"Version": 2, "Samples": 1}`), refused: "format 2"},
		{wasm: section(`{"Version": 1}`), refused: "0 samples"},
		{wasm: section(`{"Version": 1, "Samples": [` + strings.Repeat("{},", 16) + `null]}`), refused: "17 samples"},
		{wasm: section(strings.Repeat(" ", 5<<20)), refused: "over 4 MiB"},
		{wasm: sample(`, "Calls": [` + strings.Repeat("{},", 1000) + `{}]`), refused: "over 1000 calls"},
		{wasm: sample(`, "Calls": [` + strings.Repeat("{},", 300_000) + `{}]`), refused: "200000 values"},
		{wasm: sample(`, "Took": -1`), refused: "wrong time"},
		{wasm: sample(`, "Payload": ""`), refused: "does not succeed"},
		{wasm: sample(""), refused: "two samples"},
	} {
		tt.cfg.StartTimeout = patient.StartTimeout
		m := started(t, e, tt.wasm, tt.cfg)
		if got := m.Info().Warm.Refused; !strings.Contains(got, tt.refused) {
			t.Errorf("refused for %q, want %q", got, tt.refused)
		}
		if got := runWarm(t, m, "0"); got != `["eve"]` {
			t.Errorf("%s: the result is %s", tt.refused, got)
		}
	}
}

func TestWarmTimeoutFailsTheStart(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	wasm := withSamples(t, e, warmScript("(() => { while (runs > 1); })()"))
	err := load(t, e, wasm, engine.Config{StartTimeout: 3 * time.Second}).Start(t.Context())
	if err == nil || !strings.Contains(err.Error(), "the samples take longer than start_timeout") {
		t.Errorf("Start() = %v, want an error about the samples", err)
	}
}

func TestWhoGetsNoWarmImage(t *testing.T) {
	e := newEngine(t, engine.Options{})
	two := samplesOf(t, started(t, e, wat(t, "echo"), engine.Config{}))
	for guest, want := range map[string]string{
		"command":    "it needs the native dialect, and the module's is command",
		"init_clock": "the module has no image at all: ",
	} {
		info, err := started(t, e, wat(t, guest), engine.Config{}).TrySamples(t.Context(), two, false)
		if err != nil || info.Samples != 2 || !strings.HasPrefix(info.Refused, want) {
			t.Errorf("%s: TrySamples() = %+v, %v; want 2 samples that are refused with %q", guest, info, err, want)
		}
	}
}

// What a warm run sends must not depend on the samples, just like its result.
func TestWarmRunSendsSomethingElse(t *testing.T) {
	if !images() {
		t.Skip("no memory images here")
	}
	cfg := patient
	cfg.Send = []string{"q"}
	script := warmScript(`guesthand.send({ queue: "q", job: "j", payload: String(runs) })`)
	m := started(t, cachingEngine(t, engine.Options{}), script, cfg)
	info, err := m.TrySamples(t.Context(), samplesOf(t, m), false)
	if err != nil || !strings.Contains(info.Refused, "a message to q") {
		t.Errorf("TrySamples() = %+v, %v; want a refusal that names the message to q", info, err)
	}
}

// The end of a sample must not close what real messages need, or use up what closes it after them.
func TestWarmImageKeepsWhatRunsAtExit(t *testing.T) {
	t.Parallel()
	python, err := pythonModule("h", []byte(`import atexit, os, uuid
closed = False
@atexit.register
def close():
    global closed
    closed = True
    print("the client closes")
def handle(message):
    atexit.register(print, "the message ends")
    return "closed" if closed else f"open {uuid.uuid1().node} {os.getpid()}"`))
	if err != nil {
		t.Fatal(err)
	}
	e := cachingEngine(t, engine.Options{})
	m := started(t, e, withSamples(t, e, python), patient)
	var log bytes.Buffer
	result := resultOf(t, m, engine.Input{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if why := m.Info().Warm.Refused; why != "" || !strings.HasPrefix(result, "open") || result == resultOf(t, m, engine.Input{}) {
		t.Errorf("refused for %q, with the result %q; want a warm image, and new results that say open", why, result)
	}
	if strings.Count(log.String(), "the client closes") != 1 || strings.Count(log.String(), "the message ends") != 1 {
		t.Errorf("want each line once:\n%s", &log)
	}
}

// A variation without the coupon fails. Its report may differ, as Sentry's does by the addresses of objects.
func TestWarmImageIgnoresReportsOfErrors(t *testing.T) {
	t.Parallel()
	python, err := pythonModule("h", []byte(`import sys, guesthand
runs = 0
sys.excepthook = lambda *_: guesthand.fetch("https://shop.test/errors", method="POST", body=str(runs))
def handle(message):
    global runs
    runs += 1
    return message.json()["coupon"]`))
	if err != nil {
		t.Fatal(err)
	}
	m := started(t, cachingEngine(t, engine.Options{}), python, patient)
	if info, err := m.TrySamples(t.Context(), samplesOf(t, m), true); err != nil || info.Refused != "" {
		t.Errorf("refused for %q, %v; want a warm image", info.Refused, err)
	}
}
