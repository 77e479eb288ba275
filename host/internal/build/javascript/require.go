package javascript

import (
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// computedRequire is the module that defines a global require, for the calls that esbuild cannot follow. The function
// from createRequire uses it too.
const computedRequire = "guesthand:require"

// unresolved is esbuild's helper for a require that it has not bundled.
const unresolved = " __require = "

// moduleName matches what may be the name of one of Node's modules, in a call of a require that was passed on.
var moduleName = regexp.MustCompile(`^(?:node:)?([a-z][a-z0-9_/]*)"\)`)

// requireSource returns the module computedRequire for a bundle, or "" if that needs none.
func requireSource(code string, npm *packages) string {
	helpers, files := splitHelpers(code)
	if !strings.Contains(helpers, unresolved) && !strings.Contains(files, "createRequire") {
		return ""
	}
	paths := map[string]string{}
	for argument := range strings.SplitSeq(files, `("`) {
		if m := moduleName.FindStringSubmatch(argument); m != nil {
			if _, err := fs.Stat(guest.Files, built+"node/"+m[1]+".js"); err == nil {
				paths[m[1]] = "node:" + m[1]
			}
		}
	}
	if dir := npm.driverDir(); dir != "" {
		paths[driver] = dir
	}
	if len(paths) == 0 {
		return ""
	}
	var cases strings.Builder
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		fmt.Fprintf(&cases, "    case %q: return require(%q);\n", name, paths[name])
	}
	return fmt.Sprintf(`Object.defineProperty(globalThis, "require", { configurable: true, writable: true, value(name) {
  switch (String(name).replace(/^node:/, "")) {
%s  }
  const text = "Cannot find module '" + name + "': a handler has only the modules that it requires by a fixed name";
  throw Object.assign(new Error(text), { code: "MODULE_NOT_FOUND" });
} });`, &cases)
}
