package python

import (
	"bytes"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// This file decides which imports bring a package into the module. All do, except those with which a package only offers
// itself to another one, in case the application uses that.

// surroundings are frameworks and tools that call a package, and not the other way round.
var surroundings = strings.Fields(`
	Cython IPython _pytest django fastapi flask hypothesis ipywidgets mypy pytest sphinx`)

// offer is such an import. It counts once another package imports the module that has it.
type offer struct{ module, imports string }

func topLevel(module string) string {
	name, _, _ := strings.Cut(module, ".")
	return name
}

func isWithin(module, parent string) bool { return strings.HasPrefix(module+".", parent+".") }

// follow notes what a module from a folder imports.
func (b *builder) follow(folder string, m guest.PythonModule, imports []string) {
	for _, name := range imports {
		if b.isCeleryExtra(m.Name, name) {
			continue
		}
		if b.isOffer(m, topLevel(name)) {
			b.offers = append(b.offers, offer{m.Name, name})
			continue
		}
		names := []string{name}
		if own := topLevel(m.Name); b.others[own] && !b.isAuthors(folder, own) {
			names = b.ofPackages(names)
		}
		b.imported = append(b.imported, names...)
		if top := topLevel(name); top != topLevel(m.Name) {
			b.wanted[name] = true
			if b.importer[top] == "" {
				b.importer[top] = strings.TrimPrefix(m.File, "/")
			}
		}
	}
}

func (b *builder) isOffer(m guest.PythonModule, imported string) bool {
	own := topLevel(m.Name)
	if !b.others[own] || b.known[imported] {
		return false
	}
	observes := slices.ContainsFunc(b.declared.For(own), func(c *adapted.Change) bool {
		return c.Observes != "" && isWithin(m.Name, c.Observes)
	})
	if !observes && !slices.Contains(surroundings, imported) {
		return false
	}
	d, needed := b.distributionOf(own), b.distributionOf(imported).name
	return d.name != "" && !slices.ContainsFunc(d.requires, func(r requirement) bool {
		return r.name == needed && !strings.Contains(r.marker, "extra")
	})
}

// acceptedOffers returns the imports of the offers that count by now.
func (b *builder) acceptedOffers() (names []string) {
	b.offers = slices.DeleteFunc(b.offers, func(o offer) bool {
		accepted := false
		// It may be imported from its package, or on the way to a module in it.
		for name := range b.wanted {
			accepted = accepted || isWithin(name, o.module) || strings.Contains(name, ".") && isWithin(o.module, name)
		}
		if accepted {
			names = append(names, o.imports)
		}
		return accepted
	})
	return names
}

// testsImport matches an import from a folder of tests. It captures the dots of a relative one, and the folder.
var testsImport = regexp.MustCompile(`(?m)^\s*(?:from|import) (\.*)((?:\w+\.)*tests?)\b`)

// addImportedTests adds the project's folders of tests that its other code imports, as for their factories.
func (b *builder) addImportedTests(m guest.PythonModule) error {
	if base := path.Base(m.File); strings.HasPrefix(base, "test") || base == "conftest.py" || !bytes.Contains(m.Source, []byte("test")) {
		return nil
	}
	for _, match := range testsImport.FindAllSubmatch(m.Source, -1) {
		folder := strings.ReplaceAll(string(match[2]), ".", "/")
		if dots := len(match[1]); dots > 0 {
			folder = path.Join(m.File, strings.Repeat("../", dots), folder)
		}
		if b.known[folder] || !strings.Contains(folder, "/") || within(b.dir, folder) == nil {
			continue
		}
		b.known[folder] = true
		modules, err := guest.PythonModules(os.DirFS(b.dir), folder)
		if err == nil {
			err = b.add(b.dir, modules...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
