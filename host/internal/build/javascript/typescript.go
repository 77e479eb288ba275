package javascript

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// This file rewrites TypeScript so that it has the same meaning under esbuild as under tsc. Errors keep their line numbers.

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

var compiledClass = lazy.Regexp(`(?m)^(?:export |default |let [\w$]+ = |[\w$]+ = )*class ([\w$]+)(?: extends .*[\w$)\]])? \{$`)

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

// gap matches what may stand between two tokens.
const gap = `(?:[\s\x{a0}\x{feff}]|/\*(?s:.*?)\*/|//.*\n)*`

// namespaceImport matches the tokens of import [DEFAULT,] * as NAME from "PATH". Its groups are the three names.
var namespaceImport = lazy.Regexp(strings.ReplaceAll(
	`\bimport (?:([\pL\pN_$]+) , )?\* as ([\pL\pN_$]+) from ["']([^"'\n]+)["']`, " ", gap))

// withPlainNamespaces turns import * into a plain require where the two differ. It is for a file in dir whose project lacks
// the option esModuleInterop. In such a project tsc compiles import * to require, so the imported value can be a function or
// an array.
func withPlainNamespaces(dir string, source []byte, loader api.Loader) []byte {
	for _, at := range slices.Backward(namespaceImport.FindAllSubmatchIndex(source, -1)) {
		before := source[:at[0]]
		after := source[at[1]:]
		name := string(source[at[4]:at[5]])
		path := string(source[at[6]:at[7]])
		differs := hasOtherMembers(dir, path) || usesAsValue(slices.Concat(before, after), name, loader)
		if !differs || !isCode(source, at[0], loader) {
			continue
		}
		var statement []byte
		if at[2] >= 0 {
			statement = fmt.Appendf(nil, "import %s from %q; ", source[at[2]:at[3]], path)
		} else if strings.HasPrefix(path, ".") && filepath.Ext(path) != ".json" { // the file keeps its turn among the other imports
			statement = fmt.Appendf(nil, "import %q; ", path)
		}
		statement = fmt.Appendf(statement, "import %s = require(%q)", name, path)
		lineBreaks := bytes.Repeat([]byte("\n"), bytes.Count(source[at[0]:at[1]], []byte("\n")))
		source = slices.Concat(before, statement, lineBreaks, after)
	}
	return source
}

// freeMark is what markFree puts in place of a variable.
const freeMark = "guesthand$free"

// markFree compiles a file, and replaces each use of a variable that the file does not declare with freeMark. Types,
// comments, strings and inner variables of that name stay unmarked.
func markFree(source []byte, name string, loader api.Loader) []byte {
	return api.Transform(string(source), api.TransformOptions{Loader: loader, TsconfigRaw: withDecorators, MinifyWhitespace: true,
		Define: map[string]string{name: freeMark}}).Code
}

const withDecorators = `{"compilerOptions": {"experimentalDecorators": true}}`

// usesAsValue reports whether a file uses an undeclared variable for more than to read its members.
func usesAsValue(source []byte, name string, loader api.Loader) bool {
	code := markFree(source, name, loader)
	return bytes.Count(code, []byte(freeMark)) > bytes.Count(code, []byte(freeMark+"."))
}

// hasDecorators reports whether a file has a decorator. Only then does the option for decorators change esbuild's output.
func hasDecorators(source []byte, loader api.Loader) bool {
	compile := func(tsconfig string) []byte {
		return api.Transform(string(source), api.TransformOptions{Loader: loader, TsconfigRaw: tsconfig}).Code
	}
	return bytes.ContainsRune(source, '@') && !bytes.Equal(compile(withDecorators), compile(""))
}

// ownExports matches the line with which esbuild's CommonJS replaces module.exports by an object with the file's exports.
var ownExports = lazy.Regexp(`(?m)^module\.exports = __toCommonJS\(([\w$]+)\);$`)

// sharedExports replaces that line. It adds the exports to the object that the file's own code assigns to.
const sharedExports = `Object.defineProperty(exports, "__esModule", { value: true }); ` +
	`for (const key in $1) Object.defineProperty(exports, key, { enumerable: true, configurable: true, get: () => $1[key], ` +
	`set(value) { Object.defineProperty(exports, key, { value, writable: true }); } });`

// asCommonJS compiles a file that has export statements and also uses the variables of CommonJS. Under tsc both reach one
// object, while esbuild would leave the variables undefined. Other files stay unchanged. The result has a source map.
func asCommonJS(file string, source []byte, loader api.Loader, config tsconfig) ([]byte, error) {
	usesVariables := slices.ContainsFunc([]string{"exports", "module"}, func(name string) bool {
		return bytes.Contains(source, []byte(name)) && bytes.Contains(markFree(source, name, loader), []byte(freeMark))
	})
	if !usesVariables {
		return source, nil
	}
	options, err := json.Marshal(map[string]any{"compilerOptions": config.options})
	if err != nil {
		return nil, err
	}
	compiled := api.Transform(string(source), api.TransformOptions{Loader: loader, TsconfigRaw: string(options), Format: api.FormatCommonJS,
		Sourcefile: filepath.Base(file), Sourcemap: api.SourceMapInline, SourcesContent: api.SourcesContentExclude})
	at := ownExports.FindSubmatchIndex(compiled.Code)
	if at == nil { // the file has no export statement, or an error that the bundler will report
		return source, nil
	}
	return slices.Replace(compiled.Code, at[0], at[1], ownExports.Expand(nil, []byte(sharedExports), compiled.Code, at)...), nil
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
