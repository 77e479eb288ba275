package javascript

import (
	"bytes"
	"compress/flate"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestDiagnose(t *testing.T) {
	const app = `import { Queue, Worker } from "bullmq"; const work = () => new Worker("q", () => 1);`
	w := newWorkshop(t)
	for script, want := range map[string]build.Diagnosis{
		`export default () => 1`: {},
		`throw new Error("ReferenceError ENOENT JSON: it is not supported: the script has no x")`: {},
		`misspelt()`: {Mistake: true},
		`try { misspelt() } catch (cause) { throw new Error("wrapped", { cause }) }`: {Mistake: true},
		`export const other = 1`:                             {Mistake: true},
		`require("fs").readFileSync("/gone")`:                {FileSystem: true},
		`require("fs").writeFileSync("/a", "")`:              {FileSystem: true},
		`JSON.parse("{")`:                                    {InvalidValue: true},
		app + `await new Queue("q").getJobCounts()`:          {Unsupported: true},
		app + `setTimeout(work, 50)`:                         {},
		app + `new Promise(setImmediate).then(work)`:         {},
		app + `new Promise(setImmediate).then(() => gone())`: {Mistake: true},
	} {
		checktest.Prints(t, "Diagnose() of "+script, diagnose(w, build.Request{File: w.Write("h.js", script)}), want)
	}
	misnamed := build.Request{File: w.Write("h.js", `export const a = () => 1`), Processor: "b"}
	checktest.Prints(t, "Diagnose() with a wrong --processor", diagnose(w, misnamed), build.Diagnosis{Mistake: true})
	lambda := build.Request{File: w.Write("h.js", `if (!process.env.LAMBDA_TASK_ROOT) gone(); export const handler = () => 1`)}
	checktest.Prints(t, "Diagnose() of a function for Lambda", diagnose(w, lambda), build.Diagnosis{})
}

func collect(w workshop, r build.Request) build.Builder {
	w.Helper()
	r.Engine = w.Engine
	r.Log = slog.New(slog.DiscardHandler)
	b := Language.New(r)
	if _, err := b.Collect(w.Context()); err != nil {
		w.Fatalf("Collect() = %v", err)
	}
	return b
}

func diagnose(w workshop, r build.Request) build.Diagnosis {
	w.Helper()
	diagnosis, err := collect(w, r).Diagnose(w.Context(), buildtest.Unconfigured())
	if err != nil {
		w.Errorf("Diagnose() = %v", err)
	}
	return diagnosis
}

func TestKindOfModule(t *testing.T) {
	const typed = `import type { Job } from "bullmq";`
	w := newWorkshop(t)
	for _, tc := range []struct{ script, handler, want string }{
		{`export default () => 1`, "", "false false"},
		{`export const lambdaHandler = () => 1`, "", "true false"},
		{`export const handler = () => 1; export default handler`, "", "false false"},
		{`exports.handler = () => 1`, "", "true false"},
		{`module.exports = () => 1 // exports.handler`, "", "false false"},
		{`export const run = () => 1`, "run", "true false"},
		{typed + `export const run = () => 1`, "run", "false false"},
		{typed + `export const handler = () => 1`, "handler", "true false"},
		{typed + `export default () => 1`, "default", "true false"},
		{`import { Worker } from "bullmq"; new Worker("q", () => 1)`, "", "false true"},
		{`import { Queue } from "bullmq"; const q = new Queue("q"); export default () => 'instances = "worker"'`, "", "false false"},
	} {
		m, err := collect(w, build.Request{File: w.Write("h.ts", tc.script), Handler: tc.handler}).Link(t.Context())
		checktest.Prints(t, "ForLambda and IsApplication of "+tc.script, fmt.Sprint(m.ForLambda, m.IsApplication, err), tc.want+" <nil>")
	}
}

func TestObstaclesOfAnApplication(t *testing.T) {
	dir := buildtest.Plant(t, tree{
		"h.ts":                       "import 'fast'; import 'node:gone';\n@Object class A {}\nexport const run = () => A",
		"tsconfig.json":              `{ "compilerOptions": { "experimentalDecorators": true, "emitDecoratorMetadata": true } }`,
		"node_modules/fast/index.js": `require("bindings")("fast")`,
	})
	built := newWorkshop(t).Link(build.Request{File: filepath.Join(dir, "h.ts"), Processor: "run"})
	buildtest.Golden(t, built.Report.Text("h")+fmt.Sprintln(built.Err))
}

func TestDeclaredChanges(t *testing.T) {
	declarations := fstest.MapFS{"javascript/packages/standin/ours.js": {Data: []byte(`ran("ours")`)}}
	for name, text := range map[string]string{
		"edited": `change = [{ kind = "patch", what = "w", warning = "it was edited", edit = [{ old = "old", new = "new" },
			{ files = '/(\w+)\.cjs$', source = 'ran("${1}-replaced")' }, { files = 'index', append = 'ran("appended")' }] }]`,
		"newer":     `tried = ["1"]` + "\n" + `change = [{ kind = "patch", what = "w", untried = "skip", edit = [{ source = "" }, { old = "old", new = "new" }] }]`,
		"generated": `change = [{ kind = "patch", what = "w", edit = [{ contains = ["MARK", "old"], source = 'ran("regenerated")' }] }]`,
		"standin":   `change = [{ kind = "stand-in", what = "w", code = ["ours.js"] }]`,
		"refused":   `change = [{ kind = "refusal", what = "w", error = "use another" }]`,
		"small":     `change = [{ kind = "patch", what = "w", web = true }]`,
	} {
		declarations["javascript/packages/"+name+"/package.toml"] = &fstest.MapFile{Data: []byte(text)}
	}
	installed := tree{
		"node_modules/edited/index.js": `require("./part.cjs"); ran("old")`, "node_modules/edited/part.cjs": "",
		"node_modules/newer/index.js": `ran("old")`, "node_modules/newer/package.json": `{ "name": "newer", "version": "2.0.0" }`,
		"node_modules/standin/index.js": `ran("theirs")`, "node_modules/refused/index.js": `ran("refused")`,
		"node_modules/user/index.js":      `import "standin"; import "refused"`,
		"node_modules/small/package.json": `{ "name": "small", "main": "n.js", "browser": "b.js" }`,
		"node_modules/small/n.js":         `ran("node")`, "node_modules/small/b.js": `ran("web")`,
		"made.js": `ran("old", "MARK")`, "other.js": `ran("MARK")`,
	}
	for imported, want := range map[string]string{
		"edited": "part-replaced new appended [it was edited]", "newer": "old [newer 2.0.0 was not tried, so guesthand's patch is left out (w); tried: 1]",
		"./made.js": "regenerated []", "./other.js": "MARK []", "standin": "ours []", "user": "theirs refused []", "small": "web []",
		"refused": "h.js:1:8: use another",
	} {
		declared, err := adapted.Read(declarations, "javascript")
		if err != nil {
			t.Fatal(err)
		}
		dir := buildtest.Plant(t, installed, tree{"h.js": fmt.Sprintf("import %q", imported)})
		b, err := Join(t.Context(), filepath.Join(dir, "h.js"), Options{Declared: declared})
		var got string
		for _, m := range regexp.MustCompile(`\bran\("([\w-]+)`).FindAllSubmatch(b.Script.Code, -1) {
			got += string(m[1]) + " "
		}
		got += fmt.Sprint(b.Warnings)
		if err != nil {
			got = err.Error()
		}
		checktest.Prints(t, "the bundle with "+imported, got, want)
	}
}

func TestPreparations(t *testing.T) {
	const own = "\n\n// h.js\nf(\"Europe/Berlin\", \"Europe/Berlin\", \"de-DE\", \"de\", 'Hi {{a}}', `{% b %}`, `{{${c}}}`)"
	const others = "\n\n// node_modules/p/a.js\nf(\"Asia/Tokyo\")\n\n// guesthand:node/os\nvar require_os = f(\"en-US\")"
	short := strings.NewReplacer(sharedByRuntime, "", "\n", "")
	const always = `.prepare(() => require_os(), 0);.ownTexts.zones = ["Europe/Berlin"];.ownTexts.locales = ["de-DE"];`
	checktest.Prints(t, "preparations()", short.Replace(preparations(own+others, nil)), always)
	checktest.Prints(t, "preparations() with a template engine", short.Replace(preparations(own+others+`ownTexts("templates")`, nil)),
		always+".ownTexts.templates = ['Hi {{a}}', `{% b %}`];")
	checktest.Prints(t, "matching()", matching([]string{"aa", "b", "aaaa", "aaa", "a"}, lazy.Regexp("a"), 5), "[aa aaa]")
}

func TestFilesThatLoadAtTheStart(t *testing.T) {
	for code, want := range map[string]string{
		"": "lazy", "new URL(process.env.A)": "lazy url process", "a" + licences + " Buffer": "lazy", "new DecompressionStream": "lazy streams compression",
		"Buffer Blob Intl localeCompare subtle MessageChannel": "lazy buffer blob intl collator subtle rare",
	} {
		files, err := libraryFor(code, false)
		if err != nil {
			t.Fatal(err)
		}
		source, err := io.ReadAll(flate.NewReader(bytes.NewReader(files[sharedStart])))
		var got []string
		for _, m := range regexp.MustCompile(`"globals/(\w+)"`).FindAllSubmatch(source, -1) {
			got = append(got, string(m[1]))
		}
		checktest.Prints(t, "the files for "+code, fmt.Sprint(strings.Join(got, " "), " ", err), want+" <nil>")
	}
}

func TestClassesKeepTheirNames(t *testing.T) {
	newWorkshop(t).tryScripts(t.TempDir(), tree{"other.ts": `export class Item {}; export class Named { static name() { return "own" } }`}, scriptCase{`
		import * as other from "./other";
		class Item extends Error {}
		class Named { static name() { return "mine" } }
		class Self { static make() { return new Self() } }
		export default () => [other.Item.name, Item.name, other.Named.name(), Named.name(), Self.name].join()`, "success Item,Item,own,mine,Self"})
}

func TestSourceMap(t *testing.T) {
	for mappings, want := range map[string]string{
		"AAAA,C;;ECEAC,gBDDAC": "[{0 0 0 0 -1} {2 2 1 2 1} {2 18 0 1 2}] <nil>",
		"A!":                   "[] invalid source map",
		"gggggggA":             "[] invalid source map",
	} {
		segments, err := decode(mappings)
		checktest.Prints(t, "decode("+mappings+")", fmt.Sprint(segments, " ", err), want)
	}
	at := cursor{rest: "ä𝄞b\ncd"}
	checktest.Prints(t, "the offsets", []uint32{at.move(0, 1), at.move(0, 3), at.move(1, 1), at.move(5, 0)}, "[2 6 9 10]")
}

func TestTSConfig(t *testing.T) {
	dir := buildtest.Plant(t, tree{
		"tsconfig.json":                 "{ \"extends\": [\"base/strict\", \"./c\", \"gone\"], \"compilerOptions\": { \"a\": \"own\", }, /* x */ }",
		"node_modules/base/strict.json": `{ "compilerOptions": { "a": 1, "b": 1, "target": "ES5", "module": "CommonJS" } }`,
		"c/tsconfig.json":               `{ "extends": "../tsconfig.json", "compilerOptions": { "b": true } }`,
		"empty.json":                    "// nothing", "broken.json": "{\n/*\n*/ x }", "wrong.json": `{ "extends": "./broken" }`,
	})
	t.Chdir(dir)
	c, err := readTSConfig(filepath.Join(dir, "tsconfig.json"))
	checktest.Prints(t, "readTSConfig()", fmt.Sprint(c.options, err), "map[a:own b:true module:CommonJS target:ES5] <nil>")
	checktest.Prints(t, "isOn(a), isOn(b), hasOldTarget(), importsByRequire()", []bool{c.isOn("a"), c.isOn("b"), c.hasOldTarget(), c.importsByRequire()}, "[false true true true]")
	c.options["esModuleInterop"] = true
	checktest.Prints(t, "importsByRequire() with esModuleInterop", c.importsByRequire(), false)
	_, err = readTSConfig("empty.json")
	checktest.Prints(t, "readTSConfig(empty.json)", err, nil)
	if _, err := readTSConfig("wrong.json"); !strings.HasPrefix(fmt.Sprint(err), "broken.json:3 is not JSON") {
		t.Errorf("readTSConfig(wrong.json) = %v, want an error in broken.json:3", err)
	}
}

func TestProjectForTSC(t *testing.T) {
	dir := buildtest.Plant(t, tree{"node_modules/@types/node/index.d.ts": ""})
	var got strings.Builder
	for _, tc := range []struct{ version, target, handler string }{
		{"5.3.0", "", "h.js"}, {"5.4.1", "es2022", "h.ts"}, {"5.6.0", "ES6", "h.js"}, {"6.0.0", "", "h.js"},
	} {
		c := &compiler{handler: tc.handler, outputs: map[string]string{"base": "out"}}
		project := filepath.Join(dir, "project.json")
		err := c.writeProject(project, filepath.Join(dir, "a.ts"), tsconfig{"base", map[string]any{"target": tc.target}}, tc.version)
		text, readErr := os.ReadFile(project)
		fmt.Fprintln(&got, tc, strings.ReplaceAll(string(text), dir, "."), errors.Join(err, readErr))
	}
	buildtest.Golden(t, got.String())
}

func TestPlainNamespaces(t *testing.T) {
	dir := buildtest.Plant(t, tree{
		"node_modules/dual/package.json": `{ "main": "a.js", "module": "b.js" }`, "node_modules/data/package.json": `{ "main": "a.json" }`,
		"node_modules/plain/package.json": `{ "main": "a.js" }`,
	})
	for source, changes := range map[string]bool{
		`import * as a from "dual"`: true, `import * as a from "data"`: true, `import * as a from "./a.json"`: true,
		`import * as a from "plain"; a()`: true, `import * as a from "plain"; a.b()`: false, `import * as a from "dual/part"`: false,
		`import * as a from "./own"; a.f()`: false, `// import * as a from "dual"`: false,
		"import*as /* b */ a\n from'plain'; class B extends a {}": true, `import * as a from "plain"; f("a()", (a) => a(), a.b as a)`: false,
	} {
		got := withPlainNamespaces(dir, []byte(source), api.LoaderTS)
		checktest.Prints(t, "whether "+source+" becomes a require", bytes.HasPrefix(got, []byte(`import a = require("`)), changes)
	}
}

func TestWrangler(t *testing.T) {
	top := buildtest.Plant(t, tree{"wrangler.toml": "name = 'top'", "a/src/h.js": "", "b/package.json": "{}", "c/wrangler.toml": "=",
		"d/wrangler.json": `{ "vars": { "z": 1, "a": 2 } }`, "d/wrangler.toml": "name = 'second'"})
	for _, tc := range []struct{ root, dir, want string }{
		{"", "a/src", `export default {"name":"top"};`}, {top + "/a", "a/src", "export default {};"}, {"", "b", "export default {};"},
		{"", "c", "throw new Error("}, {"", "d", `export default {"vars":{"z":1,"a":2}};`},
	} {
		if got := wranglerModule(tc.root, filepath.Join(top, tc.dir)); !strings.HasPrefix(got, tc.want) {
			t.Errorf("wranglerModule(%q, %s) = %s, want %s", tc.root, tc.dir, got, tc.want)
		}
	}
}

func TestManifest(t *testing.T) {
	for text, want := range map[string]string{ // hasModuleField, hasBinaries, hasWebVariant, and whether it finds the driver
		`{}`: "false false false false",
		"\ufeff" + `{ "main": "a", "module": "b" }`:                                  "true false false false",
		`{ "main": "a", "module": "b", "exports": { "node": "a" } }`:                 "false false true false",
		`{ "imports": { "#a": { "browser": "a" } }, "binary": {} }`:                  "false true true false",
		`{ "browser": "a", "napi": {} }`:                                             "false true false false",
		`{ "optionalDependencies": { "p-linux-x64-gnu": "1" } }`:                     "false true false false",
		`{ "browser": "a", "peerDependenciesMeta": { "pg": { "optional": true } } }`: "false false false true",
	} {
		m := readManifest(buildtest.Plant(t, tree{"package.json": text, "node_modules/pg/index.js": ""}))
		checktest.Prints(t, "the manifest "+text, fmt.Sprint(m.hasModuleField(), m.hasBinaries(), m.hasWebVariant(), m.pgDriverDir != ""), want)
	}
	for path, want := range map[string]string{"a/b": "a", "@a/b/c": "@a/b", "@a": "@a", "./a": "", "#a": "", "/a": "", "node:a": "", "": ""} {
		checktest.Prints(t, "packageName("+path+")", packageName(path), want)
	}
	_, err := readProject("", buildtest.Plant(t, tree{"package.json": `{ "guesthand": { "browser": "a" } }`}))
	if !strings.Contains(fmt.Sprint(err), `"guesthand" must look like`) {
		t.Errorf("readProject() with a wrong type = %v, want an example", err)
	}
}

func TestComputedRequireFindsTheDriver(t *testing.T) {
	dir := buildtest.Plant(t, tree{
		"node_modules/orm/package.json": `{ "name": "orm", "dependencies": { "pg": "8" } }`,
		"node_modules/orm/index.js":     `module.exports = (name) => require(name)`, "node_modules/pg/index.js": `module.exports = "the driver"`,
	})
	newWorkshop(t).tryScripts(dir, nil, scriptCase{`import load from "orm"; export default () => load("p" + "g".trim())`, "success the driver"},
		scriptCase{`import load from "orm"; export default () => load("other")`, "retry Cannot find module 'other'..."})
}

func TestTextsInOtherEncodings(t *testing.T) {
	newWorkshop(t).tryScripts(t.TempDir(), tree{"wide.txt": "\xff\xfeK\x00\xf6\x00", "latin.js": "// K\xf6ln\nexport default 1", "bad.js": "export default 'K\xf6ln'"},
		scriptCase{`import a from "./wide.txt"; import b from "./latin.js"; export default () => a + b`, "success Kö1"},
		scriptCase{`import "./bad.js"`, "bad.js "})
}

func TestDecoratorHooks(t *testing.T) {
	got := withDecoratorHooks("var __decorateClass = a, __decorateParam = b;\n// h.ts\nvar __decorateClass = c;")
	for _, want := range []string{"__decorateClass$plain = a,", "__decorateParam$plain = b;\n// h.ts\nvar __decorateClass = c;"} {
		if !strings.Contains(got, want) {
			t.Errorf("withDecoratorHooks() = %q, want %q in it", got, want)
		}
	}
}

func TestDecoratorsWithoutTheCompiler(t *testing.T) {
	newWorkshop(t).tryScripts(t.TempDir(), tree{
		"tsconfig.json": `{ "compilerOptions": { "experimentalDecorators": true, "emitDecoratorMetadata": true } }`,
	}, scriptCase{"const mark = (c) => { c.marked = 1 };\n@mark class A {}\nexport default () => A.marked", "success 1"})
}
