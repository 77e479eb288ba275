package authoring_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// result builds a script, runs it and returns its result.
func result(s *sitetest.Site, t *testing.T, name, script string, flags ...string) string {
	t.Helper()
	s.Write(name, script)
	s.Must(append([]string{"build", name, "-o", "script.wasm"}, flags...)...)
	out, stderr, _ := s.Do("invoke", "script.wasm", "--json", "--job", "script")
	got := sitetest.Lines[sitetest.Invocation](t, out)
	if len(got) != 1 || got[0].Outcome != "success" {
		t.Fatalf("%s\n%s", out, stderr)
	}
	return got[0].Result
}

func TestWebAPI(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.script]\nconfig = { color = \"red\" }\n")
	for file, checks := range map[string]string{"web.js": "45 checks", "intl.js": "40 checks", "buffer.js": "20 checks"} {
		if got := result(s, t, file, string(sitetest.Testdata(t, "javascript/"+file))); got != checks {
			t.Errorf("%s: %s", file, got)
		}
	}
	if got := sitetest.Lines[sitetest.Inspection](t, s.Must("inspect", "script.wasm", "--json"))[0]; got.NoImage != "" || got.ImageKept == 0 {
		t.Errorf("no image: %s", got.NoImage)
	}
}

// platform.cjs gives the same answers as in Node, which TestPlatformInNode confirms.
func TestPlatform(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.script]\nstart_timeout = \"2m\"\nconfig = { TZ = \"Europe/Berlin\" }\n")
	if got := result(s, t, "platform.cjs", string(sitetest.Testdata(t, "javascript/platform.cjs"))); got != "all right" {
		t.Error(got)
	}
	got := result(s, t, "unnamed.js", `export default async () => {
		const { body } = new Response("passed on");
		return [await new Response(body).text(), eval(atob("KDEyMzQpLnRvTG9jYWxlU3RyaW5nKCk="))].join(" ");
	}`)
	if got != "passed on 1,234" {
		t.Errorf("a script that names neither streams nor toLocaleString returns %q", got)
	}
}

// guesthand.d.ts declares the globals that exist, and no others.
func TestGlobalsAreDeclared(t *testing.T) {
	t.Parallel()
	types := string(sitetest.TreeFile(t, "abi/guest/javascript/guesthand.d.ts"))
	var declared []string
	for _, m := range regexp.MustCompile(`(?m)^declare (?:class|const|function) (\w+)`).FindAllStringSubmatch(types, -1) {
		declared = append(declared, m[1])
	}
	// The script names none of them. Those of the language itself are removed.
	script := `
const language = "Object Function Error AggregateError EvalError RangeError ReferenceError SyntaxError TypeError URIError " +
  "InternalError Array parseInt parseFloat isNaN isFinite decodeURI decodeURIComponent encodeURI encodeURIComponent escape unescape " +
  "Infinity NaN undefined Iterator Number Boolean String Math Reflect Symbol eval globalThis Date RegExp JSON Proxy Map Set WeakMap WeakSet " +
  "ArrayBuffer SharedArrayBuffer DataView Atomics BigInt Promise WeakRef FinalizationRegistry Intl __date_clock";
export default () => Object.getOwnPropertyNames(globalThis)
  .filter((name) => !language.split(" ").includes(name) && !/^(Big)?(Int|Uint|Float)\d+(Clamped)?Array$/.test(name))
  .filter((name) => globalThis[name] !== undefined);`
	s := sitetest.New(t, sitetest.Quiet)
	var exist []string
	if err := json.Unmarshal([]byte(result(s, t, "globals.js", script)), &exist); err != nil {
		t.Fatal(err)
	}
	slices.Sort(declared)
	slices.Sort(exist)
	if declared = slices.Compact(declared); !slices.Equal(declared, exist) {
		t.Errorf("guesthand.d.ts declares\n%q\nand there are\n%q", declared, exist)
	}
}

// smallPackages have the three shapes that are usual on npm.
var smallPackages = map[string]string{
	// CommonJS
	"days/package.json": `{ "name": "days", "main": "./index" }`,
	"days/index.js": `module.exports = function (text) {
		if (!text) throw new Error("the text is empty");
		return parseInt(text) * 86400000;
	};`,
	// ES modules, with a version for browsers
	"id/package.json": `{ "name": "id", "type": "module", "browser": { "./index.js": "./browser.js" },
		"exports": { ".": { "browser": "./browser.js", "default": "./index.js" } } }`,
	"id/index.js": `import { webcrypto } from "node:crypto"; import { letters } from "./letters/index.js";
		export const id = () => Array.from(webcrypto.getRandomValues(Buffer.allocUnsafe(21)), (n) => letters[n & 3]).join("");`,
	"id/browser.js":       `export const id = () => "for browsers";`,
	"id/letters/index.js": `export const letters = "abcd";`,
	// both kinds of module
	"fill/package.json": `{ "name": "fill", "main": "fill.js", "exports": { ".": { "import": "./fill.mjs", "require": "./fill.js" } } }`,
	"fill/fill.js":      `module.exports = { render: () => "required" };`,
	"fill/fill.mjs":     `export default { render: (text, values) => text.replace(/{{(\w+)}}/g, (_, name) => values[name]) };`,
}

// Packages in node_modules work. If a package throws an error, the text names the author's line.
func TestPackages(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	files := fstest.MapFS{}
	for name, text := range smallPackages {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(filepath.Join(s.Dir, "node_modules"), files); err != nil {
		t.Fatal(err)
	}
	got := result(s, t, "packages.ts", `import fill from "fill";
import { id } from "id";
import days from "days";

const field: string = "{{id}}";
export default () => fill.render("{{time}} " + field, { time: days("2 days"), id: id().length });`)
	if want := "172800000 21"; got != want {
		t.Errorf("the result is %s, want %s", got, want)
	}
	s.Write("broken.ts", "import days from \"days\";\n\nexport default () =>\n  days(\"\");\n")
	s.Must("build", "broken.ts")
	out, _, _ := s.Do("invoke", "broken.wasm", "--json")
	if got := sitetest.Lines[sitetest.Invocation](t, out)[0].Error; !strings.HasSuffix(got, " at default (broken.ts:4)") {
		t.Errorf("the error is %s, want the place broken.ts:4", got)
	}
}

// The options of Node's http.request replace parts of its URL.
func TestNodeRequestOptions(t *testing.T) {
	t.Parallel()
	got := result(sitetest.New(t, sitetest.Quiet), t, "options.js", `import http from "node:http";
		export default () => [undefined, {path: "/b?c"}, {hostname: "two", port: 82}]
			.map((options) => http.request("http://one:81/a?x", options).url.href).join(" ");`)
	if want := "http://one:81/a?x http://one:81/b?c http://two:82/a?x"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
