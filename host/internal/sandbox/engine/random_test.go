package engine_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func drawer(t *testing.T) []byte {
	wasm, err := programtest.Guest("testdata/goguest/drawer", programtest.Library, "-ldflags=-s -w")
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

// drawCase is a start that draws random numbers.
type drawCase struct {
	code    string
	allowed []string
	blamed  string // what the operator is told to allow; "": the image is kept
	same    bool   // all messages have the same result
}

func (c drawCase) check(t *testing.T, e *engine.Engine, wasm []byte) {
	t.Helper()
	m := started(t, e, wasm, engine.Config{Values: map[string]string{"case": c.code}, RandomAtStart: c.allowed})
	why := m.Info().NoImage
	if (c.blamed == "") != (why == "") || (why != "" && !strings.HasSuffix(why, `random_at_start = ["`+c.blamed+`"]`)) {
		t.Errorf("%s: no image because %q, want it to blame %q", c.code, why, c.blamed)
	}
	var results [2]string
	for i := range results {
		results[i] = resultOf(t, m, engine.Input{ID: fmt.Sprint(i)})
	}
	if (results[0] == results[1]) != c.same {
		t.Errorf("%s: results %q, want the same: %v", c.code, results, c.same)
	}
}

func resultOf(t *testing.T, m *engine.Module, in engine.Input) string {
	t.Helper()
	r := m.Run(&engine.Call{Input: in})
	if r.End.Word() != "success" {
		t.Errorf("the run ended with %+v", r.End)
	}
	return string(r.Output)
}

func TestGoDrawsAtStart(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only computes")
	}
	t.Parallel()
	e := cachingEngine(t, engine.Options{})
	for _, c := range []drawCase{
		{code: "time"}, {code: "seed"}, {code: "chacha"}, {code: "pcg"}, {code: "copies"}, {code: "text"},
		{code: "fixed", same: true},
		{code: "fixed pcg", same: true},
		{code: "hash", blamed: "main.go:69"},
		{code: "hash", allowed: []string{"main.go:69"}, same: true},
		{code: "buffer", blamed: "main.go:73"},
		{code: "buffer", allowed: []string{"main.go:73"}},
	} {
		c.check(t, e, drawer(t))
	}
}

func TestJavaScriptDrawsAtStart(t *testing.T) {
	t.Parallel()
	e := cachingEngine(t, engine.Options{})
	const counter = "let n = 0;\nconst prefix = crypto.randomUUID();\nexport default () => prefix + n++;"
	for _, c := range []drawCase{
		{code: counter, blamed: "h.js:2"},
		{code: counter, allowed: []string{"h.js:2"}, same: true},
		{code: counter + "\ncrypto.randomUUID();", allowed: []string{"h.js:2"}, blamed: `h.js:4", "h.js:2`},
		{code: "crypto.randomUUID(); export default () => crypto.randomUUID();", allowed: []string{"h.js:1"}},
	} {
		c.check(t, e, sdk.JavaScript("h.js", []byte(c.code)))
	}
}

const replacedThread = `import concurrent.futures.thread, threading
def start(): threading.Thread(target=event.wait, daemon=True).start()
event, other = threading.Event(), threading.Thread(target=threading.Event().wait, daemon=True)
other.start(); start(); os.register_at_fork(after_in_child=start)
def handle(m): assert threading.active_count() == 3 and other.is_alive()`

func TestPythonDrawsAtStart(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only computes")
	}
	t.Parallel()
	e := cachingEngine(t, engine.Options{})
	const key = "key = os.urandom(8); pid = os.getpid()\n"
	for _, c := range []drawCase{
		{code: "random.seed(); r = random.Random()\ndef handle(m): return r.random()"},
		{code: "r = random.Random(time.time())\ndef handle(m): return r.random()"},
		{code: "r = random.Random(); r.seed(42)\ndef handle(m): return r.random()", same: true},
		{code: "r = copy.deepcopy(random.Random(42))\ndef handle(m): assert r.random() == random.Random(42).random()", same: true},
		{code: "r = copy.deepcopy(random.Random())\ndef handle(m): return r.random()"},
		{code: "r = random.Random(1); r.setstate(random.getstate())\ndef handle(m): return r.random()"},
		{code: "n = random.Random().random()\ndef handle(m): return n", blamed: "h.py:2"},
		{code: key + "def handle(m): return key if pid == os.getpid() else os.urandom(8)"},
		{code: key + "os.register_at_fork(after_in_child=lambda: globals().update(key=os.urandom(8)))\ndef handle(m): return key"},
		{code: key + "def handle(m): return f'{pid}{os.getpid()}{key}'", blamed: "h.py:2"},
		{code: key + "def handle(m): return key", allowed: []string{"h.py:2"}, same: true},
		{code: replacedThread, same: true},
	} {
		wasm, err := pythonModule("h", []byte("import copy, os, random, time\n"+c.code))
		if err != nil {
			t.Fatal(err)
		}
		c.check(t, e, wasm)
	}
}

// durableResult returns the result of a durable run whose journal begins with first.
func durableResult(t *testing.T, m *engine.Module, first engine.RunStart) string {
	t.Helper()
	return resultOf(t, m, engine.Input{Journal: &memoryJournal{past: []engine.Step{{Run: &first}}}})
}

func TestDurableMessagesDrawTheirOwnNumbers(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only computes")
	}
	t.Parallel()
	python, err := pythonModule("h", []byte("import random\nr = random.Random()\ndef handle(m): return r.random()"))
	if err != nil {
		t.Fatal(err)
	}
	e := cachingEngine(t, engine.Options{})
	for name, wasm := range map[string][]byte{"pcg": drawer(t), "time": drawer(t), "copies": drawer(t), "python": python,
		"javascript": sdk.JavaScript("h.js", []byte("Math.random(); export default () => Math.random();"))} {
		if plain && name == "time" {
			continue // without an image, each run starts by itself and seeds from the real clock, as a program of its own would
		}
		cfg := engine.Config{Values: map[string]string{"case": name}, Origin: engine.NewOrigin(), Durable: true}
		m, elsewhere := started(t, e, wasm, cfg), started(t, e, wasm, cfg)
		now := time.Now()
		one := engine.RunStart{At: now.UnixNano(), Deadline: now.Add(time.Hour).UnixNano(), Seed: []byte{1}, Reseeded: m.Reseeds()}
		other := one
		other.Seed = []byte{2}
		drawn := durableResult(t, m, one)
		if durableResult(t, m, other) == drawn || one.Reseeded == plain {
			t.Errorf("%s: Reseeds() = %t, and want that no other message draws %s", name, one.Reseeded, drawn)
		}
		if got := durableResult(t, elsewhere, one); got != drawn {
			t.Errorf("%s: on another host the message draws %s, want %s", name, got, drawn)
		}
	}
}

// Hosts up to 0.8.0 begin runs without RunStart.Reseeded. Such a run has started an instance for itself, as in a module that was
// only loaded. But if the start has only made a PCG, the run has the numbers of the image.
func TestStoredRunsKeepTheirRandomNumbers(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only computes")
	}
	t.Parallel()
	e := cachingEngine(t, engine.Options{})
	for _, name := range []string{"time", "copies", "pcg"} {
		cfg := engine.Config{Values: map[string]string{"case": name}, Origin: engine.NewOrigin(), Durable: true}
		loaded, m := load(t, e, drawer(t), cfg), started(t, e, drawer(t), cfg)
		var record engine.Record
		want := resultOf(t, loaded, engine.Input{Record: &record})
		if name == "pcg" {
			want = durableResult(t, m, engine.RunStart{At: record.Began, Deadline: record.Deadline, Seed: []byte{1}})
		}
		if got := resultOf(t, m, record.Input()); got != want {
			t.Errorf("%s: the replay has %q, want %q", name, got, want)
		}
		if name == "time" {
			continue // this run seeds from its own clock, which is the real one after the journal's last step
		}
		if got := durableResult(t, m, engine.RunStart{At: record.Began, Deadline: record.Deadline, Seed: record.Seed}); got != want {
			t.Errorf("%s: the durable run has %q, want %q", name, got, want)
		}
	}
}

// A busy host must not go on with durable runs without the image that they began with.
func TestLateTwinFailsADurableStart(t *testing.T) {
	t.Parallel()
	values := map[string]string{"case": "late twin", "until": fmt.Sprint(time.Now().Add(time.Hour).Unix())}
	cfg := engine.Config{Values: values, Origin: engine.NewOrigin(), Durable: true, StartTimeout: 3 * time.Second}
	err := load(t, cachingEngine(t, engine.Options{}), drawer(t), cfg).Start(t.Context())
	if err == nil || !strings.Contains(err.Error(), "other random numbers takes longer than start_timeout") {
		t.Errorf("Start() = %v, want an error about the second start", err)
	}
}

func TestWarmImageKeepsNoGeneratorOfASample(t *testing.T) {
	t.Parallel()
	m := started(t, cachingEngine(t, engine.Options{}), drawer(t), engine.Config{Values: map[string]string{"case": "late pcg"}})
	info, err := m.TrySamples(t.Context(), samplesOf(t, m), false)
	if err != nil || !strings.Contains(info.Refused, "leaves a random generator behind") {
		t.Errorf("refused because %q (%v), want the generator as the reason", info.Refused, err)
	}
}

func TestWarmImageIsReseeded(t *testing.T) {
	t.Parallel()
	e := cachingEngine(t, engine.Options{})
	python, err := pythonModule("h", []byte("import random\nr = random.Random()\ndef handle(m): return r.random()"))
	if err != nil {
		t.Fatal(err)
	}
	for name, wasm := range map[string][]byte{"buffer": drawer(t), "unused pcg": drawer(t), "python": python} {
		cfg := engine.Config{Values: map[string]string{"case": name}, RandomAtStart: []string{"main.go:73"}}
		wasm, err := engine.WithSamples(wasm, samplesOf(t, started(t, e, wasm, cfg)))
		if err != nil {
			t.Fatal(err)
		}
		m := started(t, e, wasm, cfg)
		if why := m.Info().Warm.Refused; why != "" {
			t.Errorf("%s: no warm image: %s", name, why)
		}
		if id := resultOf(t, m, engine.Input{}); id == resultOf(t, m, engine.Input{}) {
			t.Errorf("%s: two messages have made %s", name, id)
		}
	}
}

func TestStartWithoutImagePreparesNothing(t *testing.T) {
	t.Parallel()
	python, err := pythonModule("h", []byte(`import os, sys
if os.environ["case"] == "draw": os.urandom(8)
def handle(message): return str(sys.modules["_rehearsal"].last_block > 0).lower()`))
	if err != nil {
		t.Fatal(err)
	}
	script := sdk.JavaScript("h.js", []byte(`let prepared = false;
		guesthand[Symbol.for("guesthand.runtime")].shared.prepare(() => (prepared = true), 1);
		if (guesthand.config("case") === "draw") crypto.randomUUID();
		export default () => String(prepared);`))
	e := cachingEngine(t, engine.Options{})
	draw := map[string]string{"case": "draw"}
	for language, wasm := range map[string][]byte{"Python": python, "JavaScript": script} {
		for name, c := range map[string]struct {
			cfg        engine.Config
			want, slow string
		}{
			"an image": {engine.Config{Values: map[string]string{"case": ""}}, "true", ""},
			"allowed":  {engine.Config{Values: draw, RandomAtStart: []string{"h.py:2", "h.js:3"}}, "true", ""},
			"no image": {engine.Config{Values: draw}, "false", `; otherwise set instances = "reuse" if messages may share memory`},
			"reused":   {engine.Config{Values: draw, Instances: engine.Reuse}, "true", ""},
		} {
			m := started(t, e, wasm, c.cfg)
			slow := m.SlowStart()
			if got := resultOf(t, m, engine.Input{}); got != c.want || !strings.HasSuffix(slow, c.slow) || (slow == "") != (c.slow == "") {
				t.Errorf("%s, %s: prepared is %s, and SlowStart() = %q; want %s and %q", language, name, got, slow, c.want, c.slow)
			}
		}
	}
}
