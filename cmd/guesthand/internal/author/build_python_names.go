package author

import (
	"bytes"
	"io/fs"
	"os"
	"regexp"
)

// moduleName matches a string that could name a module, and captures its first part.
const moduleName = `["']([A-Za-z_]\w*)(?:\.\w+)*["']`

var (
	quotedModule = regexp.MustCompile(moduleName)
	importCall   = regexp.MustCompile(`(?:__import__|import_module)\(\s*` + moduleName)
)

// calledImports returns what a source file imports by calling a function, as SQLAlchemy does with its drivers.
func (b *pythonBuild) calledImports(source []byte) []string {
	if !bytes.Contains(source, []byte("__import__(")) && !bytes.Contains(source, []byte("import_module(")) {
		return nil // the pattern is slow
	}
	return b.namedModules(importCall, source)
}

// namedForDjango returns what any string in the author's files names, if Django is among the modules. Django imports its
// settings, its apps and much else by such names. It looks at each file once.
func (b *pythonBuild) namedForDjango() (names []string) {
	for ; b.django && len(b.own) > 0; b.own = b.own[1:] {
		names = append(names, b.namedModules(quotedModule, b.own[0])...)
	}
	return names
}

// namedModules returns the names that a pattern captures and that are modules or packages.
func (b *pythonBuild) namedModules(pattern *regexp.Regexp, source []byte) (names []string) {
	for _, match := range pattern.FindAllSubmatch(source, -1) {
		if name := string(match[1]); !b.known[name] && (name == "sqlite3" || b.hasModule(name)) {
			names = append(names, name)
		}
	}
	return names
}

// hasModule reports whether there is a module or a regular package of this name. Any other folder may have the name
// of a string by chance.
func (b *pythonBuild) hasModule(name string) bool {
	for _, folder := range append([]string{b.dir}, b.packages...) {
		for _, file := range []string{name + ".py", name + "/__init__.py"} {
			if _, err := fs.Stat(os.DirFS(folder), file); err == nil {
				return true
			}
		}
	}
	return false
}
