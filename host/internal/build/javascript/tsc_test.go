package javascript

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

// fakeNode stands in for Node and tsc. It notes each run, and writes the output for a.ts and b.ts.
const fakeNode = `#!/bin/sh
echo "$1 $2" >> "$TOP/runs"
test -s "$3" || exit 2
out="${3%/*}/0$TOP"
mkdir -p "$out"
for name in a b; do
	printf 'let A = class A {\n};\n/*\nclass B {\n*/' > "$out/$name.js"
	echo '{"mappings": "AAAA"}' > "$out/$name.js.map"
done
echo said
`

func TestProjectsCompiler(t *testing.T) {
	const source = "@mark class A {}"
	dir := buildtest.Plant(t, tree{"bin/node": fakeNode, "node_modules/typescript/package.json": `{ "version": "5.6.0" }`,
		"tsconfig.json": `{ "compilerOptions": { "emitDecoratorMetadata": true } }`})
	t.Setenv("PATH", filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	t.Setenv("TMPDIR", t.TempDir())
	c := &compiler{}
	output := func(name string) string {
		sourceMap := `{"mappings":"AAAA","sources":["` + name + `"],"version":3}`
		return "let A = class A {" + strings.ReplaceAll(keepName, "$1", "A") + "\n};\n/*\nclass B {\n*/\n" +
			"//# sourceMappingURL=data:application/json;base64," + base64.StdEncoding.EncodeToString([]byte(sourceMap))
	}
	for _, tc := range []struct {
		file, source, want string
		runs               int
	}{
		{"a.ts", "/*\n@mark */", "/*\n@mark */", 0},
		{"a.ts", source, output("a.ts"), 1},
		{"b.ts", source, output("b.ts"), 1},
		{"c.ts", source, source, 2},
		{"a.ts", source, source, 2}, // after a failure, esbuild compiles all files
	} {
		code, err := c.prepared(t.Context(), filepath.Join(dir, tc.file), []byte(tc.source), api.LoaderTS)
		checktest.Prints(t, "prepared("+tc.file+")", fmt.Sprint(string(code), err), tc.want+"<nil>")
		runs, _ := os.ReadFile(filepath.Join(dir, "runs")) // the file is missing before the first run
		checktest.Prints(t, "the runs after "+tc.file, string(runs), strings.Repeat(dir+"/node_modules/typescript/bin/tsc -p\n", tc.runs))
	}
	if failure := fmt.Sprint(c.failure); !strings.HasPrefix(failure, "tsc did not compile c.ts: ") || !strings.HasSuffix(failure, " said\n") {
		t.Errorf("the failure is %q, want the file's name and what tsc said", failure)
	}
	checktest.Prints(t, "close()", c.close(), nil)
	left, err := os.ReadDir(os.TempDir())
	checktest.Prints(t, "the temporary files", fmt.Sprint(left, err), "[] <nil>")
}

func TestConfinedTSConfigs(t *testing.T) {
	const outside = `{ "extends": "../../../outside.json" }`
	top := buildtest.Plant(t, tree{"outside.json": "{}", "up/other.json": "// untouched", "up/a/tsconfig.json/file": "",
		"up/JSConfig.json": `{ "extends": ["./base"], "Extends": "../outside.json" }`, "up/base.json": `{ "extends": "./JSConfig.json", "a": 1, }`,
		"up/node_modules/bad/tsconfig.json": outside, "up/node_modules/good/tsconfig.json": `{ "a": 1 }`,
		"up/node_modules/heir/tsconfig.json": `{ "extends": "../z/base" }`, "up/node_modules/other/tsconfig.json": `{ "extends": "../z/base" }`,
		"up/node_modules/z/base.json": outside, "wrong/tsconfig.json": `{ "extends": 1 }`})
	checktest.Prints(t, "confineTSConfigs(up)", confineTSConfigs(top+"/up"), nil)
	for file, want := range map[string]string{
		"other.json": "// untouched", "JSConfig.json": `{"extends":["./up/base.json"]}`, "base.json": `{"a":1,"extends":["./up/JSConfig.json"]}`,
		"node_modules/bad/tsconfig.json": "{}", "node_modules/good/tsconfig.json": `{"a":1}`,
		"node_modules/heir/tsconfig.json": "{}", "node_modules/other/tsconfig.json": "{}",
	} {
		text, err := os.ReadFile(filepath.Join(top, "up", file))
		checktest.Prints(t, file, fmt.Sprint(strings.ReplaceAll(string(text), top, "."), err), want+"<nil>")
	}
	checktest.Prints(t, "confineTSConfigs(wrong)", confineTSConfigs(top+"/wrong"), top+"/wrong/tsconfig.json: extends must be a path, or a list of paths")
}
