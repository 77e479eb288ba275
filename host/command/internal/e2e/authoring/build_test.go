package authoring_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func buildScript(s *sitetest.Site, t *testing.T, script string) string {
	t.Helper()
	s.Write("h.js", script)
	if _, stderr, status := s.Do("build", "h.js"); status != 0 {
		t.Fatalf("build: status %d, %s", status, stderr)
	}
	return "h.wasm"
}

func TestBuildAndRun(t *testing.T) {
	s := sitetest.New(t, sitetest.Quiet)
	for _, tc := range []struct {
		name, script, outcome, text, result string
	}{
		{"returned text", `export default (m) => m.text.toUpperCase()`, "success", "", "ADA"},
		{"returned JSON", `export default (m) => ({ name: m.text })`, "success", "", `{"name":"Ada"}`},
		{"returned nothing", `export default () => {}`, "success", "", ""},
		{"awaited", `export default async function (m) { await new Promise((r) => setTimeout(r, 20)); return m.text; }`, "success", "", "Ada"},
		{"timers in order", `export default () => new Promise((done) => {
			const order = [];
			// Each is due at its own time after the start, however long this loop takes.
			const start = Date.now(), note = (n) => order.push(n) === 3 && done(order.join());
			for (const n of [1000, 500, 1]) setTimeout(note, start + n - Date.now(), n);
			clearTimeout(setTimeout(() => order.push("no"), 5));
		})`, "success", "", "1,500,1000"},
		{"never settled", `export default () => new Promise(() => {})`, "retry", "the handler's promise is never settled", ""},
		{"thrown late", `export default async () => { await null; throw guesthand.permanent("late"); }`, "permanent", "late", ""},
		{"thrown in a timer", `export default () => new Promise(() => setTimeout(() => { throw new Error("tick"); }, 1))`, "retry", "tick at <anonymous> (h.js:1)", ""},
		{"thrown text", `export default () => { throw "oops"; }`, "retry", "oops", ""},
		{"a line", "export default function () {\n  const a = undefined;\n  return a.b;\n}", "retry", "TypeError: cannot read property 'b' of undefined at default (h.js:3)", ""},
		{"deep", `const f = (n) => 1 + f(n + 1); export default () => f(0)`, "retry", "InternalError: stack overflow at f (h.js:1)", ""},
		{"circular causes", `export default () => { const e = new Error("a"); e.cause = e; throw e; }`, "retry", "a: a: ", ""},
		{"ties", `export default () => [2.5, -2.5, 1.5].map((n) => n.toFixed()).concat((0.125).toFixed(2), (1.005).toFixed(2), (1e21).toFixed(2)).join()`,
			"success", "", "3,-3,2,0.13,1.00,1e+21"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			module := buildScript(s, t, tc.script)
			out, stderr, _ := s.Do("invoke", module, "--payload", "Ada", "--json")
			got := sitetest.Lines[sitetest.Invocation](t, out)
			if len(got) != 1 {
				t.Fatal(stderr)
			}
			if g := got[0]; g.Outcome != tc.outcome || g.Result != tc.result || !strings.HasPrefix(g.Error, tc.text) {
				t.Errorf("%s %q, error %q", g.Outcome, g.Result, g.Error)
			}
		})
	}
}

func TestBuildRefuses(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	for _, tc := range []struct {
		file, script, want string
		status             int
	}{
		{"h.js", "let a = 1;\nlet b = ;\n", "h.js:2:9: Unexpected \";\"", sitetest.ExitNotFine},
		{"h.js", "const a = undefined;\n\na.b.c;\nexport default () => {}", "TypeError: cannot read property 'b' of undefined at <anonymous> (h.js:3)\n", sitetest.ExitNotFine},
		{"h.js", "export const a = 1", "the script exports no default function", sitetest.ExitNotFine},
		{"h.js", `import left from "left-pad"; export default () => {}`, `h.js:1:18: the package "left-pad" is not installed: run npm install`, sitetest.ExitNotFine},
		{"h.ts", "import { total } from \"./prices\";\nexport default total;", `h.ts:1:23: Could not resolve "./prices"`, sitetest.ExitNotFine},
		{"h.js", `import test from "node:test"; export default () => {}`, `h.js:1:18: handlers cannot use Node's module "test"`, sitetest.ExitNotFine},
		{"h.js", "await new Promise(() => {}); export default () => {}", "the top level of the script waits for something that needs a message", sitetest.ExitNotFine},
		{"h.c", "", "h.c is not a .js, .ts or .py file", sitetest.ExitUsage},
	} {
		s.Write(tc.file, tc.script)
		_, stderr, status := s.Do("build", tc.file, "-o", "out.wasm")
		if status != tc.status || !strings.Contains(stderr, tc.want) {
			t.Errorf("%q: status %d, %s", tc.script, status, stderr)
		}
	}
	s.Write("h.js", `if (!guesthand.config("url")) throw new Error("no url"); export default () => {}`)
	s.Must("build", "h.js", "--no-start")
	s.Write("config.toml", sitetest.Quiet+"[handlers.h]\nconfig = { url = 'a' }\nsecrets = { KEY = 'env:MISTAKES_TOKEN' }\n")
	s.Must("build", "h.js")
	s.Write("h.js", `const key = process.env.KEY; export default () => key`)
	if _, stderr, _ := s.Do("build", "h.js"); !strings.Contains(stderr, "read this one in the handler name=KEY") {
		t.Errorf("a secret at the top level: %s", stderr)
	}
	s.Write("h.js", `process.env.url.length; export default () => {}`)
	s.Must("build", "h.js")
	if out := s.Must("inspect", "h.wasm"); strings.Contains(out, "TypeError") {
		t.Errorf("inspect has started it without its environment: %s", out)
	}
	if left, _ := filepath.Glob(filepath.Join(s.Dir, ".guesthand-*")); left != nil {
		t.Errorf("left behind: %v", left)
	}
	if _, err := os.Stat(filepath.Join(s.Dir, "out.wasm")); err == nil {
		t.Error("a module of a script that cannot start")
	}
}

// Each message gets different random numbers, although all instances are copies of one image.
func TestScriptsDrawRandomNumbers(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	module := buildScript(s, t, `export default () => String(Math.random())`)
	if a, b := s.Must("invoke", module, "--json"), s.Must("invoke", module, "--json"); sitetest.Lines[sitetest.Invocation](t, a)[0].Result == sitetest.Lines[sitetest.Invocation](t, b)[0].Result {
		t.Error("the same number twice")
	}
}

// The JavaScript runtime imports every function, but inspect lists only the permissions that the script uses.
func TestInspectScripts(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	for script, want := range map[string]string{
		`export default () => {}`: "",
		`export default () => { fetch("https://example.com"); guesthand.kv.get("k"); }`:   "http,kv",
		`const { send } = guesthand; export default () => send({ queue: "q", job: "j" })`: "send",
	} {
		got := sitetest.Lines[sitetest.Inspection](t, s.Must("inspect", buildScript(s, t, script), "--json"))[0]
		if strings.Join(got.Needs, ",") != want || got.Dialect != "native" || !got.Metered {
			t.Errorf("%s: %+v", script, got)
		}
	}
}

func TestInspectStartsWithTheGrants(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("h.js", `import net from "node:net";
		await new Promise((done, fail) => net.connect(5432, "main", done).on("error", fail));
		export default () => {}`)
	s.Must("build", "h.js", "--no-start")
	for grant, starts := range map[string]bool{"[handlers.h]\nsql = 'main'\n": true, "": false} {
		s.Write("config.toml", sitetest.Quiet+"[databases.main]\nurl = 'postgres://127.0.0.1/none'\n"+grant)
		if got := sitetest.Lines[sitetest.Inspection](t, s.Must("inspect", "h.wasm", "--json"))[0]; (got.StartError == "") != starts {
			t.Errorf("inspect with %q: start error %q, want a start: %t", grant, got.StartError, starts)
		}
	}
}
