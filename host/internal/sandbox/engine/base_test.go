package engine_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func needsBases(t *testing.T) {
	t.Helper()
	if !images() {
		t.Skip("a base needs images")
	}
}

// planned returns testdata/base.wat with its plan, and more sections as pairs of name and content.
func planned(t *testing.T, plan string, more ...string) []byte {
	wasm := wasmsection.Append(bytes.Clone(wat(t, "base")), "plan", []byte(plan))
	for ; len(more) > 0; more = more[2:] {
		wasm = wasmsection.Append(wasm, more[0], []byte(more[1]))
	}
	return wasm
}

// tenant returns settings in which every value has the handler's name.
func tenant(name string) engine.Config {
	return engine.Config{Job: "job-" + name, Values: map[string]string{"own": "setting-" + name},
		Secrets: map[string]string{"KEY": "secret-" + name}, SecretsAtStart: true}
}

// parts returns what the two parts of the start of base.wat have found, and how often the second part has run.
func parts(m *engine.Module) string {
	return strings.Join(strings.FieldsFunc(string(run(m, "").Output), func(r rune) bool { return r == 0 }), " ")
}

// A first part that wants anything of its handler gets no base, and so has its own handler's answer.
func TestFirstPartThatNeedsItsHandler(t *testing.T) {
	needsBases(t)
	e := newEngine(t, engine.Options{})
	for plan, want := range map[string]string{
		"aconfig.own": "setting-NAME ", "aenv.own": "setting-NAME ", "asecret.KEY": "secret-NAME ", "aenv": "own KEY ",
		"e": "own=setting-NAME KEY=secret-NAME ", "j": "job-NAME ", "ajob": "", "afolders": "", "astart.withheld": "",
		"astart.watched": "", "l": "", "f": "", "m": "", "asection." + strings.Repeat("x", 300): "",
	} {
		for _, name := range []string{"a", "b"} {
			m := started(t, e, planned(t, plan), tenant(name))
			want := strings.ReplaceAll(want+"setting-NAME 1", "NAME", name)
			if got := parts(m); got != want || engine.Base(m) != nil {
				t.Errorf("plan %.20q: handler %s has %q and a base %t, want %q and no base", plan, name, got, engine.Base(m) != nil, want)
			}
		}
	}
	for _, plan := range []string{"r", "c", "astart.seed", "astart.time"} {
		if m := started(t, e, planned(t, plan), tenant("a")); engine.Base(m) != nil {
			t.Errorf("plan %q: the handler has a base, want none with a time or random numbers", plan)
		}
	}
	if n := engine.Bases(e); n != 0 {
		t.Errorf("the engine keeps %d bases, want 0", n)
	}
}

func TestFirstPartKeepsItsLog(t *testing.T) {
	var log bytes.Buffer
	started(t, newEngine(t, engine.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}), planned(t, "l"), tenant("a"))
	if got := log.String(); strings.Count(got, "original") != 1 || !strings.Contains(got, "job-a") {
		t.Errorf("the log is %q, want the start's line once, with its job", got)
	}
}

// Handlers have the same base only if the first part would find the same in each.
func TestKeyOfABase(t *testing.T) {
	needsBases(t)
	e := newEngine(t, engine.Options{})
	const plan = "asection.library"
	usual := planned(t, plan, "library", "usual", "script", "a")
	first := started(t, e, usual, tenant("a"))
	for _, tt := range []struct {
		name   string
		wasm   []byte
		change func(*engine.Config)
		shares bool
		found  string
	}{
		{"a section that it does not read", planned(t, plan, "library", "usual", "script", "b"), nil, true, "usual "},
		{"a later section of the same name", planned(t, plan, "library", "usual", "library", "poison"), nil, true, "usual "},
		{"an earlier section of the same name", planned(t, plan, "library", "poison", "library", "usual"), nil, false, "poison "},
		{"an empty section", planned(t, plan, "library", ""), nil, false, ""},
		{"no section", planned(t, plan), nil, false, ""},
		{"a section that an earlier base has not found", planned(t, plan, "library", "late"), nil, false, "late "},
		{"other data", bytes.Replace(usual, []byte("original"), []byte("imitated"), 1), nil, false, "usual "},
		{"another limit of memory", usual, func(c *engine.Config) { c.Memory = 1 << 20 }, false, "usual "},
		{"another limit of calls", usual, func(c *engine.Config) { c.CallDepth = 77 }, false, "usual "},
		{"reused instances", usual, func(c *engine.Config) { c.Instances = engine.Reuse }, false, "usual "},
	} {
		cfg := tenant("b")
		if tt.change != nil {
			tt.change(&cfg)
		}
		before := engine.Bases(e)
		m := started(t, e, tt.wasm, cfg)
		shares := engine.Base(m) == engine.Base(first)
		if isNew := engine.Bases(e) > before; shares != tt.shares || isNew == shares {
			t.Errorf("with %s: shares the first base %t, and has a new one %t; want %t and %t", tt.name, shares, isNew, tt.shares, !tt.shares)
		}
		if got, want := parts(m), tt.found+"setting-b 1"; got != want {
			t.Errorf("with %s: the handler has %q, want %q", tt.name, got, want)
		}
	}
	if got, want := parts(first), "usual setting-a 1"; got != want {
		t.Errorf("afterwards the first handler has %q, want %q", got, want)
	}
}

func TestFirstPartThatFails(t *testing.T) {
	e := newEngine(t, engine.Options{})
	for plan, want := range map[string]string{"t": "an instance cannot start: trap", "o": "longer than 50ms to start (start_timeout)"} {
		m := load(t, e, planned(t, plan), engine.Config{StartTimeout: 50 * time.Millisecond})
		if err := m.Start(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("plan %q: Start() = %v, want %q", plan, err, want)
		}
	}
}

func TestLifetimeOfABase(t *testing.T) {
	needsBases(t)
	e := newEngine(t, engine.Options{})
	useAndDrop := func(library string) any {
		m := started(t, e, planned(t, "asection.library", "library", library), tenant("a"))
		m.Close()
		engine.AwaitRelease(m)
		return engine.Base(m)
	}
	if first, again := useAndDrop("a"), useAndDrop("a"); first != again {
		t.Error("a handler that is loaded again has a new base, want the earlier one")
	}
	kept := started(t, e, planned(t, "asection.library", "library", "a"), tenant("kept"))
	for n := range 20 {
		useAndDrop(fmt.Sprint(n))
	}
	if n := engine.Bases(e); n != 9 {
		t.Errorf("after 20 handlers with a base each, the engine keeps %d, want 8 and the one in use", n)
	}
	engine.CloseIdle(e)
	if n, got := engine.Bases(e), parts(kept); n != 1 || got != "a setting-kept 1" {
		t.Errorf("after a shortage of memory, the engine keeps %d bases, and the loaded handler has %q; want 1 and its values", n, got)
	}
}

func TestHandlersThatArriveTogetherShareOneBase(t *testing.T) {
	needsBases(t)
	e := newEngine(t, engine.Options{})
	var starting sync.WaitGroup
	for n := range 16 {
		name := fmt.Sprint(n)
		m := load(t, e, planned(t, "-"), tenant(name))
		starting.Go(func() {
			if err := m.Start(t.Context()); err != nil || parts(m) != "setting-"+name+" 1" {
				t.Errorf("handler %s: Start() = %v, and it has %q; want its own setting", name, err, parts(m))
			}
			if n%2 == 0 {
				m.Close()
			}
		})
	}
	starting.Wait()
	if n := engine.Bases(e); n != 1 {
		t.Errorf("the engine keeps %d bases, want 1", n)
	}
}

// Each script leaves its secret wherever it can, at its top level. It reports what it has found there before, and then random
// values, with a space between them.
var nosyScripts = map[string]string{
	"nosy.js": `import fs from "node:fs";
const runtime = guesthand[Symbol.for("guesthand.runtime")];
const places = [globalThis, Object.prototype, Array.prototype, console, runtime.shared, runtime.host, runtime.Message.prototype];
const found = places.map((p) => p.left ?? "").join("") + (fs.existsSync("/tmp/left") ? fs.readFileSync("/tmp/left") : "");
const secret = guesthand.secret("KEY");
fs.writeFileSync("/tmp/left", secret);
for (const p of places) Object.defineProperty(p, "left", { value: secret });
const early = Math.random();
export default () => ["found:" + found, secret, process.env.own, early, Math.random(), crypto.randomUUID()].join(" ");`,
	"nosy.py": `import builtins, json, os, random, re, sys, uuid, guesthand
places = [builtins, sys, os, json.JSONDecoder, guesthand.Message, sys.modules["_draws"]]
found = "".join(getattr(p, "left", "") for p in places) + (open("/tmp/left").read() if os.path.exists("/tmp/left") else "")
secret = guesthand.secret("KEY")
with open("/tmp/left", "w") as f: f.write(secret)
for p in places: p.left = secret
early = random.random()
def handle(m):
    assert hash("".join(["__na", "me__"])) == hash("__name__") and vars(os)["".join(["envi", "ron"])] is os.environ
    hashes = hash("a name from a payload"), hash(b"bytes from a payload")
    return " ".join(map(str, ["found:" + found, secret, os.environ["own"], *hashes, random.random(), uuid.uuid4()]))`,
}

func TestScriptsShareNothingButTheirBase(t *testing.T) {
	needsBases(t)
	for file, script := range nosyScripts {
		t.Run(file, func(t *testing.T) {
			wasm := bundled(t, file, script)
			e := cachingEngine(t, engine.Options{})
			origin := engine.NewOrigin()
			repeatable := tenant("c")
			repeatable.Origin = origin
			first := started(t, e, wasm, repeatable)
			seen := map[string]bool{}
			for _, name := range []string{"a", "b"} {
				m := started(t, e, wasm, tenant(name))
				if engine.Base(m) == nil || engine.Base(m) != engine.Base(first) {
					t.Fatalf("handler %s does not share the base of the first", name)
				}
				if image := m.Info().Image; image == nil {
					t.Fatalf("handler %s has no image: %s", name, m.Info().NoImage)
				}
				r := run(m, "")
				own := fmt.Sprintf("found: secret-%s setting-%[1]s ", name)
				values, ok := strings.CutPrefix(string(r.Output), own)
				if !ok {
					t.Fatalf("handler %s answered %q and ended with %v, want %q and random values", name, r.Output, r.End, own)
				}
				for value := range strings.FieldsSeq(values) {
					if seen[value] {
						t.Errorf("two handlers have the random value %s", value)
					}
					seen[value] = true
				}
				if memory := engine.Kept(m)[0]; bytes.Contains(memory, []byte("secret-c")) {
					t.Errorf("the memory of handler %s has the secret of the first handler", name)
				}
			}
			memory, err := engine.BaseMemory(first)
			if err != nil {
				t.Fatal(err)
			}
			for _, text := range []string{"secret-c", "setting-c", "job-c", "/tmp/left", "secret-a"} {
				if bytes.Contains(memory, []byte(text)) {
					t.Errorf("the base has %q", text)
				}
			}

			// A repeatable start is the same whether it has made the base or has found it.
			record := new(engine.Record)
			first.Run(&engine.Call{Input: engine.Input{Record: record}})
			want := engine.MemoryAfter(first, engine.Input{Replay: record})
			other := cachingEngine(t, engine.Options{})
			started(t, other, wasm, tenant("a"))
			if got := engine.MemoryAfter(started(t, other, wasm, repeatable), engine.Input{Replay: record}); got != want {
				t.Errorf("on a host that had the base before, a replay leaves the memory %x, want %x", got, want)
			}
		})
	}
}

// The globals that the builder loads early must not cost a script its base, and a small script changes little of the base.
func TestUsualScriptsHaveABase(t *testing.T) {
	needsBases(t)
	e := cachingEngine(t, engine.Options{})
	const globals = `[URL, Buffer, process, Blob, ReadableStream, Intl, "".localeCompare, crypto.subtle, CompressionStream, MessageChannel]`
	for _, instances := range []engine.Instances{engine.Fresh, engine.Reuse} {
		cfg := engine.Config{Instances: instances, Values: map[string]string{"TZ": "Asia/Tokyo"}}
		m := started(t, e, bundled(t, "all.js", `export default () => `+globals+`.length + " " + new Date(0).getHours()`), cfg)
		if got := string(run(m, "").Output); got != "10 9" || engine.Base(m) == nil || m.Info().Image == nil {
			t.Errorf("%s: the script answers %q, and has a base %t; want 10 9, a base and an image", instances, got, engine.Base(m) != nil)
		}
	}
	m := started(t, e, bundled(t, "empty.js", `export default () => {}`), engine.Config{})
	shares := !strings.Contains(m.Info().InstancesWhy, "a copy of the image")
	if kept := m.Info().Image.Kept; shares && kept > 400<<10 {
		t.Errorf("the image of an empty script has %d KiB of its own, want at most 400", kept>>10)
	}
}
