package javascript

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// variant is one of the builds of its code that an npm package may contain. Between passes of esbuild, a package can only
// move to a higher variant, so the passes come to an end.
type variant int

const (
	nodeModule variant = iota // for Node, but as an ES module if possible, so that unused code is left out
	nodeMain                  // exactly what Node would load
	web                       // for browsers and workers
	nodeAgain                 // like nodeMain, after the variant web has turned out to lack a needed export
)

// variantOf returns a package's variant in the current pass. m may be nil.
func (p *packages) variantOf(m *manifest) variant {
	switch {
	case m == nil:
		return nodeModule
	case slices.Contains(p.webNames, m.Name):
		return web
	case p.onlyNode, p.variants[m.dir] == nodeAgain:
		return nodeMain
	case p.prefersWeb(m):
		return web
	}
	return p.variants[m.dir]
}

// move gives a package another variant in the next pass, if the package has that variant. m may be nil.
func (p *packages) move(m *manifest, to variant) {
	if m == nil || to == nodeMain && !m.hasModuleField() || to == web && !m.hasWebVariant() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next[m.dir] = max(p.next[m.dir], to)
}

// webReason says why a package's variant for Node cannot work in a handler.
type webReason struct {
	text    string
	partial bool // whether only some of the package's functions fail
}

// toWeb moves a package to its variant for browsers, and remembers why. A reason that affects the whole package replaces a
// partial one. m may be nil.
func (p *packages) toWeb(m *manifest, why webReason) {
	if m == nil || p.variantOf(m) == web {
		return
	}
	p.move(m, web)
	p.mu.Lock()
	defer p.mu.Unlock()
	if earlier, ok := p.whyWeb[m.dir]; !ok || earlier.partial {
		p.whyWeb[m.dir] = why
	}
}

// warnings returns a warning for each package that got its variant for browsers without the author's choice, and the
// warnings of the declared changes.
func (p *packages) warnings() (all []string) {
	for dir, why := range p.whyWeb {
		m := p.manifests[dir]
		if p.variantOf(m) == web {
			all = append(all, fmt.Sprintf(`%s gets its version for browsers, which may offer less, because that for Node %s; `+
				`choose with --node, or with "guesthand": { "browser": [%[1]q] } in package.json`, m.Name, why.text))
		}
	}
	all = append(all, p.declared.Warnings()...)
	slices.Sort(all)
	return slices.Compact(all)
}

// missingExport matches esbuild's error about a named import, and its warning about a member of import *.
var missingExport = lazy.Regexp(`[Nn]o matching export in "([^"]+)"(?: for import "([^"]+)")?`)

// lacksExport moves a package to another variant after an import has not found an export, because the script may have been
// written for that variant. name is the missing export, or "" if esbuild has only warned.
func (p *packages) lacksExport(m *manifest, name string) {
	switch {
	case m == nil:
	case p.variantOf(m) == web && p.whyWeb[m.dir].partial:
		p.move(m, nodeAgain)
	case name == "default" && m.hasModuleField():
		p.move(m, nodeMain)
	case name != "":
		p.toWeb(m, webReason{text: "does not export " + name})
	}
}

// needsRebuild moves packages to other variants according to the messages of a pass. It reports whether any package has
// moved, so that esbuild must run again. esbuild describes its errors only as text.
func (p *packages) needsRebuild(r api.BuildResult) (changed bool) {
	owner := func(file string) *manifest { return p.manifest(packageOf(filepath.Join(p.dir, file))) }
	for i, e := range slices.Concat(r.Errors, r.Warnings) {
		found := missingExport.FindStringSubmatch(e.Text)
		if found != nil {
			p.lacksExport(owner(found[1]), found[2])
		} else if e.Location != nil && i < len(r.Errors) {
			p.toWeb(owner(e.Location.File), webReason{text: "cannot be bundled (" + e.Text + ")"})
		}
	}
	for dir, to := range p.next {
		changed = changed || p.variants[dir] != to
		p.variants[dir] = to
	}
	return changed
}

func (p *packages) load(a api.OnLoadArgs) (api.OnLoadResult, error) {
	read, _ := p.loaded.LoadOrStore(a.Path, sync.OnceValues(func() (api.OnLoadResult, error) { return p.read(a) }))
	return read.(func() (api.OnLoadResult, error))()
}

// read reads a file of a package, and rewrites what cannot work in a bundle. The line numbers stay the same.
func (p *packages) read(a api.OnLoadArgs) (api.OnLoadResult, error) {
	source, err := bounded.Text.Read(a.Path)
	if err != nil {
		return api.OnLoadResult{}, err
	}
	m := p.manifest(packageOf(a.Path))
	if m != nil && m.hasWebVariant() && readsOwnFile(source) {
		p.toWeb(m, webReason{text: "reads its own files", partial: true})
	}
	changed := p.patched(a.Path, withFixedAddons(forBundle(source, api.LoaderJS)))
	if bytes.Equal(changed, source) {
		return api.OnLoadResult{}, nil
	}
	contents := string(changed)
	return api.OnLoadResult{Contents: &contents, Loader: api.LoaderJS, ResolveDir: filepath.Dir(a.Path)}, nil
}
