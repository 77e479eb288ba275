package javascript

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/build/javascript/wasm"
)

// A regular expression cannot tell code from a comment or a string. So it only suggests places, and esbuild's parser
// decides about each.

// findCode returns the indexes of the first match that begins in code, as FindSubmatchIndex does.
func findCode(pattern *regexp.Regexp, source []byte, loader api.Loader) []int {
	for _, at := range pattern.FindAllSubmatchIndex(source, -1) {
		if isCode(source, at[0], loader) {
			return at
		}
	}
	return nil
}

func isCode(source []byte, at int, loader api.Loader) bool {
	probe := slices.Concat(source[:at], []byte("\x01"), source[at:]) // a mistake in code, but nowhere else
	return len(api.Transform(string(probe), api.TransformOptions{Loader: loader}).Errors) > 0
}

// forBundle changes the ways to reach other files that esbuild cannot follow.
func forBundle(source []byte, loader api.Loader) []byte {
	source = wasm.Prepare(source, func(source []byte, at int) bool { return isCode(source, at, loader) })
	return withPlainRequire(source, loader)
}

var ownWasm = regexp.MustCompile(`readFileSync(\)?\([^;\n]{0,120}\.wasm)`)

var ownFile = regexp.MustCompile(`readFileSync\)?\([^;\n]{0,80}(__dirname|import\.meta)`)

// readsOwnFile reports whether a package's code reads a file beside itself, which a module has only if it is
// WebAssembly.
func readsOwnFile(source []byte) bool {
	return findCode(ownFile, ownWasm.ReplaceAll(source, []byte("readWasm$1")), api.LoaderJS) != nil
}

var (
	ownRequire      = regexp.MustCompile(`\b(?:const|let|var)\s+([\w$]+)\s*=\s*(?:/\*[^/]*/ ?)?[\w$.]*createRequire[\w$]*\(\s*import\.meta\.url[^()]*\)`)
	exportedRequire = regexp.MustCompile(`\bexport\s*(\{[^}]*|(const|let|var)\s+)\brequire\b`)
)

// withPlainRequire lets esbuild see what an ES module loads through createRequire(import.meta.url).
func withPlainRequire(source []byte, loader api.Loader) []byte {
	if !bytes.Contains(source, []byte("createRequire")) {
		return source
	}
	at := findCode(ownRequire, source, loader)
	if at == nil {
		return source
	}
	before, name, after := source[:at[2]], string(source[at[2]:at[3]]), source[at[3]:]
	if name != "require" {
		return withCallsAsRequire(source, name, len(before))
	}
	if findCode(exportedRequire, source, loader) != nil { // other files need it under this name
		return source
	}
	return slices.Concat(before, []byte("unused$require"), after)
}

// withCallsAsRequire turns name("...") into require("...") where name is the variable that is declared at an offset.
func withCallsAsRequire(source []byte, name string, declared int) []byte {
	calls := regexp.MustCompile(`[^\w$](`+regexp.QuoteMeta(name)+`)\(\s*["']`).FindAllSubmatchIndex(source, -1)

	// Without its declaration the variable is a global one, and Define replaces only those.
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
	// As TypeScript, a file may export a name that it does not declare.
	marked := api.Transform(string(probe), api.TransformOptions{Loader: api.LoaderTS, Define: marks}).Code

	source = slices.Clone(source)
	for i, at := range slices.Backward(calls) {
		if bytes.Contains(marked, fmt.Appendf(nil, "guesthand$call%d$", i)) {
			source = slices.Replace(source, at[2], at[3], []byte("require")...)
		}
	}
	return source
}
