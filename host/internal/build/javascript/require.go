package javascript

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// computedRequire is the generated module that defines a global function require, for calls with a computed name that
// esbuild cannot follow. The function that createRequire returns uses the global require too.
const computedRequire = "guesthand:require"

// unresolved is the beginning of the helper that esbuild adds to a bundle if a call of require could not be resolved.
const unresolved = " __require = "

// moduleName matches a function's only argument if that string could be the name of one of Node's modules. The function
// could be require under another name.
var moduleName = lazy.Regexp(`^(?:node:)?([a-z][a-z0-9_/]*)"\)`)

// fixedCall matches a call of require for a module that is missing, and computedUse matches the uses that need a search.
var (
	fixedCall   = lazy.Regexp(`\b__require\(("[^"\\\n]*")\)`)
	computedUse = lazy.Regexp(`\b__require(?:\.resolve|\([^"])`)
)

// requireSource returns the source of the module computedRequire for a bundle, or "" if the bundle does not need that
// module.
func requireSource(code string, npm *packages) string {
	helpers, files := splitHelpers(code)
	if !strings.Contains(helpers, unresolved) && !strings.Contains(files, "createRequire") {
		return ""
	}
	paths := map[string]string{}
	for argument := range strings.SplitSeq(files, `("`) {
		m := moduleName.FindStringSubmatch(argument)
		if m != nil {
			if _, err := fs.Stat(guest.Files, libraryDir+"node/"+m[1]+".js"); err == nil {
				paths[m[1]] = "node:" + m[1]
			}
		}
	}
	dir := npm.pgDriverDir()
	if dir != "" {
		paths[pgDriver] = dir
	}
	if len(paths) == 0 && !computedUse.MatchString(files) {
		return ""
	}
	var fixed []string
	for _, m := range fixedCall.FindAllStringSubmatch(files, -1) {
		fixed = append(fixed, m[1])
	}
	var cases strings.Builder
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		fmt.Fprintf(&cases, "    case %q: return require(%q);\n", name, paths[name])
	}
	return fmt.Sprintf(`Object.defineProperty(globalThis, "require", { configurable: true, writable: true, value(name) {
  switch (String(name).replace(/^node:/, "")) {
%s  }
  throw require("guesthand:absent").notFound(name, ![%s].includes(name));
} });
globalThis.require.resolve = require("guesthand:absent").resolve;`, &cases, strings.Join(fixed, ", "))
}
