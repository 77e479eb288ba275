package javascript

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestWhatBuildSays(t *testing.T) {
	t.Parallel()
	const decorated = `@Object class A {}`
	const utf16 = "\xff\xfe{\x00}\x00"
	for _, tc := range []struct{ script, file, text, want string }{
		{`import "p"`, "package.json", "{}", "p gets its version for browsers, which may offer less, because that for Node needs undici"},
		{`import "p"`, "package.json", `{ "guesthand": { "browser": ["p"] } }`, ""},
		{`import "p"`, "package.json", utf16, "package.json is UTF-16; save the file as UTF-8"},
		{`import "p"`, "tsconfig.json", utf16, "tsconfig.json is UTF-16; save the file as UTF-8"},
		{`import "p"`, "tsconfig.json", utf16[2:], "tsconfig.json is UTF-16; save the file as UTF-8"},
		{decorated, "tsconfig.json", `{ "extends": ["base"] }`, "build cannot do what emitDecoratorMetadata"},
		{decorated, "tsconfig.json", `{ "extends": "base", "compilerOptions": { "emitDecoratorMetadata": false } }`, ""},
		{`alert(" __decorateClass = ")`, "tsconfig.json", `{ "extends": "base" }`, ""},
		{`if (process.env.NODE_ENV === "test") require("gone")`, "package.json", "{}", "the module starts only if NODE_ENV"},
		{`export const f = () => require("./gone")`, "package.json", "{}", `h.ts: "./gone" is missing, so the function`},
		{`require("./gone")`, "package.json", "{}", `h.ts:1:9: Could not resolve`},
		{`import "./runtime/library"`, "runtime/library.js", "exports.getPrismaClient = PRISMA_QUERY_ENGINE", "handlers cannot run Prisma"},
	} {
		dir := buildtest.Plant(t, map[string]string{
			"h.ts":                            tc.script + "; export default () => {}",
			tc.file:                           tc.text,
			"node_modules/undici/index.js":    "",
			"node_modules/p/package.json":     `{ "name": "p", "main": "n.js", "browser": "b.js" }`,
			"node_modules/p/n.js":             `import "undici"`,
			"node_modules/p/b.js":             "",
			"node_modules/base/tsconfig.json": `{ "compilerOptions": { "experimentalDecorators": true, "emitDecoratorMetadata": true } }`,
		})
		b, err := Join(t.Context(), filepath.Join(dir, "h.ts"), Options{})
		got := strings.Join(b.Warnings, "\n")
		if err != nil {
			got = fmt.Sprint(err)
		}
		if !strings.HasPrefix(got, tc.want) || (tc.want == "" && got != "") {
			t.Errorf("%s with %s %q:\n got %s\nwant %s", tc.script, tc.file, tc.text, got, tc.want)
		}
	}
}
