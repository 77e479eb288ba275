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

// This file keeps the meaning that code has under tsc. Lines keep their numbers.

// withSourceMap puts the map of tsc's output into the code, where esbuild looks for it.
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
	code = append(code, "\n//# sourceMappingURL=data:application/json;base64,"...) // the last such comment counts
	return base64.StdEncoding.AppendEncode(code, text), err
}

var compiledClass = regexp.MustCompile(`(?m)^(?:export |default |let [\w$]+ = |[\w$]+ = )*class ([\w$]+)(?: extends .*[\w$)\]])? \{$`)

// withOwnNames is withClassNames for tsc's output, whose map has no names. ORMs name their tables after classes.
func withOwnNames(code []byte) []byte {
	for _, at := range slices.Backward(compiledClass.FindAllSubmatchIndex(code, -1)) {
		if isCode(code, at[0], api.LoaderJSX) {
			code = slices.Insert(code, at[1], compiledClass.Expand(nil, []byte(keepName), code, at)...)
		}
	}
	return code
}

// keepName spares a static method or getter that is called name.
const keepName = ` static { const o = {}.constructor; ` +
	`typeof o.getOwnPropertyDescriptor(this, "name")?.value === "string" && o.defineProperty(this, "name", { value: "$1" }); }`

var namespaceImport = regexp.MustCompile(`\bimport \* as ([\w$]+) from ["']([^"']+)["']`)

// withPlainNamespaces is for a file in dir whose project lacks esModuleInterop. There import * is a plain require, so its result
// can be a function or an array.
func withPlainNamespaces(dir string, source []byte, loader api.Loader) []byte {
	for _, at := range slices.Backward(namespaceImport.FindAllSubmatchIndex(source, -1)) {
		name, path := string(source[at[2]:at[3]]), string(source[at[4]:at[5]])
		asValue := regexp.MustCompile(`[^\w$.]` + regexp.QuoteMeta(name) + `\s*[(),<]`)
		differs := hasOtherMembers(dir, path) || (packageName(path) != "" && asValue.Match(source))
		if differs && isCode(source, at[0], loader) {
			source = slices.Concat(source[:at[0]], fmt.Appendf(nil, "import %s = require(%q)", name, path), source[at[1]:])
		}
	}
	return source
}

// hasOtherMembers reports whether an import in dir names JSON, or a package with a version that only bundlers find.
func hasOtherMembers(dir, path string) bool {
	if folder := installed(packageName(path), dir); folder != "" && packageName(path) == path {
		m := readManifest(folder)
		return m != nil && (m.hasModuleField() || filepath.Ext(fmt.Sprint(m.Main)) == ".json")
	}
	return filepath.Ext(path) == ".json"
}
