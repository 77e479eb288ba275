package javascript

import (
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func packagesIn(t *testing.T, files tree) *packages {
	t.Helper()
	declared, err := adapted.Read(guest.Files, "javascript")
	if err != nil {
		t.Fatal(err)
	}
	p, free, err := newPackages(buildtest.Plant(t, files), Options{Declared: declared})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	return p
}

func TestRealPath(t *testing.T) {
	top := buildtest.Plant(t, tree{"a.zip": "", "link.zip": "-> a.zip"})
	for path, want := range map[string]string{
		"/link.zip": "/a.zip", "/link.zip/b/c": "/a.zip/b/c", "/gone": "/gone", "/a/b/__virtual__/x/1/c": "/a/c", "/a/$$virtual/x/0/c": "/a/c",
		"/__virtual__/c": "", "/__virtual__/x/0/$$virtual/x/0/c": "",
	} {
		checktest.Prints(t, "realPath("+path+")", strings.TrimPrefix(realPath(top+path), top), want)
	}
	for path, want := range map[string]bool{"/link.zip": false, "/virtual": false, "/__virtual__/x/0/c": true} {
		checktest.Prints(t, "realPathDiffers("+path+")", realPathDiffers(top+path), want)
	}
}

func TestSourceMapsThatAFileMayName(t *testing.T) {
	for written, want := range map[string]bool{
		"own.map": false, "gone.map": false, "../..": false, "data:../../a.map": false, "https://a.example$TOP/a.map": false, "%": false,
		"../../a.map": true, "../../a.map*/": true, "file://$TOP/a.map": true, "__virtual__/a.map": true, "../.cache/a.map": true,
	} {
		p := packagesIn(t, tree{"a.map": "", "node_modules/.cache/a.map": "", "node_modules/p/own.map": "", "node_modules/p/a.js": "//# sourceMappingURL=" + written})
		err := newBounds("", "", p).load(api.OnLoadArgs{Path: p.dir + "/node_modules/p/a.js"})
		checktest.Prints(t, "whether the map "+written+" is refused", err != nil, want)
	}
	p := packagesIn(t, tree{"a.map": "", "up/a.js": "//# sourceMappingURL=../a.map",
		"up/wide.js": "\xff\xfe" + strings.Join(strings.Split("//# sourceMappingURL=../a.map", ""), "\x00") + "\x00"})
	for _, tc := range []struct{ root, file, want string }{
		{"", "/up/a.js", "<nil>"},
		{"", "/a.zip/node_modules/p/a.js", "<nil>"},
		{"", "/node_modules/p/gone.js", "no such file"},
		{"", "/__virtual__/a.js", "only pretends to be one of Yarn"},
		{p.dir + "/up", "/up/a.zip/node_modules/p/a.js", "no such file"},
		{p.dir + "/up", "/up/a.js", "the source map of a.js"},
		{p.dir + "/up", "/up/wide.js", "the source map of wide.js"},
	} {
		if err := newBounds(tc.root, "", p).load(api.OnLoadArgs{Path: p.dir + tc.file}); !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("load(%s) with the root %q = %v, want %s", tc.file, tc.root, err, tc.want)
		}
	}
}

func TestErrorsRevealNothingOutsideTheRoot(t *testing.T) {
	p := packagesIn(t, nil)
	at := func(file string) api.Message { return api.Message{Text: "bad", Location: &api.Location{File: file}} }
	for root, want := range map[string]string{"": "bad|bad|bad|bad|bad|bad|", p.dir + "/up": "bad|bad|bad|bad|a package.json or tsconfig.json: " + errOutsideRoot.Error() + "|"} {
		var got string
		for _, m := range newBounds(root, "", p).withoutOutside([]api.Message{{Text: "bad"}, at(entry), at("up/a"), at(p.dir + "/up/a"), at("a"), at("/a")}) {
			got += m.Text + "|"
		}
		checktest.Prints(t, "withoutOutside() with the root "+root, got, want)
	}
}

func TestWhichWebAssemblyMayBeEmbedded(t *testing.T) {
	p := packagesIn(t, tree{"h.js": "named.wasm", "node_modules/p/a.js": "other.wasm"})
	b := newBounds(p.dir, p.dir+"/h.js", p)
	b.loaded = map[string]string{"h.js": p.dir + "/h.js", "a.js": p.dir + "/node_modules/p/a.js"}
	for range 2 {
		for file, want := range map[string]string{"named.wasm": "true true", "other.wasm": "false true", "node_modules/p/a.wasm": "true true",
			"../named.wasm": "false false", "__virtual__/named.wasm": "false false"} {
			path := filepath.Join(p.dir, file)
			checktest.Prints(t, "mayEmbed("+file+"), unlisted and listed", fmt.Sprint(b.mayEmbed(path, false), b.mayEmbed(path, true)), want)
		}
	}
	checktest.Prints(t, "the number of warnings", len(b.leftOut), 1)
	checktest.Prints(t, "fileOf()", b.fileOf("h.js with { a } with { b }")+"|"+b.fileOf("gone with { a }"), p.dir+"/h.js|")
}

func TestWorkspacesAndPatterns(t *testing.T) {
	p := packagesIn(t, tree{"app/h.js": "", "lib/a.js": "", "node_modules/lib": "-> ../lib", "node_modules/app": "-> ../app",
		"node_modules/p/node_modules/own": "-> ../../../lib", "node_modules/p/loop/self": "-> .", "node_modules/p/out/lib": "-> ../../../lib"})
	b := newBounds("", p.dir+"/app/h.js", p)
	for pair, want := range map[[2]string]bool{{"lib", "/lib/a.js"}: true, {"lib", "/lib/.env"}: false, {"lib", "/a.js"}: false,
		{"app", "/app/a.js"}: false, {"own", "/lib/a.js"}: false, {"", "/lib/a.js"}: false, {"gone", "/lib/a.js"}: false} {
		checktest.Prints(t, fmt.Sprint("inWorkspace", pair), b.inWorkspace(pair[0], p.dir+"/node_modules/p", p.dir+pair[1]), want)
	}
	b.loaded = map[string]string{"a": p.dir + "/lib/a.js", "b": p.dir + "/node_modules/p/loop/a.js"}
	for pattern, want := range map[string]bool{"./out/*": true, "./out/a*.js": true, "./loop/*": false, "out/*": false, "./out/a.js": false, "./__virtual__/*": true} {
		checktest.Prints(t, "patternLeaves("+pattern+")", b.patternLeaves(p.dir+"/node_modules/p/a.js", pattern), want)
	}
	for path, want := range map[string]string{"./node_modules/p/a": "/node_modules/p", p.dir + "/node_modules/p": "/node_modules/p",
		"./node_modules/lib/a": "", "./node_modules/.cache/a": "", "./a": ""} {
		checktest.Prints(t, "packageAt("+path+")", strings.TrimPrefix(b.packageAt(p.dir, path), p.dir), want)
	}
	b.handler = p.dir + "/node_modules/p/h.js"
	checktest.Prints(t, "isAuthors() of the handler's package and of another", fmt.Sprint(b.isAuthors(p.dir+"/node_modules/p/a.js"), b.isAuthors("/node_modules/q/a.js")), "true false")
}

func TestWhichImportsMayBeCaught(t *testing.T) {
	const call = `require("p")`
	for _, tc := range []struct {
		file, source, kind, imported string
		want                         bool
	}{
		{"a.js", call, "require-call", "node_modules/p/a.js", false},
		{"a.js", "try { " + call + " } catch {}", "require-call", "own.js", true},
		{"a.js", "() => " + call, "require-call", "own.js", false},
		{"a.js", "() => " + call, "require-call", "node_modules/p/a.js", true},
		{"a.js", "() => " + call, "import-statement", "node_modules/p/a.js", false},
		{"a.js", "await a; for await (b of c); () => " + call, "require-call", "node_modules/p/a.js", true},
		{"a.js", "for await (b of c); " + call, "require-call", "node_modules/p/a.js", false},
		{"a.ts", "import p = " + call + "; p(<T>a)", "require-call", "node_modules/p/a.js", false},
		{"a.tsx", "let a: T = <b/>; " + call, "require-call", "node_modules/p/a.js", false},
	} {
		g := &graph{dir: buildtest.Plant(t, tree{tc.file: tc.source})}
		checktest.Prints(t, fmt.Sprint("mayCatch", tc), g.mayCatch(tc.file, edge{Path: tc.imported, Original: "p", Kind: tc.kind}), tc.want)
	}
	g, err := readGraph("/node_modules/own", `{"inputs": {"guesthand:entry": {"imports": [{"path": "a", "kind": "import-statement"}, {"path": "other", "kind": "import-statement"}]},
		"a": {"imports": [{"path": "b", "kind": "import-statement"}, {"path": "caught", "kind": "require-call"}]}}}`)
	checktest.Prints(t, "unguarded()", fmt.Sprint(slices.Sorted(maps.Keys(g.unguarded([]string{"b", "caught"}))), err), "[a b guesthand:entry] <nil>")
	checktest.Prints(t, "packageOf() of a built-in file", g.packageOf(entry), "")
}

func TestChangesOfVariant(t *testing.T) {
	files := tree{"node_modules/p/package.json": `{ "name": "p", "main": "a", "module": "b", "browser": "c" }`, "node_modules/plain/package.json": "{}"}
	at := &api.Location{File: "node_modules/p/a.js"}
	lacks := func(name, export string) api.BuildResult {
		return api.BuildResult{Warnings: []api.Message{{Text: fmt.Sprintf(`No matching export in "node_modules/%s/a.js" for import %q`, name, export)}}}
	}
	for _, tc := range []struct {
		result api.BuildResult
		want   string // whether a rebuild is needed, the variant of p, and the reason for the variant web
	}{
		{lacks("p", "default"), fmt.Sprint(true, nodeMain, "")},
		{lacks("p", "a"), fmt.Sprint(true, web, "does not export a")},
		{lacks("plain", "default"), fmt.Sprint(false, nodeModule, "")},
		{lacks("gone", "a"), fmt.Sprint(false, nodeModule, "")},
		{api.BuildResult{Errors: []api.Message{{Text: "nowhere"}, {Text: "bad", Location: at}, {Text: "later", Location: at}}}, fmt.Sprint(true, web, "cannot be bundled (bad)")},
		{api.BuildResult{Warnings: []api.Message{{Text: "odd", Location: at}}}, fmt.Sprint(false, nodeModule, "")},
	} {
		p := packagesIn(t, files)
		dir := p.dir + "/node_modules/p"
		checktest.Prints(t, fmt.Sprint("the state after ", tc.result.Errors, tc.result.Warnings), fmt.Sprint(p.needsRebuild(tc.result), p.variantOf(p.manifest(dir)), p.whyWeb[dir].text), tc.want)
		checktest.Prints(t, "needsRebuild() after a clean pass", p.needsRebuild(api.BuildResult{}), false)
	}
	p := packagesIn(t, files)
	m := p.manifest(p.dir + "/node_modules/p")
	p.move(p.manifest(p.dir+"/node_modules/plain"), nodeMain)
	checktest.Prints(t, "the next variants after a needless move", p.next, "map[]")
	p.toWeb(m, webReason{"some", true})
	p.toWeb(m, webReason{"all", false})
	checktest.Prints(t, "the reason", p.whyWeb[m.dir], "{all false}")
	checktest.Prints(t, "the warnings before the variant changes", p.warnings(), "[]")
}

func TestNamesOfClasses(t *testing.T) {
	const plain, renamed = -1, 0
	for _, tc := range []struct {
		line         string
		column, name int
		want         string // the name that the added code replaces
	}{
		{"class A2 {", 6, renamed, "A2"},
		{"class A2 extends f(B) {", 6, renamed, "A2"},
		{"A2 = class {", 0, renamed, "A2"},
		{"var A = class _A {", 4, plain, "_A"},
		{"var A2 = class _Other {", 4, renamed, "A2"},
		{"A = class _A {", 0, plain, ""},
		{"class A {", 6, plain, ""},
		{"class A2 {", 20, renamed, ""},
		{"`class A2 {", 7, renamed, ""},
		{"class A2 extends f(class B {", 6, renamed, ""},
		{"class A2 extends function() {", 6, renamed, ""},
		{"x A2 extends class B {", 2, renamed, ""},
		{"class A2 extends " + strings.Repeat("B", 300) + " {", 6, renamed, ""},
	} {
		want := tc.line
		if tc.want != "" {
			want += ` static { const o = {}.constructor; o.getOwnPropertyDescriptor(this, "name")?.value === "` + tc.want + `" && o.defineProperty(this, "name", { value: "A" }); }`
		}
		checktest.Prints(t, "withClassNames("+tc.line+")", withClassNames(tc.line, []segment{{column: tc.column, name: tc.name}}, []string{"A"}), want)
	}
}

func TestEditsOfSource(t *testing.T) {
	const create = " = createRequire(import.meta.url); "
	for source, want := range map[string]string{
		"const require" + create:                     "const unused$require" + create,
		"export const require" + create:              "export const require" + create,
		"const Q" + create + `Q("a"); (Q) => Q("b")`: "const Q" + create + `require("a"); (Q) => Q("b")`,
		"// const require" + create:                  "// const require" + create,
	} {
		checktest.Prints(t, "withPlainRequire("+source+")", string(withPlainRequire([]byte(source), api.LoaderJS)), want)
	}
	const functions = "f(function a({ b }) {}, '(function c() {})'); function d() {}"
	checktest.Prints(t, "withFunctionNames()", string(withFunctionNames([]byte(functions), api.LoaderJS)), strings.Replace(functions, "{}", "{() => a;}", 1))
	checktest.Prints(t, "readsOwnFile() of WebAssembly", readsOwnFile([]byte(`readFileSync(__dirname + "/a.wasm")`)), false)
	checktest.Prints(t, "withFixedAddons()", string(withFixedAddons([]byte(`require("./" + a + ".node")`))), `require("./computed.node")`)
}

func TestLinesOfAScript(t *testing.T) {
	s, err := script("ab\ncd", []byte(`{"sources": ["a", "b"], "mappings": "AACA,CAAA;ACDA,CDAA"}`), nil)
	checktest.Prints(t, "the files", fmt.Sprint(s.Files, err), fmt.Sprint([]guest.File{{Name: "a"}, {Name: "b", Before: 3}}, nil))
	lines := []guest.Line{{Offset: 0, Number: 2}, {Offset: 3, Number: 4}, {Offset: 4, Number: 1}}
	checktest.Prints(t, "the first offset in a script that diagnoses itself", selfDiagnosing(s).Lines[0].Offset, len(beforeDiagnosed))
	checktest.Prints(t, "the lines", s.Lines, lines)
}

func TestNodeModulesThatAHandlerLacks(t *testing.T) {
	for _, tc := range []struct {
		importer string
		kind     api.ResolveKind
		external bool
	}{
		{"/node_modules/p/a.js", api.ResolveJSRequireCall, true}, {"/node_modules/p/a.js", api.ResolveJSDynamicImport, true},
		{"/node_modules/p/a.js", api.ResolveJSImportStatement, false}, {"/h.js", api.ResolveJSRequireCall, false},
	} {
		found, err := new(library).resolveNode(api.OnResolveArgs{Path: "node:gone", Importer: tc.importer, Kind: tc.kind})
		checktest.Prints(t, fmt.Sprint("whether the import ", tc, " is external, and allowed"), fmt.Sprint(found.External, err == nil), fmt.Sprint(tc.external, tc.external))
	}
}

func TestWarningsOfNativePackages(t *testing.T) {
	dir := buildtest.Plant(t, tree{
		"h.js":                         `import "bcrypt"; import "prebuilt"; import "lookalike"; import "data/a.json"; try { require("caught") } catch {}; export default () => 1`,
		"node_modules/bcrypt/index.js": `require("./a.node"); require("caught")`, "node_modules/bcrypt/a.node": "",
		"node_modules/caught/index.js":   `require("bindings")`,
		"node_modules/prebuilt/index.js": `f()`, "node_modules/prebuilt/package.json": `{ "binary": {} }`,
		"node_modules/data/a.json": "1", "node_modules/data/package.json": `{ "binary": {} }`,
		"node_modules/lookalike/index.js": `require("./a.node")`, "node_modules/lookalike/a.node.js": "",
	})
	log := &buildtest.Log{}
	_, err := Language.New(build.Request{File: filepath.Join(dir, "h.js"), Log: slog.New(log)}).Collect(t.Context())
	checktest.Prints(t, "the warnings and the error", fmt.Sprint(log, err),
		"these packages need machine code, so a message that uses them fails: bcrypt, imported by h.js (use hash-wasm); prebuilt, imported by h.js\n <nil>")
}

func TestOptionsOfTheBundle(t *testing.T) {
	dir := buildtest.Plant(t, tree{
		"a.html": "<b>", "raw.txt": "\xf6", "node_modules/dual/package.json": `{ "main": "n.js", "module": "m.js" }`,
		"node_modules/dual/n.js": `ran("main")`, "node_modules/dual/m.js": `ran("module")`,
		"node_modules/probe/index.js": `try { require("cloudflare:workers") } catch {}`,
		"h.js":                        `import "dual"; import "probe"; import a from "./a.html"; import b from "./raw.txt" with { type: "bytes" }; export default () => [a, b]`})
	b, err := Join(t.Context(), filepath.Join(dir, "h.js"), Options{Node: true})
	checktest.Prints(t, "Join()", err, nil)
	for _, text := range []string{`ran("main")`, `"<b>"`, `require("cloudflare:workers")`} {
		checktest.Prints(t, "whether the script has "+text, strings.Contains(string(b.Script.Code), text), true)
	}
}
