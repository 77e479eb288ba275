package python

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// moduleName matches a string that could be the dotted name of a module or of a module's member. It captures the first two
// parts of the name.
const moduleName = `["']([A-Za-z_]\w*)(?:\.(\w+))?(?:[.:]\w+)*["']`

var (
	quotedModule = lazy.Regexp(moduleName)
	importCall   = lazy.Regexp(`(?:__import__|import_module)\(\s*` + moduleName)
)

// calledImports returns the modules that a source file imports by calling __import__ or import_module, as SQLAlchemy does
// with its database drivers.
func (g *importGraph) calledImports(source []byte) []string {
	if !bytes.Contains(source, []byte("__import__(")) && !bytes.Contains(source, []byte("import_module(")) {
		return nil // this check avoids the slow regular expression for most files
	}
	return g.namedModules(importCall, source)
}

// namedModules returns the names that a pattern captures in a source, if they name modules or packages that the loader has
// not looked up yet.
func (g *importGraph) namedModules(pattern *lazy.Pattern, source []byte) (names []string) {
	for _, match := range pattern.FindAllSubmatch(source, -1) {
		name := string(match[1])
		member := string(match[2])
		if !g.known[name] && (name == "sqlite3" || g.path.hasModule(name) || g.path.hasApp(name, member)) {
			names = append(names, name)
		}
	}
	return names
}

// namedInConfig returns the modules that variables such as DJANGO_SETTINGS_MODULE name.
func (g *importGraph) namedInConfig(values map[string]string) (names []string) {
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if strings.HasSuffix(key, "_MODULE") {
			names = append(names, g.namedModules(quotedModule, []byte(`"`+values[key]+`"`))...)
		}
	}
	return names
}
