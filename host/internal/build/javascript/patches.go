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

// use reports whether to make a change to the package in dir, which is "" if it is not installed.
func (p *packages) use(c *adapted.Change, name, dir string) bool {
	var version string
	if m := p.manifest(dir); m != nil {
		version, _ = m.Version.(string)
	}
	return p.declared.Use(c, name, version)
}

// prefersWeb reports whether a package offers the same in its version for the web, which is smaller.
func (p *packages) prefersWeb(m *manifest) bool {
	return slices.ContainsFunc(p.declared.For(m.Name), func(c *adapted.Change) bool { return c.Web && p.use(c, m.Name, m.dir) })
}

// declarations is a plug-in for esbuild. It comes first, so that it sees each import of a package.
func (p *packages) declarations() api.Plugin {
	return api.Plugin{Name: "declarations", Setup: func(build api.PluginBuild) {
		build.OnResolve(api.OnResolveOptions{Filter: "^[^./]"}, p.resolveDeclared)
	}}
}

// resolveDeclared returns the zero value unless the author imports a package that is refused or has a stand-in. Other
// packages may import that one only to offer its use.
func (p *packages) resolveDeclared(a api.OnResolveArgs) (api.OnResolveResult, error) {
	name, importer := packageName(a.Path), packageOf(a.Importer)
	for _, c := range p.declared.For(name) {
		dir := p.installed(name, a.ResolveDir)
		switch {
		case c.Obstacle != "" && a.Kind != api.ResolveJSDynamicImport && p.use(c, name, dir):
			p.toWeb(p.manifest(importer), obstacle{text: "needs " + name, partial: c.Obstacle == "some"})
		case c.Kind == adapted.StandIn && len(c.Code) == 0: // the library has it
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
		// An untried version counts even if no edit applies, because it may have moved the file.
		own := len(c.Edits)+len(c.Shares) > 0 && c.IsFor(name)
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

// nameOf returns the name of the package in dir, which may be installed under another.
func (p *packages) nameOf(dir string) string {
	if m := p.manifest(dir); m != nil && m.Name != "" {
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
