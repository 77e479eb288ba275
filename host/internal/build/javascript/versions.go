package javascript

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
)

// version is one of the builds that an npm package may contain. A package only moves to a later one, so the builds of
// a script come to an end.
type version int

const (
	nodeModule version = iota // for Node, and as an ES module if there is one, so that unused code is left out
	nodeMain                  // exactly what Node would load
	web                       // for browsers and workers
	nodeAgain                 // nodeMain, because the version for the web lacks an export that the script uses
)

// versionOf returns a package's version in the current build. m may be nil.
func (p *packages) versionOf(m *manifest) version {
	switch {
	case m == nil:
		return nodeModule
	case slices.Contains(p.webNames, m.Name):
		return web
	case p.onlyNode, p.versions[m.dir] == nodeAgain:
		return nodeMain
	case p.prefersWeb(m):
		return web
	}
	return p.versions[m.dir]
}

// move gives a package another version in the next build, if it has that one. m may be nil.
func (p *packages) move(m *manifest, to version) {
	if m == nil || to == nodeMain && !m.hasModuleField() || to == web && !m.hasWebVersion() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next[m.dir] = max(p.next[m.dir], to)
}

// obstacle is what speaks against a package's version for Node.
type obstacle struct {
	text    string
	partial bool // it stops only some functions
}

// toWeb moves a package to its version for the web, and notes the gravest reason. m may be nil.
func (p *packages) toWeb(m *manifest, why obstacle) {
	if m == nil || p.versionOf(m) == web {
		return
	}
	p.move(m, web)
	p.mu.Lock()
	defer p.mu.Unlock()
	if earlier, ok := p.whyWeb[m.dir]; !ok || earlier.partial {
		p.whyWeb[m.dir] = why
	}
}

// warnings names what the author has not chosen.
func (p *packages) warnings() (all []string) {
	for dir, why := range p.whyWeb {
		if m := p.manifests[dir]; p.versionOf(m) == web {
			all = append(all, fmt.Sprintf(`%s gets its version for browsers, which may offer less, because that for Node %s; `+
				`choose with --node, or with "guesthand": { "browser": [%[1]q] } in package.json`, m.Name, why.text))
		}
	}
	all = append(all, p.declared.Warnings()...)
	slices.Sort(all)
	return slices.Compact(all)
}

// missingExport matches esbuild's error about a named import, and its warning about a member of import *.
var missingExport = regexp.MustCompile(`[Nn]o matching export in "([^"]+)"(?: for import "([^"]+)")?`)

// lacksExport moves a package if a script was written for another of its versions. name is "" for a mere warning.
func (p *packages) lacksExport(m *manifest, name string) {
	switch {
	case m == nil:
	case p.versionOf(m) == web && p.whyWeb[m.dir].partial:
		p.move(m, nodeAgain)
	case name == "default" && m.hasModuleField():
		p.move(m, nodeMain)
	case name != "":
		p.toWeb(m, obstacle{text: "does not export " + name})
	}
}

// reconsider learns from a build. It reports whether the script must be built again.
func (p *packages) reconsider(r api.BuildResult) (changed bool) {
	owner := func(file string) *manifest { return p.manifest(packageOf(filepath.Join(p.dir, file))) }
	for i, e := range slices.Concat(r.Errors, r.Warnings) {
		if found := missingExport.FindStringSubmatch(e.Text); found != nil {
			p.lacksExport(owner(found[1]), found[2])
		} else if e.Location != nil && i < len(r.Errors) {
			p.toWeb(owner(e.Location.File), obstacle{text: "cannot be bundled (" + e.Text + ")"})
		}
	}
	for dir, to := range p.next {
		changed = changed || p.versions[dir] != to
		p.versions[dir] = to
	}
	return changed
}

func (p *packages) load(a api.OnLoadArgs) (api.OnLoadResult, error) {
	read, _ := p.loaded.LoadOrStore(a.Path, sync.OnceValues(func() (api.OnLoadResult, error) { return p.read(a) }))
	return read.(func() (api.OnLoadResult, error))()
}

// read reads a file of a package, and changes what cannot work in a bundle. Its lines keep their numbers.
func (p *packages) read(a api.OnLoadArgs) (api.OnLoadResult, error) {
	source, err := bounded.Text.Read(a.Path)
	if err != nil {
		return api.OnLoadResult{}, err
	}
	m := p.manifest(packageOf(a.Path))
	if m != nil && m.hasWebVersion() && readsOwnFile(source) {
		p.toWeb(m, obstacle{text: "reads its own files", partial: true})
	}
	changed := p.patched(a.Path, withFixedAddons(forBundle(source, api.LoaderJS)))
	if bytes.Equal(changed, source) {
		return api.OnLoadResult{}, nil
	}
	contents := string(changed)
	return api.OnLoadResult{Contents: &contents, Loader: api.LoaderJS, ResolveDir: filepath.Dir(a.Path)}, nil
}
