package javascript

import (
	"bytes"
	"errors"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// This file makes the changes that abi/guest/javascript/packages declares.

// use records that the bundle contains a package for which a change is declared, and reports whether to make the change. dir
// is the package's folder, or "" if the package is not installed.
func (p *packages) use(c *adapted.Change, name, dir string) bool {
	var version string
	m := p.manifest(dir)
	if m != nil {
		version, _ = m.Version.(string)
	}
	return p.declared.Use(c, name, version)
}

// prefersWeb reports whether a package is declared to offer the same features in its variant for browsers, which is smaller.
func (p *packages) prefersWeb(m *manifest) bool {
	return slices.ContainsFunc(p.declared.For(m.Name), func(c *adapted.Change) bool { return c.Web && p.use(c, m.Name, m.dir) })
}

// hasTestedGetters reports whether the start may load the files behind a package's getters, although no setting names it.
func (p *packages) hasTestedGetters(name string) bool {
	return slices.ContainsFunc(p.declared.For(name), func(c *adapted.Change) bool { return c.Getters })
}

// declarations returns a plug-in for esbuild that applies the declared stand-ins and refusals. It must come before the other
// plug-ins that resolve packages, so that it sees each import of a package.
func (p *packages) declarations() api.Plugin {
	return api.Plugin{Name: "declarations", Setup: func(bundler api.PluginBuild) {
		bundler.OnResolve(api.OnResolveOptions{Filter: "^[^./]"}, p.resolveDeclared)
	}}
}

// resolveDeclared returns a stand-in or an error if the author's own code imports a package for which one is declared.
// Otherwise it returns the zero value. Imports in other packages are not replaced or refused, because a package may import
// another only to offer an integration with it.
func (p *packages) resolveDeclared(a api.OnResolveArgs) (api.OnResolveResult, error) {
	name := packageName(a.Path)
	importer := packageOf(a.Importer)
	for _, c := range p.declared.For(name) {
		dir := p.installed(name, a.ResolveDir)
		switch {
		case c.Obstacle != "" && a.Kind != api.ResolveJSDynamicImport && p.use(c, name, dir):
			p.toWeb(p.manifest(importer), webReason{text: "needs " + name, partial: c.Obstacle == "some"})
		case c.Kind == adapted.StandIn && len(c.Code) == 0: // the stand-in is part of the library, and needs no replacement here
			p.use(c, name, dir)
		case importer != "":
		case c.Error != "":
			return api.OnResolveResult{}, errors.New(c.Error)
		case c.Kind == adapted.StandIn && a.Path == name && p.use(c, name, dir):
			return api.OnResolveResult{Namespace: adapterSpace, Path: c.Code[0]}, nil
		}
	}
	return api.OnResolveResult{}, nil
}

// patched returns the source of a file with the edits that its package needs.
func (p *packages) patched(file string, source []byte) []byte {
	dir := packageOf(file)
	name := p.nameOf(dir)
	file = filepath.ToSlash(file)
	for _, c := range p.declared.Changes {
		// The build warns about an untried version even if no edit applies, because that version may have moved the file
		// that the edit is for.
		own := (len(c.Edits)+len(c.Shares) > 0 || c.Getters) && c.IsFor(name)
		if own && !p.use(c, name, dir) {
			continue
		}
		for _, e := range c.Edits {
			if (own || e.Contains != nil) && applies(e, file, source) && (own || p.use(c, path.Base(c.Package.Folder), "")) {
				source = edited(e, file, source)
				p.declared.Warn(c.Warning)
			}
		}
	}
	return source
}

// nameOf returns the name that the package in dir has in its package.json. The folder may have another name, if the package
// is installed under an alias.
func (p *packages) nameOf(dir string) string {
	m := p.manifest(dir)
	if m != nil && m.Name != "" {
		return m.Name
	}
	parts := strings.Split(filepath.ToSlash(dir), "/node_modules/")
	return parts[len(parts)-1]
}

func applies(e adapted.Edit, file string, source []byte) bool {
	lacks := func(text string) bool { return !bytes.Contains(source, []byte(text)) }
	return (e.Files == nil || e.Files.MatchString(file)) && !slices.ContainsFunc(e.Contains, lacks)
}

func edited(e adapted.Edit, file string, source []byte) []byte {
	switch {
	case e.Source != "" && e.Files != nil:
		source = e.Files.ExpandString(nil, e.Source, file, e.Files.FindStringSubmatchIndex(file))
	case e.Source != "":
		source = []byte(e.Source)
	case e.Old != "":
		source = bytes.ReplaceAll(source, []byte(e.Old), []byte(e.New))
	}
	if e.Append != "" {
		source = slices.Concat(source, []byte("\n;"+e.Append))
	}
	return source
}
