package python

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

// moduleName matches a string that could name a module or something in it. It captures the first part and the second.
const moduleName = `["']([A-Za-z_]\w*)(?:\.(\w+))?(?:[.:]\w+)*["']`

var (
	quotedModule = regexp.MustCompile(moduleName)
	importCall   = regexp.MustCompile(`(?:__import__|import_module)\(\s*` + moduleName)
)

// calledImports returns what a source file imports by calling a function, as SQLAlchemy does with its drivers.
func (b *builder) calledImports(source []byte) []string {
	if !bytes.Contains(source, []byte("__import__(")) && !bytes.Contains(source, []byte("import_module(")) {
		return nil // the pattern is slow
	}
	return b.namedModules(importCall, source)
}

// namedInStrings returns what any string in the author's files names, if Django or Celery is in use. They import their
// settings, their apps and much else by such names. It looks at each file once.
func (b *builder) namedInStrings() (names []string) {
	for ; b.byName && b.searched < len(b.own); b.searched++ {
		names = append(names, b.namedModules(quotedModule, b.own[b.searched])...)
		names = append(names, b.addedToPath(b.own[b.searched])...)
	}
	return names
}

// namedModules returns the names that a pattern captures and that are modules or packages.
func (b *builder) namedModules(pattern *regexp.Regexp, source []byte) (names []string) {
	for _, match := range pattern.FindAllSubmatch(source, -1) {
		name, member := string(match[1]), string(match[2])
		if !b.known[name] && (name == "sqlite3" || b.hasModule(name) || b.hasApp(name, member)) {
			names = append(names, name)
		}
	}
	return names
}

// hasApp reports whether a folder of the project is a package although it lacks __init__.py.
func (b *builder) hasApp(name, member string) bool {
	for _, file := range []string{member + ".py", member + "/__init__.py", member + "/tasks.py", "tasks/__init__.py", "apps.py", "models.py"} {
		if _, err := os.Stat(filepath.Join(b.dir, name, file)); err == nil {
			return true
		}
	}
	return false
}

// hasModule reports whether there is a module or a regular package of this name. Any other folder may have the name
// of a string by chance.
func (b *builder) hasModule(name string) bool {
	for _, folder := range append([]string{b.dir}, b.packages...) {
		for _, file := range []string{name + ".py", name + "/__init__.py"} {
			if _, err := fs.Stat(os.DirFS(folder), file); err == nil {
				return true
			}
		}
	}
	return false
}
