package python

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// importGraph records which modules import which names, and so decides what the loader looks up next. Unless a comment says
// otherwise, its maps have top-level names as keys.
type importGraph struct {
	path     *searchPath
	declared *adapted.Set

	pending       []string          // the imported names that the loader has yet to look up
	known         map[string]bool   // the names that need no lookup: Python has them, or the loader has looked for them
	reached       map[string]bool   // the names that some module imports
	installed     map[string]bool   // the reached names that are installed packages, not the author's code
	wanted        map[string]bool   // the full names of the modules that are imported from outside their own package
	firstImporter map[string]string // for each package, the first file outside the package that imports it
	optional      []optionalImport  // the optional imports that do not count yet
	withheld      map[string]bool   // for each name that a package imports, whether the project has a module of that name
	byName        bool              // whether Django or Celery is in use, which import modules that strings name
}

func newImportGraph(path *searchPath, declared *adapted.Set) (*importGraph, error) {
	known, err := standardModules(path)
	return &importGraph{
		path: path, declared: declared, known: known, reached: map[string]bool{}, installed: map[string]bool{},
		wanted: map[string]bool{}, firstImporter: map[string]string{}, withheld: map[string]bool{},
	}, err
}

// Every import brings its package into the module, with one exception: an optional import, with which a package integrates
// itself into another package in case the application uses that other package.

// frameworks lists the frameworks and tools that call other packages. A package that imports one of them usually only
// provides a plug-in for it.
var frameworks = strings.Fields(`
	Cython IPython _pytest django fastapi flask hypothesis ipywidgets mypy pytest sphinx`)

// optionalImport is an import that serves only such an integration. The import counts as soon as code outside the package
// imports the module that contains the import statement.
type optionalImport struct{ module, imports string }

func topLevel(module string) string {
	name, _, _ := strings.Cut(module, ".")
	return name
}

func isWithin(module, parent string) bool { return strings.HasPrefix(module+".", parent+".") }

// follow adds the imports of a module from a folder to the pending names, except for the imports that do not count yet.
func (g *importGraph) follow(folder string, m guest.PythonModule, imports []string) {
	for _, name := range imports {
		if g.isCeleryExtra(m.Name, name) {
			continue
		}
		if g.isOptional(m, topLevel(name)) {
			g.optional = append(g.optional, optionalImport{m.Name, name})
			continue
		}
		names := []string{name}
		own := topLevel(m.Name)
		if g.installed[own] && !g.path.isAuthors(folder, own) {
			names = g.withoutProjectNames(names)
		}
		g.pending = append(g.pending, names...)
		top := topLevel(name)
		if top != own {
			g.wanted[name] = true
			if g.firstImporter[top] == "" {
				g.firstImporter[top] = strings.TrimPrefix(m.File, "/")
			}
		}
	}
}

func (g *importGraph) isOptional(m guest.PythonModule, imported string) bool {
	own := topLevel(m.Name)
	if !g.installed[own] || g.known[imported] {
		return false
	}
	observes := slices.ContainsFunc(g.declared.For(own), func(c *adapted.Change) bool {
		return c.Observes != "" && isWithin(m.Name, c.Observes)
	})
	if !observes && !slices.Contains(frameworks, imported) {
		return false
	}
	d := g.path.distributionOf(own)
	needed := g.path.distributionOf(imported).name
	return d.name != "" && !slices.ContainsFunc(d.requires, func(r requirement) bool {
		return r.name == needed && !strings.Contains(r.marker, "extra")
	})
}

// acceptOptional returns the imported names of the optional imports that count by now, and forgets those imports.
func (g *importGraph) acceptOptional() (names []string) {
	g.optional = slices.DeleteFunc(g.optional, func(o optionalImport) bool {
		accepted := false
		// A module also runs when a module below it is imported, and it may be imported with a from statement that names its
		// parent.
		for name := range g.wanted {
			accepted = accepted || isWithin(name, o.module) || (strings.Contains(name, ".") && isWithin(o.module, name))
		}
		if accepted {
			names = append(names, o.imports)
		}
		return accepted
	})
	return names
}

// withoutProjectNames filters the imports of an installed package, which must not pull the project's files into the module.
// It removes each name that the script's folder also has, and notes the name in withheld. The loader later looks for such a
// name only among the installed packages.
func (g *importGraph) withoutProjectNames(imports []string) []string {
	return slices.DeleteFunc(imports, func(name string) bool {
		top := topLevel(name)
		if g.known[top] {
			return false
		}
		if _, ok := g.withheld[top]; !ok {
			g.withheld[top] = g.path.hasOwn(top)
		}
		return g.withheld[top]
	})
}

// nextWithheld returns a withheld name that the author's code has not imported either, or "" if there is none.
func (g *importGraph) nextWithheld() string {
	for _, name := range slices.Sorted(maps.Keys(g.withheld)) {
		if g.withheld[name] && !g.known[name] {
			return name
		}
	}
	return ""
}

// plugins returns the modules that nothing has imported, but that the handler may load as entry points. A group of entry
// points counts if a loaded module names the group in a string, or if the group's name begins with a loaded module's name.
func (g *importGraph) plugins(loaded []guest.PythonModule) (names []string) {
	wanted := map[string]bool{}
	for _, d := range g.path.installed {
		for i, group := range d.groups {
			if g.known[d.plugins[i]] {
				continue
			}
			if _, asked := wanted[group]; !asked {
				wanted[group] = slices.ContainsFunc(loaded, func(m guest.PythonModule) bool { return asksFor(m, group) })
			}
			if wanted[group] {
				names = append(names, d.plugins[i])
			}
		}
	}
	return names
}

func asksFor(m guest.PythonModule, group string) bool {
	return m.Name != "" && (strings.HasPrefix(group+".", m.Name+".") || strings.HasPrefix(group, m.Name+"_") ||
		bytes.Contains(m.Source, []byte(group+`"`)) || bytes.Contains(m.Source, []byte(group+`'`)))
}
