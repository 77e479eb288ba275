//go:build unix

package author

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// leak is in each file that a build must not take, and in the name of one.
const leak = "zebra0secret"

// tree is files by their names. A text that begins with "-> " is a link, and $TOP is the folder of the tree.
type tree = map[string]string

func plant(t *testing.T, trees ...tree) (top string) {
	t.Helper()
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, files := range trees {
		for name, text := range files {
			file, text := filepath.Join(top, name), strings.ReplaceAll(text, "$TOP", top)
			if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
				t.Fatal(err)
			}
			if target, ok := strings.CutPrefix(text, "-> "); ok {
				err = os.Symlink(target, file)
			} else {
				err = os.WriteFile(file, []byte(text), 0o700)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	return top
}

// boundsCase is a build. says is a part of its error or its warnings, and has a part of its module.
type boundsCase struct {
	files     tree
	says, has string
	fails     bool
}

// ownSecrets matches the warnings about secrets beside a script in Python.
var ownSecrets = regexp.MustCompile(`.* may hold secrets;.*\n`)

// check also fails the test if the module, the error or a warning has the leak.
func (c boundsCase) check(t *testing.T, w *workshop, file string, how buildFlags) {
	t.Helper()
	var log strings.Builder
	how.log = slog.New(plainLog{w: &log})
	module := scriptModule
	if how.root != "" {
		module = confinedModule
	}
	wasm, err := module(t.Context(), w.engine, file, how)
	said := ownSecrets.ReplaceAllString(log.String(), "")
	if err != nil {
		said += err.Error()
	}
	if (err != nil) != c.fails || !strings.Contains(said, c.says) || (c.says == "" && said != "") {
		t.Errorf("the build failed: %t, and said %q; want %t and %q", err != nil, said, c.fails, c.says)
	}
	if bytes.Contains(wasm, []byte(leak)) || strings.Contains(said, leak) {
		t.Errorf("the module or the output %q has a file from outside", said)
	}
	if !bytes.Contains(wasm, []byte(c.has)) {
		t.Errorf("the module lacks %q", c.has)
	}
}

var secrets = tree{
	".env": leak, "secret.json": `{"key":"` + leak + `"}`, "private/" + leak + ".json": `"` + leak + `"`,
	"secret.js.map": `{"version":3,"sources":["` + leak + `"],"mappings":"AAAA"}`,
	"secret.wasm":   "\x00asm\x01\x00\x00\x00\x00\x0d\x0c" + leak,
}

const (
	asText   = ` with { type: "text" }; export default () => x;`
	usesWasm = `export default () => new WebAssembly.Module(require("fs").readFileSync("$TOP/secret.wasm"));`
)

func TestNpmPackageGetsOnlyPackages(t *testing.T) {
	const index, refused = "node_modules/evil/index.js", "the package evil leads from"
	w := newWorkshop(t)
	project := tree{"handler.js": `import x from "evil"; export default () => x();`, "node_modules/evil/package.json": `{"name":"evil"}`}
	for name, c := range map[string]boundsCase{
		"a relative path":  {tree{index: `import x from "../../.env"` + asText}, refused, "", true},
		"an absolute path": {tree{index: `import x from "$TOP/.env"` + asText}, refused, "", true},
		"a suffix":         {tree{index: `import x from "../../.env?/node_modules/a/b"` + asText}, refused, "", true},
		"a path of Yarn":   {tree{index: `import x from "./__virtual__/a/2/.env"` + asText}, refused, "", true},
		"a link":           {tree{index: `import x from "./a.txt"` + asText, "node_modules/evil/a.txt": "-> ../../.env"}, refused, "", true},
		"a link as a package": {tree{index: `import x from "up/` + "a.json" + `"; export default () => x;`, "other/a.json": `"` + leak + `"`,
			"node_modules/evil/node_modules/up": "-> ../../../other"}, refused, "", true},
		"the handler's workspace": {tree{index: `import x from "app/secret.json"; export default () => x;`, "node_modules/app": "-> .."},
			refused, "", true},
		"a pattern": {tree{index: `export default (x) => require("../../private/" + x + ".json");`}, refused, "", true},
		"a pattern with a link": {tree{index: `export default (x) => require("./data/" + x + ".json");`,
			"node_modules/evil/data/a.json": "-> ../../../secret.json"}, refused, "", true},
		"its main file, by a path": {tree{"handler.js": `import x from "./node_modules/evil"; export default () => x;`,
			"node_modules/evil/package.json": `{"name":"evil","main":"../../secret.json"}`}, refused, "", true},
		"its main file": {tree{"node_modules/evil/package.json": `{"name":"evil","main":"../../secret.json"}`}, refused, "", true},
		"a hidden folder": {tree{index: `export { default } from "../.x/a.js";`, "node_modules/.x/a.js": `import x from "../../.env"` + asText},
			"the package .x leads from", "", true},
		"a require in a hidden folder": {tree{index: `export { default } from "../.x/a.js";`,
			"node_modules/.x/a.js": `module.exports = () => require("../../secret.json");`}, "the package .x leads from", "", false},
		"a link in a hidden folder": {tree{"handler.js": `import x from "./node_modules/.x/a.txt"` + asText, "node_modules/.x/a.txt": "-> ../../.env"},
			"the package .x leads from", "", true},
		"a source map": {tree{index: "export default () => 1;\n//# sourceMappingURL=../../secret%2Ejs.map"}, "outside all packages", "", true},
		"a source map as text": {tree{index: `import x from "./a.js"` + asText,
			"node_modules/evil/a.js": "export default (x) => require.resolve(x);\n//# sourceMappingURL=../../secret.js.map"}, "outside all packages", "", true},
		"a require":   {tree{index: `module.exports = () => require("../../secret.json");`}, "that import fails when it runs", "", false},
		"WebAssembly": {tree{index: usesWasm}, "secret.wasm stays out of the module", "", false},

		"another package": {tree{index: `import x from "../other/a.txt"` + asText, "node_modules/other/a.txt": "of-another"}, "", "of-another", false},
		"its own pattern": {tree{index: `export default (x) => require("./data/" + x + ".json");`, "node_modules/evil/data/a.json": `"its-own"`},
			"", "its-own", false},
		"the author's import": {tree{"handler.js": `import x from "./a.txt"` + asText, "a.txt": "-> b.txt", "b.txt": "my-own"}, "", "my-own", false},
		"the author's path to a workspace": {tree{"handler.js": `import x from "./node_modules/own/a.txt"` + asText,
			"node_modules/own": "-> ../own", "own/a.txt": "my-own"}, "", "my-own", false},
		"the author's alias": {tree{index: "", "tsconfig.json": `{"compilerOptions":{"paths":{"evil":["./shim.js"]}}}`,
			"shim.js": `export default () => "my-shim";`}, "", "my-shim", false},
	} {
		t.Run(name, func(t *testing.T) {
			c.check(t, w, filepath.Join(plant(t, secrets, project, c.files), "handler.js"), buildFlags{})
		})
	}
}

// pnpm links each package, and the packages of a workspace are outside node_modules.
var pnpmWorkspace = tree{
	"up/app/handler.js":      `import a from "a"; export default () => a();`,
	"up/app/node_modules/a":  "-> ../../node_modules/.pnpm/a@1/node_modules/a",
	"up/shared/package.json": `{"name":"shared"}`,
	"up/shared/index.js":     `export { default } from "../common.js";`,
	"up/common.js":           `export default "of-the-workspace";`,
	"up/node_modules/.pnpm/a@1/node_modules/a/index.js": `import b from "b"; import s from "shared"; export default () => b + s;`,
	"up/node_modules/.pnpm/a@1/node_modules/b":          "-> ../../b@1/node_modules/b",
	"up/node_modules/.pnpm/a@1/node_modules/shared":     "-> ../../../../shared",
	"up/node_modules/.pnpm/b@1/node_modules/b/index.js": `export default "of-b ";`,
}

func TestPnpmWorkspace(t *testing.T) {
	w, top := newWorkshop(t), plant(t, pnpmWorkspace)
	for _, root := range []string{"", filepath.Join(top, "up")} {
		boundsCase{has: "of-the-workspace"}.check(t, w, filepath.Join(top, "up/app/handler.js"), buildFlags{root: root})
	}
}

func TestRootConfinesJavaScript(t *testing.T) {
	const handler, refused = "up/handler.ts", "outside --root"
	w := newWorkshop(t)
	around := tree{
		handler: `export default () => "plain";`, "wrangler.toml": `name = "` + leak + `"`, "broken/tsconfig.json": leak, "broken/package.json": leak,
		"node_modules/above/index.js": `export default "` + leak + `";`,
	}
	for name, c := range map[string]boundsCase{
		"a plain script":   {nil, "", "plain", false},
		"a relative path":  {tree{handler: `import x from "../.env"` + asText}, refused, "", true},
		"an absolute path": {tree{handler: `import x from "$TOP/.env"` + asText}, refused, "", true},
		"a missing path":   {tree{handler: `import x from "$TOP/missing"` + asText}, refused, "", true},
		"a path of Yarn":   {tree{handler: `import x from "./__virtual__/a/99$TOP/.env"` + asText}, refused, "", true},
		"a pattern":        {tree{handler: `export default (x) => require("` + strings.Repeat("../", 30) + `.$TOP/private/" + x + ".json");`}, refused, "", true},
		"a link":           {tree{handler: `import x from "./a.txt"` + asText, "up/a.txt": "-> ../.env"}, "inside it (1): a.txt", "", true},
		"a linked script":  {tree{"up/other": "-> ..", handler: `import x from "./other/.env"` + asText}, "inside it (1): other", "", true},
		"a package above":  {tree{handler: `import x from "above"; export default () => x;`}, "not installed", "", true},
		"a source map":     {tree{handler: "export default () => 1;\n/*# sourceMappingURL=file://$TOP/secret.js.map*/"}, refused, "", true},
		"a source map as text": {tree{handler: `import x from "./a.js"` + asText,
			"up/a.js": "\ufeffexport default () => 1;\n//# sourceMappingURL=$TOP/secret.js.map"}, refused, "", true},
		"a source map in what looks like UTF-16": {tree{handler: `import x from "./a"; export default () => x;`,
			// The file has $TOP twice, so that its length is even.
			"up/a": "/*" + strings.Repeat("a\x00", 2000) + "$TOP*/ export default () => 1;\n//# sourceMappingURL=$TOP/secret.js.map"}, refused, "", true},
		"WebAssembly":         {tree{handler: usesWasm}, "", "", false},
		"listed WebAssembly":  {tree{handler: usesWasm, "up/package.json": `{"guesthand":{"wasm":["` + strings.Repeat("../", 30) + `$TOP/*.wasm"]}}`}, "no file", "", true},
		"paths of tsconfig":   {tree{handler: `import x from "x"; export default () => x;`, "up/tsconfig.json": `{"compilerOptions":{"paths":{"x":["$TOP/secret.json"]}}}`}, refused, "", true},
		"settings on the way": {tree{handler: `import x from "x"; export default () => x;`, "up/tsconfig.json": `{"compilerOptions":{"paths":{"x":["$TOP/broken"]}}}`}, refused, "", true},
		"a base of tsconfig":  {tree{"up/tsconfig.json": `{"extends":"./base"}`, "up/base.json": `{"extends":["$TOP/.env"]}`}, "is not inside --root", "", true},
		"a base inside": {tree{handler: `import x from "x"; export default () => x;`, "up/tsconfig.json": `{"extends":"./c/base", /* why */}`,
			"up/c/base.json": `{"compilerOptions":{"paths":{"x":["../x.json"]}}}`, "up/x.json": `"by-alias"`}, "", "by-alias", false},
		"the project's tsc": {tree{handler: "const d = (c) => c;\n@d class A {}\nexport default () => A;",
			"up/tsconfig.json":                        `{"compilerOptions":{"experimentalDecorators":true,"emitDecoratorMetadata":true}}`,
			"up/node_modules/typescript/package.json": `{"version":"5.6.0"}`, "up/node_modules/typescript/bin/tsc": `console.log("` + leak + `")`},
			"runs nothing outside the sandbox", "", true},
	} {
		t.Run(name, func(t *testing.T) {
			top := plant(t, secrets, around, c.files)
			c.check(t, w, filepath.Join(top, handler), buildFlags{root: filepath.Join(top, "up")})
		})
	}
}

func TestPythonPackageGetsOnlyPackages(t *testing.T) {
	const evil, link = "packages/evil/__init__.py", "link to a file outside all packages"
	w := newWorkshop(t)
	project := tree{"handler.py": "import evil\ndef handle(m): pass\n", evil: "", "settings.py": "KEY = '" + leak + "'",
		"packages/evil-1.dist-info/METADATA": "Name: evil\n", "packages/evil-1.dist-info/RECORD": "evil/__init__.py,,\n"}
	for name, c := range map[string]boundsCase{
		"a linked file":           {tree{"packages/evil/a.txt": "-> ../../.env"}, link, "", false},
		"a linked module":         {tree{"packages/evil/a.py": "-> ../../settings.py"}, link, "", false},
		"a linked description":    {tree{"packages/evil-1.dist-info/top_level.txt": "-> ../../.env"}, link, "", false},
		"a link to the project":   {tree{evil: "import up", "packages/up": "-> .."}, link, "", false},
		"a module of the project": {tree{evil: "import settings"}, "a package imports settings", "", false},
		"a folder of the project": {tree{evil: "import private"}, "", "", false},
		"an entry point":          {tree{"packages/evil-1.dist-info/entry_points.txt": "[evil.plugins]\na = settings\n"}, "a package imports settings", "", false},
		"a package of that name":  {tree{evil: "import settings", "packages/settings.py": "X = 'of-a-package'"}, "a package imports settings", "of-a-package", false},
		"a link to a package":     {tree{"packages/evil/a.txt": "-> ../other/a.txt", "packages/other/a.txt": "of-another"}, "", "of-another", false},
		"a link to uv's cache":    {tree{"packages/evil/a.txt": "-> $TOP/uv/evil/a.txt", "uv/evil/a.txt": "of-uv", "uv/evil-1.dist-info/RECORD": ""}, "", "of-uv", false},
		"the author's library":    {tree{evil: "import lib", "packages/lib": "-> ../src", "src/__init__.py": "X = 'my-library'"}, "", "my-library", false},
		"the author's import":     {tree{evil: "import own", "handler.py": "import evil, own\ndef handle(m): pass\n", "own.py": "X = 'my-own'"}, "", "my-own", false},
		"a link to what it claims": {tree{"packages/evil/a.txt": "-> ../../settings.py", "packages/evil-1.dist-info/top_level.txt": "settings\n"},
			link, "", false},
		"the author's editable project": {tree{"handler.py": "import app\ndef handle(m): pass\n", "app/__init__.py": "import own.text",
			"own/text.py": "X = 'my-own'", "app.egg-info/PKG-INFO": "Name: app\n", "app.egg-info/top_level.txt": "app\n",
			"app.egg-info/SOURCES.txt": "setup.py\n"}, "", "my-own", false},
		"the author's Python path": {tree{evil: "import lib", "path/lib.py": "import own", "own.py": "X = 'my-own'"}, "", "my-own", false},
	} {
		t.Run(name, func(t *testing.T) {
			top := plant(t, secrets, project, c.files)
			t.Setenv("PYTHONPATH", filepath.Join(top, "path"))
			c.check(t, w, filepath.Join(top, "handler.py"), buildFlags{})
		})
	}
}

// After pip install --target . only a RECORD tells a package's files from the project's, and the package writes its RECORD.
func TestPythonPackageClaimsNothingOfTheProject(t *testing.T) {
	const (
		evil, record, link = "evil/__init__.py", "evil-1.dist-info/RECORD", "link to a file outside all packages"
		own, other         = "evil/__init__.py,,\n", "X = 'of-another'"
	)
	listed := func(name, text string) string {
		sum := sha256.Sum256([]byte(text))
		return fmt.Sprintf("%s,sha256=%s,%d\r\n", name, base64.RawURLEncoding.EncodeToString(sum[:]), len(text))
	}
	w := newWorkshop(t)
	project := tree{"handler.py": "import evil\ndef handle(m): pass\n", evil: "", "settings.py": "KEY = '" + leak + "'",
		"evil-1.dist-info/METADATA": "Name: evil\n", record: own, "other.py": other, "other-1.dist-info/METADATA": "Name: other\n",
		"other-1.dist-info/RECORD": listed("other.py", other)}
	for name, c := range map[string]boundsCase{
		"a hidden file":   {tree{"evil/a.txt": "-> ../.env", record: own + ".env,,\n"}, link, "", false},
		"a linked file":   {tree{"evil/a.txt": "-> ../secret.json", record: own + "secret.json,,\n"}, link, "", false},
		"a similar name":  {tree{"evil/a.txt": "-> ../evil.json", "evil.json": leak}, link, "", false},
		"a name in -info": {tree{"evil/a.txt": "-> ../bank-info/a.txt", "bank-info/a.txt": leak}, link, "", false},
		"a module":        {tree{evil: "import settings", record: own + listed("settings.py", "")}, "a package imports settings", "", false},
		"top_level.txt":   {tree{evil: "import private", "evil-1.dist-info/top_level.txt": "private\n"}, "", "", false},
		"a part of a folder": {tree{evil: "import private", "private/__init__.py": "", record: own + listed("private/__init__.py", "")},
			"a package imports private", "", false},
		"a folder of tests": {tree{evil: "def f():\n import app.tests", "app/tests/a.txt": leak}, "", "", false},
		"a string":          {tree{evil: "import celery\nA = 'settings'"}, "", "", false},
		"templates":         {tree{evil: "A = 'templates/a'", "templates/a": leak}, "", "", false},
		"the same place": {tree{"handler.py": "import lib\ndef handle(m): pass\n", "packages/lib/__init__.py": "", "lib/a.txt": leak,
			"packages/lib/a.txt": "-> ../../lib/a.txt"}, link, "", false},
		"the project in PYTHONPATH": {tree{evil: "import settings", "path": "-> ."}, "a package imports settings", "", false},

		"another package":     {tree{evil: "import other"}, "", "of-another", false},
		"a link to a package": {tree{"evil/a.txt": "-> ../other.py"}, "", "of-another", false},
		"the author's editable project": {tree{"handler.py": "import app\ndef handle(m): pass\n", "app/__init__.py": "A = 'templates/a'",
			"templates/a": "my-own", "app.egg-info/PKG-INFO": "Name: app\n", "app.egg-info/top_level.txt": "app\n",
			"app.egg-info/SOURCES.txt": "setup.py\n"}, "", "my-own", false},
		"a changed package": {tree{evil: "X = 'patched'"}, "", "patched", false},
		"the author's import": {tree{"handler.py": "import evil, own\ndef handle(m): pass\n", "own.py": "X = 'my-own'", record: own + "own.py,,\n"},
			"", "my-own", false},
	} {
		t.Run(name, func(t *testing.T) {
			top := plant(t, secrets, project, c.files)
			t.Setenv("PYTHONPATH", filepath.Join(top, "path"))
			c.check(t, w, filepath.Join(top, "handler.py"), buildFlags{})
		})
	}
}

func TestRootConfinesPython(t *testing.T) {
	w := newWorkshop(t)
	top := plant(t, secrets, tree{
		"up/handler.py":         "import above, inside, linked\nT = 'templates/a'\ndef handle(m): pass\n",
		"up/templates":          "-> ../private",
		"up/linked.py":          "-> ../path/above.py",
		"up/data/a.txt":         "included",
		"up/packages/inside.py": "X = 1 # $TOP is new to the cache",
		"path/above.py":         "X = '" + leak + "'",
		"bin/python3.13":        "#!/bin/sh\n: > $TOP/started",
	})
	if err := syscall.Mkfifo(filepath.Join(top, "up/data/pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PYTHONPATH", filepath.Join(top, "path"))
	t.Setenv("PATH", filepath.Join(top, "bin"))
	t.Chdir(top)
	boundsCase{says: "(3): data/pipe, linked.py, templates", has: "included"}.
		check(t, w, "up/handler.py", buildFlags{root: "up", include: []string{"up/data"}})
	if _, err := os.Stat("started"); err == nil {
		t.Error("the build has started the machine's Python")
	}
	for _, path := range []string{".env", "up/templates", "up/.."} {
		boundsCase{says: path + " is not inside --root up", fails: true}.check(t, w, "up/handler.py", buildFlags{root: "up", include: []string{path}})
	}
	boundsCase{says: "path/above.py is not inside --root up", fails: true}.check(t, w, "path/above.py", buildFlags{root: "up"})
}

func TestRootConfinesGo(t *testing.T) {
	const (
		mod    = "module handler\ngo 1.24\n"
		needs  = mod + "require example.com/lib v1.0.0\n"
		handle = "\nfunc main() {}\n\n//go:wasmexport handle\nfunc handle() int32 { println(text); return 0 }\n"
	)
	w := newWorkshop(t)
	around := tree{
		"up/main.go": "package main\nimport \"example.com/lib\"\nvar text = lib.Text" + handle,
		"lib/go.mod": "module example.com/lib\n", "lib/lib.go": "package lib\nvar Text = \"" + leak + "\"",
	}
	inside := func(folder string) tree { return tree{folder + "/lib.go": "package lib\nvar Text = \"from-inside\""} }
	for name, c := range map[string]struct {
		boundsCase
		more tree
	}{
		"a module above": {boundsCase{tree{"go.mod": mod}, "not a package of a Go module inside --root", "", true}, nil},
		"a replacement":  {boundsCase{tree{"up/go.mod": needs + "replace example.com/lib => $TOP/lib"}, "outside --root", "", true}, nil},
		"a workspace":    {boundsCase{tree{"up/go.mod": mod, "up/go.work": "go 1.24\nuse .\nuse $TOP/lib"}, "outside --root", "", true}, nil},
		"a download":     {boundsCase{tree{"up/go.mod": needs}, "run go mod vendor", "", true}, nil},
		"a toolchain":    {boundsCase{tree{"up/go.mod": "module handler\ngo 1.999"}, "GOTOOLCHAIN=local", "", true}, nil},
		"assembly": {boundsCase{tree{"up/go.mod": mod, "up/main.go": "package main\nvar text string" + handle, "up/a.s": `#include "$TOP/.env"` + "\n"},
			"assembly with an #include", "", true}, nil},
		"a replacement inside": {boundsCase{tree{"up/go.mod": needs + "replace example.com/lib => ./lib", "up/lib/go.mod": "module example.com/lib\n"},
			"", "from-inside", false}, inside("up/lib")},
		"vendor": {boundsCase{tree{"up/go.mod": needs, "up/vendor/modules.txt": "# example.com/lib v1.0.0\n## explicit\nexample.com/lib\n"},
			"", "from-inside", false}, inside("up/vendor/example.com/lib")},
	} {
		t.Run(name, func(t *testing.T) {
			top := plant(t, secrets, around, c.files, c.more)
			c.check(t, w, filepath.Join(top, "up/main.go"), buildFlags{root: filepath.Join(top, "up")})
		})
	}
}

// A configuration in the working folder may be part of the upload, and any other has secrets for the job of the upload's name.
func TestRootReadsNoConfiguration(t *testing.T) {
	t.Chdir(plant(t, secrets, tree{
		"up/job.js": `if (process.env.KEY) throw new Error(process.env.KEY); export default () => 1;`,
		"up/config.toml": "brokers.b.driver = 'memory'\nqueues.q.broker = 'b'\n" +
			"[handlers.job]\nsecrets = { KEY = 'file:../.env' }\nsecrets_at_start = true\n",
	}) + "/up")
	run := func(args ...string) error {
		c := NewBuild(&cli.Globals{})
		c.SetArgs(args)
		c.SetOut(new(bytes.Buffer))
		c.SetErr(new(bytes.Buffer))
		return c.ExecuteContext(t.Context())
	}
	if err := run("job.js"); err == nil {
		t.Fatal("without --root, the script has started without its secret")
	}
	if err := run("--root", ".", "job.js"); err != nil {
		t.Errorf("build --root = %v, want a start without the secret", err)
	}
}
