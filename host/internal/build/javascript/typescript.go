package javascript

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
)

// This file rewrites TypeScript so that it has the same meaning under esbuild as under tsc. The line numbers stay the same.

// withSourceMap appends the source map of tsc's output to the code as an inline comment, which esbuild reads.
func withSourceMap(code []byte, mapFile, source string) ([]byte, error) {
	text, err := bounded.Text.Read(mapFile)
	if err != nil {
		return nil, err
	}
	var m struct{ Mappings string }
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, err
	}
	text, err = json.Marshal(map[string]any{"version": 3, "sources": []string{source}, "mappings": m.Mappings})
	code = append(code, "\n//# sourceMappingURL=data:application/json;base64,"...) // esbuild uses the last such comment
	return base64.StdEncoding.AppendEncode(code, text), err
}

var compiledClass = regexp.MustCompile(`(?m)^(?:export |default |let [\w$]+ = |[\w$]+ = )*class ([\w$]+)(?: extends .*[\w$)\]])? \{$`)

// withOwnNames makes the classes in tsc's output keep their names even if esbuild renames them. withClassNames cannot do
// that, because tsc's source map has no names. The names matter because ORMs name their tables after classes.
func withOwnNames(code []byte) []byte {
	for _, at := range slices.Backward(compiledClass.FindAllSubmatchIndex(code, -1)) {
		if isCode(code, at[0], api.LoaderJSX) {
			code = slices.Insert(code, at[1], compiledClass.Expand(nil, []byte(keepName), code, at)...)
		}
	}
	return code
}

// keepName is a static block that sets a class's name. It leaves the class alone if the class has a static method or getter
// called name.
const keepName = ` static { const o = {}.constructor; ` +
	`typeof o.getOwnPropertyDescriptor(this, "name")?.value === "string" && o.defineProperty(this, "name", { value: "$1" }); }`

var namespaceImport = regexp.MustCompile(`\bimport \* as ([\w$]+) from ["']([^"']+)["']`)

// withPlainNamespaces turns import * into a plain require where the two differ. It is for a file in dir whose project lacks
// the option esModuleInterop. In such a project tsc compiles import * to require, so the imported value can be a function or
// an array.
func withPlainNamespaces(dir string, source []byte, loader api.Loader) []byte {
	for _, at := range slices.Backward(namespaceImport.FindAllSubmatchIndex(source, -1)) {
		name := string(source[at[2]:at[3]])
		path := string(source[at[4]:at[5]])
		asValue := regexp.MustCompile(`[^\w$.]` + regexp.QuoteMeta(name) + `\s*[(),<]`)
		differs := hasOtherMembers(dir, path) || (packageName(path) != "" && asValue.Match(source))
		if differs && isCode(source, at[0], loader) {
			source = slices.Concat(source[:at[0]], fmt.Appendf(nil, "import %s = require(%q)", name, path), source[at[1]:])
		}
	}
	return source
}

// hasOtherMembers reports whether import * would have other members than require for an import path in dir. That is so for a
// JSON file, and for a package with an ES module that only bundlers use.
func hasOtherMembers(dir, path string) bool {
	folder := installed(packageName(path), dir)
	if folder != "" && packageName(path) == path {
		m := readManifest(folder)
		return m != nil && (m.hasModuleField() || filepath.Ext(fmt.Sprint(m.Main)) == ".json")
	}
	return filepath.Ext(path) == ".json"
}
