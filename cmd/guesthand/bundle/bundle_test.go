package bundle_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/cmd/guesthand/bundle"
)

func write(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	return dir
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
	dir := write(t, map[string]string{
		"h.ts":                          "import { one } from \"./lib/one\";\nimport two from \"two\";\ntype T = string;\n\nexport default (m: T) => one(m) +\n  two(m, \"here\");\n",
		"lib/one.ts":                    "\n\n/* 𝄞 */ export const one = (m: string) => \"𝄞äöü\" + (m || \"€\") + \"first\";\n",
		"node_modules/two/package.json": `{ "main": "main.js" }`,
		"node_modules/two/main.js":      "\n\n\n\nmodule.exports = function (a) {\n  return a + \"second\";\n};",
	})
	s, err := bundle.Script(filepath.Join(dir, "h.ts"), false)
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

// Only the parts of the library that a script uses are added.
func TestGlobals(t *testing.T) {
	t.Parallel()
	dir := write(t, map[string]string{
		"small.js": `export default (m) => m.text;`,
		"url.js":   `export default (m) => new URL(m.text).host;`,
	})
	for name, want := range map[string]bool{"small.js": false, "url.js": true} {
		s, err := bundle.Script(filepath.Join(dir, name), false)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(string(s.Code), "URLSearchParams"); got != want {
			t.Errorf("%s: URLSearchParams is there: %v", name, got)
		}
	}
}

func TestVersionOfPackage(t *testing.T) {
	t.Parallel()
	dir := write(t, map[string]string{
		"h.js":                        `export { default } from "p";`,
		"node_modules/p/package.json": `{ "main": "n.js", "browser": "b.js" }`,
		"node_modules/p/n.js":         `export default () => "for Node";`,
		"node_modules/p/b.js":         `export default () => "for browsers";`,
	})
	for node, want := range map[bool]string{false: "for browsers", true: "for Node"} {
		if s, err := bundle.Script(filepath.Join(dir, "h.js"), node); err != nil || !strings.Contains(string(s.Code), want) {
			t.Errorf("want the version %s: %v\n%s", want, err, s.Code)
		}
	}
}

// Packages that reach a database get their version for Node, and the others keep theirs.
func TestPackagesWithSockets(t *testing.T) {
	t.Parallel()
	const orm = `{ "peerDependenciesMeta": { "pg": { "optional": true } }, "browser": { "./n.js": "./b.js", "pg": false }, "main": "n.js" }`
	const both = `{ "exports": { "workerd": "./w.js", "default": "./n.js" } }`
	files := map[string]string{
		"h.js":                                `import a from "@a/socket"; import b from "web"; import c from "orm"; export default () => [a, b, c];`,
		"node_modules/@a/socket/package.json": both,
		"node_modules/@a/socket/w.js":         `export default async () => { try { await import("cloudflare:sockets") } catch {} };`,
		"node_modules/@a/socket/n.js":         `export default "socket for Node";`,
		"node_modules/web/package.json":       both,
		"node_modules/web/w.js":               `export default "web for workers";`,
		"node_modules/web/n.js":               `export default "web for Node";`,
		"node_modules/orm/package.json":       orm,
		"node_modules/orm/b.js":               `module.exports = "orm for browsers";`,
		"node_modules/orm/n.js":               `module.exports = ["orm for Node", require("pg"), () => require("mysql")];`,
	}
	check := func(want ...string) {
		t.Helper()
		s, err := bundle.Script(filepath.Join(write(t, files), "h.js"), false)
		for _, text := range want {
			if err != nil || !strings.Contains(string(s.Code), text) {
				t.Errorf("no %q: %v\n%s", text, err, s.Code)
			}
		}
	}
	check("socket for Node", "web for workers", "orm for browsers")
	files["node_modules/pg/index.js"] = `module.exports = "the driver";`
	check("socket for Node", "web for workers", "orm for Node", "the driver")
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
		{`import "@prisma/adapter-pg"`, `{}`, ``, "its query compiler is WebAssembly"},
		{`import "p"`, `{}`, `try { require("@prisma/adapter-pg") } catch {}`, ""},
	} {
		dir := write(t, map[string]string{"h.js": tc.handler + "; export default () => {}",
			"node_modules/p/package.json": tc.manifest, "node_modules/p/index.js": tc.code})
		_, err := bundle.Script(filepath.Join(dir, "h.js"), false)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
