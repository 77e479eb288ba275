package javascript

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/javascript/wasm"
)

// A regular expression cannot tell code from a comment or a string. So in this file a pattern only finds candidates, and
// esbuild's parser decides whether each candidate is code.

// findCode returns the indexes of the pattern's first match that begins in code, in the form of FindSubmatchIndex, or nil.
func findCode(pattern *lazy.Pattern, source []byte, loader api.Loader) []int {
	for _, at := range pattern.FindAllSubmatchIndex(source, -1) {
		if isCode(source, at[0], loader) {
			return at
		}
	}
	return nil
}

func isCode(source []byte, at int, loader api.Loader) bool {
	// This byte is a syntax error in code, but not in a comment or a string.
	probe := slices.Concat(source[:at], []byte("\x01"), source[at:])
	return len(api.Transform(string(probe), api.TransformOptions{Loader: loader}).Errors) > 0
}

// forBundle rewrites the references to other files that esbuild could not follow: those to .wasm files, and the calls of a
// require from createRequire.
func forBundle(source []byte, loader api.Loader) []byte {
	source = wasm.Prepare(source, func(source []byte, at int) bool { return isCode(source, at, loader) })
	return withPlainRequire(source, loader)
}

var ownWasm = lazy.Regexp(`readFileSync(\)?\([^;\n]{0,120}\.wasm)`)

var ownFile = lazy.Regexp(`readFileSync\)?\([^;\n]{0,80}(__dirname|import\.meta)`)

// readsOwnFile reports whether a package's code reads a file from the package's own folder. Such a read fails in a handler,
// unless the file is a .wasm file.
func readsOwnFile(source []byte) bool {
	return findCode(ownFile, ownWasm.ReplaceAll(source, []byte("readWasm$1")), api.LoaderJS) != nil
}

var (
	ownRequire      = lazy.Regexp(`\b(?:const|let|var)\s+([\w$]+)\s*=\s*(?:/\*[^/]*/ ?)?[\w$.]*createRequire[\w$]*\(\s*import\.meta\.url[^()]*\)`)
	exportedRequire = lazy.Regexp(`\bexport\s*(\{[^}]*|(const|let|var)\s+)\brequire\b`)
)

// withPlainRequire rewrites an ES module that makes its own require with createRequire(import.meta.url), so that the module
// calls the plain require, which esbuild follows.
func withPlainRequire(source []byte, loader api.Loader) []byte {
	if !bytes.Contains(source, []byte("createRequire")) {
		return source
	}
	at := findCode(ownRequire, source, loader)
	if at == nil {
		return source
	}
	before := source[:at[2]]
	name := string(source[at[2]:at[3]])
	after := source[at[3]:]
	if name != "require" {
		return withCallsAsRequire(source, name, len(before))
	}
	if findCode(exportedRequire, source, loader) != nil { // other files import the variable under this name
		return source
	}
	return slices.Concat(before, []byte("unused$require"), after)
}

// withCallsAsRequire turns each call name("...") into require("..."), but only where name refers to the variable that is
// declared at the offset declared.
func withCallsAsRequire(source []byte, name string, declared int) []byte {
	calls := regexp.MustCompile(`[^\w$](`+regexp.QuoteMeta(name)+`)\(\s*["']`).FindAllSubmatchIndex(source, -1)

	// In a copy of the source, rename the declaration. The references to that variable then become globals, while inner
	// variables of the same name do not. esbuild's option Define replaces only globals, so it marks exactly the right calls.
	probe := slices.Clone(source)
	probe[declared] = 'Q'
	if name[0] == 'Q' {
		probe[declared] = '_'
	}
	marks := map[string]string{}
	for i, at := range slices.Backward(calls) {
		member := fmt.Sprintf(".call%d", i)
		marks[name+member] = fmt.Sprintf("guesthand$call%d$", i)
		probe = slices.Insert(probe, at[3], []byte(member)...)
	}
	// The loader for TypeScript accepts a file that exports a name which the file does not declare.
	marked := api.Transform(string(probe), api.TransformOptions{Loader: api.LoaderTS, Define: marks}).Code

	source = slices.Clone(source)
	for i, at := range slices.Backward(calls) {
		if bytes.Contains(marked, fmt.Appendf(nil, "guesthand$call%d$", i)) {
			source = slices.Replace(source, at[2], at[3], []byte("require")...)
		}
	}
	return source
}
