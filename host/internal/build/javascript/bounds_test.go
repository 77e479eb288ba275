//go:build unix

package javascript

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

const (
	asText   = ` with { type: "text" }; export default () => x;`
	usesWasm = `export default () => new WebAssembly.Module(require("fs").readFileSync("$TOP/secret.wasm"));`
)

func TestNpmPackageGetsOnlyPackages(t *testing.T) {
	const index, refused = "node_modules/evil/index.js", "the package evil leads from"
	w := newWorkshop(t).Workshop
	project := tree{"handler.js": `import x from "evil"; export default () => x();`, "node_modules/evil/package.json": `{"name":"evil"}`}
	for name, c := range map[string]boundsCase{
		"a relative path":  {tree{index: `import x from "../../.env"` + asText}, refused, "", true},
		"an absolute path": {tree{index: `import x from "$TOP/.env"` + asText}, refused, "", true},
		"a suffix":         {tree{index: `import x from "../../.env?/node_modules/a/b"` + asText}, refused, "", true},
		"a path of Yarn":   {tree{index: `import x from "./__virtual__/a/2/.env"` + asText}, refused, "", true},
		"a link":           {tree{index: `import x from "./a.txt"` + asText, "node_modules/evil/a.txt": "-> ../../.env"}, refused, "", true},
		"a link as a package": {tree{index: `import x from "up/` + "a.json" + `"; export default () => x;`, "other/a.json": `"` + buildtest.Leak + `"`,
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
			c.check(t, w, build.Request{File: filepath.Join(buildtest.Plant(t, buildtest.Secrets, project, c.Files), "handler.js")})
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
	w := newWorkshop(t).Workshop
	top := buildtest.Plant(t, pnpmWorkspace)
	for _, root := range []string{"", filepath.Join(top, "up")} {
		boundsCase{Has: "of-the-workspace"}.check(t, w, build.Request{File: filepath.Join(top, "up/app/handler.js"), Root: root})
	}
}

func TestRootConfinesJavaScript(t *testing.T) {
	const handler, refused = "up/handler.ts", "outside --root"
	w := newWorkshop(t).Workshop
	around := tree{
		handler: `export default () => "plain";`, "wrangler.toml": `name = "` + buildtest.Leak + `"`, "broken/tsconfig.json": buildtest.Leak, "broken/package.json": buildtest.Leak,
		"node_modules/above/index.js": `export default "` + buildtest.Leak + `";`,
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
			"up/node_modules/typescript/package.json": `{"version":"5.6.0"}`, "up/node_modules/typescript/bin/tsc": `console.log("` + buildtest.Leak + `")`},
			"runs nothing outside the sandbox", "", true},
	} {
		t.Run(name, func(t *testing.T) {
			top := buildtest.Plant(t, buildtest.Secrets, around, c.Files)
			c.check(t, w, build.Request{File: filepath.Join(top, handler), Root: filepath.Join(top, "up")})
		})
	}
}

// boundsCase is buildtest.BoundsCase, for tables without the names of fields.
type boundsCase buildtest.BoundsCase

func (c boundsCase) check(t *testing.T, w *buildtest.Workshop, r build.Request) {
	t.Helper()
	buildtest.BoundsCase(c).Check(t, w, r)
}
