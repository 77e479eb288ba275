package javascript

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

// scriptOf bundles a file with the default options, or with --node.
func scriptOf(t *testing.T, file string, node bool) (guest.Script, error) {
	b, err := Join(t.Context(), file, Options{Node: node})
	return b.Script, err
}

// placeOf returns the file and line that the tables of a script have for the code at text.
func placeOf(t *testing.T, s guest.Script, text string) (file string, line uint32) {
	t.Helper()
	at := strings.Index(string(s.Code), text)
	if at < 0 {
		t.Fatalf("no %q in\n%s", text, s.Code)
	}
	for _, l := range s.Lines {
		if int(l.Offset) <= at {
			line = l.Number
		}
	}
	for _, f := range s.Files {
		if f.Before < line {
			file, at = f.Name, int(line-f.Before)
		}
	}
	return file, uint32(at)
}

func TestPlaces(t *testing.T) {
	t.Parallel()
	dir := buildtest.Plant(t, map[string]string{
		"h.ts":                          "import { one } from \"./lib/one\";\nimport two from \"two\";\ntype T = string;\n\nexport default (m: T) => one(m) +\n  two(m, \"here\");\n",
		"lib/one.ts":                    "\n\n/* 𝄞 */ export const one = (m: string) => \"𝄞äöü\" + (m || \"€\") + \"first\";\n",
		"node_modules/two/package.json": `{ "main": "main.js" }`,
		"node_modules/two/main.js":      "\n\n\n\nmodule.exports = function (a) {\n  return a + \"second\";\n};",
	})
	s, err := scriptOf(t, filepath.Join(dir, "h.ts"), false)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]struct {
		file string
		line uint32
	}{
		`"here"`:   {"h.ts", 6},
		`"first"`:  {"lib/one.ts", 3},
		`"second"`: {"node_modules/two/main.js", 6},
	} {
		if file, line := placeOf(t, s, text); file != want.file || line != want.line {
			t.Errorf("%s is in %s:%d, want %+v", text, file, line, want)
		}
	}
}

// Every module carries the same library, so that must stay small.
func TestSizeOfAPlainHandler(t *testing.T) {
	t.Parallel()
	s, err := scriptOf(t, filepath.Join(buildtest.Plant(t, map[string]string{"h.js": `export default (m) => m.text;`}), "h.js"), false)
	if size := len(s.Module()); err != nil || size > 1_180_000 {
		t.Errorf("the module has %d bytes (error %v), want at most 1,180,000", size, err)
	}
}

func TestVersionOfPackage(t *testing.T) {
	t.Parallel()
	const (
		fields   = `"main": "n.js", "browser": { "./n.js": "./b.js", "./off.js": false, "gone": false }`
		exports  = `"exports": { "workerd": "./b.js", "default": "./n.js" }`
		dual     = `"main": "n.js", "module": "m.js"`
		nodeOnly = `import "undici"; export let a`
		uses     = `import "p"`
	)
	for name, tc := range map[string]struct {
		handler, manifest, node, browser, project string
		onlyNode                                  bool
		want                                      string
	}{
		"fields":        {handler: uses, manifest: fields, want: "node"},
		"conditions":    {handler: uses, manifest: exports, want: "node"},
		"undici":        {handler: uses, manifest: exports, node: `import "undici"`, want: "web"},
		"flag":          {handler: uses, manifest: exports, node: `import "undici"`, onlyNode: true, want: "node"},
		"addon":         {handler: uses, manifest: fields, node: `require("./a.node")`, browser: `import "./off"; import "gone"`, want: "web"},
		"own files":     {handler: uses, manifest: fields, node: `fs.readFileSync(__dirname + "/a")`, want: "web"},
		"a comment":     {handler: uses, manifest: fields, node: `/* fs.readFileSync(__dirname + "/a") */`, want: "node"},
		"only in Node":  {handler: `import { a } from "p"; a()`, manifest: exports, node: nodeOnly, browser: `export {}`, want: "node"},
		"its member":    {handler: `import * as p from "p"; p.a()`, manifest: exports, node: nodeOnly, browser: `export {}`, want: "node"},
		"database":      {handler: uses, manifest: fields + `, "dependencies": { "pg": "8" }`, node: `import "undici"`, want: "node"},
		"export of web": {handler: `import { a } from "p"; a()`, manifest: exports, node: `export {}`, browser: `export let a`, want: "web"},
		"chosen":        {handler: uses, manifest: exports, project: `"guesthand": { "browser": ["p"] }`, want: "web"},
		"imported":      {handler: uses, manifest: dual, want: "module"},
		"also required": {handler: uses + `; require("p")`, manifest: dual, want: "node"},
		"default":       {handler: `import p from "p"; p()`, manifest: dual, node: `exports.a = 1`, want: "node"},
		"createRequire": {handler: uses, manifest: fields, node: `const r$1 = createRequire(import.meta.url); r$1("./off.js")`, want: "off node"},
		"its export":    {handler: uses, manifest: fields, node: `const require = createRequire(import.meta.url); export { require }`, want: "node"},
		"own require":   {handler: `const require = createRequire(import.meta.url); require("p")`, manifest: fields, want: "node"},
	} {
		dir := buildtest.Plant(t, map[string]string{
			"package.json":                 "{" + tc.project + "}",
			"h.js":                         tc.handler + "; export default () => {}",
			"node_modules/undici/index.js": "",
			"node_modules/pg/index.js":     "",
			"node_modules/p/package.json":  `{ "name": "p", ` + tc.manifest + "}",
			"node_modules/p/n.js":          tc.node + `; ran("node")`,
			"node_modules/p/b.js":          tc.browser + `; ran("web")`,
			"node_modules/p/m.js":          `export {}; ran("module")`,
			"node_modules/p/off.js":        `ran("off")`,
			"node_modules/p/a.node":        "",
		})
		s, err := scriptOf(t, filepath.Join(dir, "h.js"), tc.onlyNode)
		var got []string
		for _, m := range regexp.MustCompile(`\bran\("(\w+)`).FindAllStringSubmatch(string(s.Code), -1) {
			got = append(got, m[1])
		}
		if err != nil || strings.Join(got, " ") != tc.want {
			t.Errorf("%s: the script has %q, want %s: %v", name, got, tc.want, err)
		}
	}
}

// Only a package that npm would not have installed may be missing, and only if it is imported on demand.
func TestMissingPackages(t *testing.T) {
	t.Parallel()
	const install = `the package "gone" is not installed: run npm install`
	for _, tc := range []struct{ handler, manifest, code, want string }{
		{`import "p"`, `{}`, `exports.f = () => [require("gone"), import("gone")]`, ""},
		{`import "p"`, `{}`, `import "gone"`, install},
		{`import "p"`, `{ "dependencies": { "gone": "1" } }`, `require("gone")`, install},
		{`import "p"`, `{ "peerDependencies": { "gone": "1" } }`, `require("gone")`, install},
		{`require("gone")`, `{}`, ``, install},
		{`import "p"`, `{}`, `import "cloudflare:sockets"`, `Could not resolve "cloudflare:sockets"`},
		{`import "p"`, `{}`, `try { require("@prisma/adapter-pg") } catch {}`, ""},
	} {
		dir := buildtest.Plant(t, map[string]string{"h.js": tc.handler + "; export default () => {}",
			"node_modules/p/package.json": tc.manifest, "node_modules/p/index.js": tc.code})
		_, err := scriptOf(t, filepath.Join(dir, "h.js"), false)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("Join(%s, with a package %s that has %s) = %v, want %q", tc.handler, tc.manifest, tc.code, err, tc.want)
		}
	}
}

func TestClientsOfAWSAvoidHTTP2(t *testing.T) {
	t.Parallel()
	dir := buildtest.Plant(t, map[string]string{
		"h.js": `export { default } from "@aws-sdk/client-kinesis";`,
		"node_modules/@aws-sdk/client-kinesis/index.js": `export { NodeHttp2Handler as default } from "handlers";`,
		"node_modules/handlers/index.js":                `export const NodeHttpHandler = () => "plain", NodeHttp2Handler = () => 2;`,
	})
	if s, err := scriptOf(t, filepath.Join(dir, "h.js"), false); err != nil || !strings.Contains(string(s.Code), `"plain"`) {
		t.Errorf("Join() = %v and this script, want the plain handler in it:\n%s", err, s.Code)
	}
}

func TestImportOfTheSDK(t *testing.T) {
	for want, files := range map[string]tree{
		"globalThis.guesthand": {},
		"= globalThis.guesthand": {"node_modules/guesthand/package.json": `{"exports": {"import": "./index.mjs", "default": "./index.cjs"}}`,
			"node_modules/guesthand/index.cjs": "", "node_modules/guesthand/index.mjs": "export const send = 'for Node'"},
		"the author's": {"tsconfig.json": `{"compilerOptions": {"paths": {"guesthand": ["./own.ts"]}}}`, "own.ts": `export const send = "the author's"`},
	} {
		dir := buildtest.Plant(t, files, tree{"h.ts": `import { send } from "guesthand"; export default () => send`})
		if s, err := scriptOf(t, filepath.Join(dir, "h.ts"), false); err != nil || !strings.Contains(string(s.Code), want) {
			t.Errorf("want %q, got %v:\n%s", want, err, s.Code)
		}
	}
}
