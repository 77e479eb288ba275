package javascript

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestAddonsStopNothing(t *testing.T) {
	dir := buildtest.Plant(t, map[string]string{
		"node_modules/fast/index.js":     `exports.run = require("./build/Release/fast").run`,
		"node_modules/late/package.json": `{ "type": "module" }`,
		"node_modules/late/index.js":     `export const pure = 1; export default () => require("bindings")("late")`,
		"node_modules/needs/index.js":    `const { Base, run } = { ...require("fast") }; exports.A = class extends Base {}; exports.run = run.bind(null)`,
		"node_modules/between/index.js":  `module.exports = require("fast")`,
		"node_modules/tries/index.js":    `try { require("between"); exports.way = "native" } catch { exports.way = "pure" }`,
		"node_modules/calls/index.js":    `const load = () => require("fast"); try { load(); exports.way = "native" } catch { exports.way = "pure" }`,
		"node_modules/own/index.js":      `try { require("node-gyp-build")(__dirname); exports.way = "native" } catch { exports.way = "pure" }`,
		"shared.mjs":                     `export * from "fast"; export * as all from "fast"; export const two = 2`,
		"h.mjs": `import late, { pure } from "late"; import needs from "needs";
			import tries from "tries"; import calls from "calls"; import own from "own";
			const uses = {
				fallbacks: async () => [pure, (await import("./shared.mjs")).two, tries.way, calls.way, own.way].join(),
				run: needs.run,
				extend: () => new needs.A(),
				passedOn: async () => (await import("./shared.mjs")).run(),
				unlisted: async () => (await import("./shared.mjs")).all.other(),
				onDemand: () => import("fast"),
				late,
				caught() { try { needs.run() } catch {} },
			};
			export default (m) => uses[m.text]()`,
	})
	w := newWorkshop(t)
	w.ExpectAll(w.Start(filepath.Join(dir, "h.mjs"), ""), map[string]string{
		"fallbacks": "success 1,2,pure,pure,pure",
		"run":       "permanent fast.run is not supported: it needs machine code; use a package in JavaScript or WebAssembly",
		"extend":    "permanent fast.Base is not supported...",
		"passedOn":  "permanent fast.run is not supported...",
		"unlisted":  "permanent fast.other is not supported...",
		"onDemand":  "retry fast needs a native addon...",
		"late":      "permanent late is not supported...",
		"caught":    "permanent...",
	})
	const want = "these packages need machine code, so a message that uses them fails: fast, imported by h.mjs, needs, shared.mjs; late, imported by h.mjs"
	if got := warningsOf(t, filepath.Join(dir, "h.mjs")); got != want {
		t.Errorf("build says %q, want %q", got, want)
	}
}

func TestScriptOfVMStopsNothing(t *testing.T) {
	const made = `import { Script } from "node:vm"; const s = new Script("6 * 7"); export default () => `
	newWorkshop(t).tryScripts(t.TempDir(), nil, []scriptCase{
		{made + `s.runInThisContext()`, "success 42"},
		{made + `s.runInNewContext({})`, "retry vm.Script.runInNewContext is not available..."},
		{made + `new Script("6 *")`, "retry SyntaxError..."},
	}...)
}

func TestAddonsOfRealPackages(t *testing.T) {
	buildtest.SkipIfShort(t)
	file := filepath.Join(wasmProject(t), "natives.mjs")
	const refused = " is not supported: it needs machine code; use "
	w := newWorkshop(t)
	w.ExpectAll(w.Start(file, ""), map[string]string{
		"msgpackr": "success a fallback",
		"sharp":    "permanent sharp" + refused + "@silvia-odwyer/photon-node",
		"bcrypt":   "permanent bcrypt.compare" + refused + "hash-wasm",
		"argon2":   "permanent @node-rs/argon2.hash" + refused + "hash-wasm",
		"sqlite":   "permanent better-sqlite3" + refused + "sql.js",
		"grpc":     "permanent gRPC is not supported: use the service's HTTP API...",
	})
	got := warningsOf(t, file)
	if !strings.Contains(got, "handlers have no gRPC") || strings.Count(got, "imported by natives.mjs (use ") != 4 || strings.Contains(got, "msgpackr") {
		t.Errorf("build says %q, want gRPC and four native packages", got)
	}
}

func TestFilesBesideTheScriptAreAnObstacle(t *testing.T) {
	dir := buildtest.Plant(t, map[string]string{
		"h.js":     `import "./mails.js"; import "./other.js"; export const send = () => {}`,
		"mails.js": `const folder = __dirname + "/templates/"; exports.read = (name) => require("fs").readFileSync(folder + name)`,
		"other.js": `exports.read = () => require("fs").readFileSync("/data/prices") // not __dirname + name`,
	})
	obstacles := newWorkshop(t).Link(build.Request{File: filepath.Join(dir, "h.js"), Processor: "send"}).Report.Obstacles
	if len(obstacles) != 1 || obstacles[0].Where != "mails.js" {
		t.Errorf("the obstacles are %+v, want one for mails.js", obstacles)
	}
}
