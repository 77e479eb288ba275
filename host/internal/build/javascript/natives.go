package javascript

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// natives is a plug-in for esbuild that handles packages which need machine code. Loading a native addon throws an error, so
// that a package can use its fallback in JavaScript if it has one. Where no code could catch that error, the importer gets a
// placeholder for the package instead, which fails only when it is used.
type natives struct {
	npm *packages
	// The method plan sets the following fields between two passes of esbuild.
	wrapped   map[[2]string]string // the name of the wrapper file for each pair of importer and import path
	sources   map[string]string    // the source of each wrapper file
	needed    map[string]bool      // the files that load an addon outside try
	importers map[string][]string  // the importers of each native package, by the package's name
	caught    [][2]string          // each package that one of the author's files goes on without, and that file
}

// These namespaces of esbuild begin with "guesthand:", so that the runtime leaves their files out of error texts.
const (
	addonSpace   = "guesthand:addon"
	wrapperSpace = "guesthand:native"
)

var (
	// addonLoader matches the names of the packages that other packages use to find and load their native addon.
	addonLoader = lazy.Regexp(`^(bindings|node-gyp-build(-optional-packages)?|(@\w+/)?node-pre-gyp|pkg-prebuilds(/bindings)?)$`)
	addonPath   = lazy.Regexp(`\.node$|/build/(Release|Debug)/`)
)

var computedAddon = lazy.Regexp("require\\([\"'`]\\.[^;\\n()]{0,100}[$+][^;\\n()]{0,100}\\.node[\"'`]\\)")

// withFixedAddons replaces each computed path of an addon with a fixed one. Otherwise esbuild would load all files that the
// path could stand for.
func withFixedAddons(source []byte) []byte {
	return computedAddon.ReplaceAll(source, []byte(`require("./computed.node")`))
}

func (n *natives) setup(bundler api.PluginBuild) {
	bundler.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		if name, ok := n.wrapped[[2]string{a.Importer, a.Path}]; ok {
			return api.OnResolveResult{Namespace: wrapperSpace, Path: name}, nil
		}
		if a.Namespace == wrapperSpace && n.sources[a.Path] != "" {
			return api.OnResolveResult{Namespace: wrapperSpace, Path: a.Path}, nil
		}
		return n.resolveAddon(bundler, a), nil
	})
	bundler.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: wrapperSpace}, func(a api.OnLoadArgs) (api.OnLoadResult, error) {
		return api.OnLoadResult{Contents: new(n.sources[a.Path]), ResolveDir: n.npm.dir}, nil
	})
	bundler.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: addonSpace}, func(a api.OnLoadArgs) (api.OnLoadResult, error) {
		return api.OnLoadResult{Contents: new(a.PluginData.(string))}, nil
	})
}

// resolveAddon replaces a package's import of a native addon, or of an addon loader, with a module that throws. That also
// works for an addon that npm has not built. For other imports, resolveAddon returns the zero value.
func (n *natives) resolveAddon(bundler api.PluginBuild, a api.OnResolveArgs) api.OnResolveResult {
	dir := packageOf(a.Importer)
	function := "loader"
	if dir == "" || a.Namespace != "file" || a.PluginData == (ownLookup{}) {
		return api.OnResolveResult{}
	}
	if !addonLoader.MatchString(a.Path) {
		if !addonPath.MatchString(a.Path) {
			return api.OnResolveResult{}
		}
		found := bundler.Resolve(a.Path, api.ResolveOptions{ResolveDir: a.ResolveDir, Kind: a.Kind, PluginData: ownLookup{}})
		if found.Path != "" && filepath.Ext(found.Path) != ".node" { // the path only looks like an addon, as index.node.js does
			return api.OnResolveResult{}
		}
		if found.Path != "" {
			n.npm.toWeb(n.npm.manifest(packageOf(found.Path)), webReason{text: "needs a native addon"})
		}
		function = "addon"
	}
	name := n.npm.nameOf(dir)
	needed := n.needed[a.Importer]
	source := fmt.Sprintf(`module.exports = require("adapter:native.js").%s(%q, %q, %t);`, function, name, n.advice(name), needed)
	return api.OnResolveResult{Namespace: addonSpace, Path: fmt.Sprintf("%s/%s-%t", name, function, needed), PluginData: source}
}

func (n *natives) instead(name string) string {
	for _, c := range n.npm.declared.For(name) {
		if c.Instead != "" {
			return c.Instead
		}
	}
	return ""
}

func (n *natives) advice(name string) string {
	return "use " + cmp.Or(n.instead(name), "a package in JavaScript or WebAssembly")
}

// find returns the folders of the packages that need machine code.
func (n *natives) find(g *graph) map[string]bool {
	found := map[string]bool{}
	n.needed = map[string]bool{}
	for file, input := range g.Inputs {
		dir := g.packageOf(file)
		if dir == "" {
			continue
		}
		for _, e := range input.Imports {
			if strings.HasPrefix(e.Path, addonSpace) && !g.inTry(file, e) {
				n.needed[g.path(file)] = true
				found[dir] = true
			}
		}
		m := n.npm.manifest(dir)
		if filepath.Ext(file) == ".node" || (m != nil && m.hasBinaries() && n.npm.variantOf(m) != web) {
			found[dir] = true
		}
	}
	return found
}

// plan decides, from the imports of a finished pass, which imports of native packages get a wrapper. It reports whether
// esbuild must run again.
func (n *natives) plan(g *graph) bool {
	native := n.find(g)
	into := map[string][]edge{} // the imports of native packages, by importer
	for file, input := range g.Inputs {
		for _, e := range input.Imports {
			to := g.packageOf(e.Path)
			if native[to] && to != g.packageOf(file) && filepath.Ext(e.Path) != ".json" {
				into[file] = append(into[file], e)
			}
		}
	}
	n.wrapped = map[[2]string]string{}
	n.sources = map[string]string{}
	n.importers = map[string][]string{}
	unguarded := g.unguarded(slices.Collect(maps.Keys(into)))
	for file, edges := range into {
		from := g.packageOf(file)
		for _, e := range edges {
			stops := unguarded[file] && !g.mayCatch(file, e)
			if !stops && !native[from] {
				n.noteCatchers(g, file, e, map[string]bool{})
			}
			if native[from] || (!stops && (from != "" || g.inTry(file, e))) {
				continue
			}
			name := n.npm.nameOf(g.packageOf(e.Path))
			importer := cmp.Or(n.npm.nameOf(from), file)
			n.importers[name] = append(n.importers[name], importer)
			n.wrap(g, file, e, name, stops)
		}
	}
	return len(n.wrapped) > 0
}

// noteCatchers follows the error of a failed import upwards, to the author's files that catch it.
func (n *natives) noteCatchers(g *graph, file string, failed edge, seen map[string]bool) {
	if g.mayCatch(file, failed) {
		if g.packageOf(file) == "" {
			n.caught = append(n.caught, [2]string{cmp.Or(n.npm.nameOf(g.packageOf(failed.Path)), failed.Original), file})
		}
		return
	}
	if seen[file] {
		return
	}
	seen[file] = true
	for importer, input := range g.Inputs {
		for _, e := range input.Imports {
			if e.Path == file {
				n.noteCatchers(g, importer, e, seen)
			}
		}
	}
}

var (
	word     = lazy.Regexp(`[A-Za-z_$][\w$]*`)
	exported = lazy.Regexp(`\bexports\.[\w$]+|\bexports?\s*=?\s*(const\s*)?\{[^{}]*\}|\bexport\s+(async\s+)?\w+\s+[\w$]+`)
)

// wrap puts a wrapper file between an importer and a native package. If loading the package fails, the wrapper exports a
// placeholder if that argument is true. Otherwise the wrapper throws an error that names the package.
func (n *natives) wrap(g *graph, file string, e edge, name string, placeholder bool) {
	members := []byte("undefined")
	if placeholder { // code may copy the exports, so the placeholder lists all names that it may need
		importer, _ := g.source(file)
		main, _ := g.source(e.Path)
		words := word.FindAllString(strings.Join(append(exported.FindAllString(string(main), -1), string(importer)), " "), -1)
		slices.Sort(words)
		members, _ = json.Marshal(slices.Compact(words)) // encoding strings cannot fail
	}
	between := e.Original + " for " + file + "/cjs"
	n.sources[between] = fmt.Sprintf(`module.exports = require("adapter:native.js").load(%q, %q, () => require(%q), %s);`,
		name, n.advice(name), g.path(e.Path), members)
	if g.Inputs[e.Path].Format == "esm" { // an ES module's default export must stay apart from its other exports
		source := fmt.Sprintf("export * from %q; export default require(%[1]q).default;", between)
		between += "/esm"
		n.sources[between] = source
	}
	n.wrapped[[2]string{g.path(file), e.Original}] = between
}

// warnings returns one warning that lists all native packages with their importers, or nil if there are none.
func (n *natives) warnings() []string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(n.importers)) {
		importers := slices.Compact(slices.Sorted(slices.Values(n.importers[name])))
		item := name + ", imported by " + strings.Join(importers, ", ")
		instead := n.instead(name)
		if instead != "" {
			item += " (use " + instead + ")"
		}
		list = append(list, item)
	}
	if list == nil {
		return nil
	}
	return []string{"these packages need machine code, so a message that uses them fails: " + strings.Join(list, "; ")}
}

// rebuild runs esbuild again with the wrappers for native packages, and returns the new result. If no wrapper is needed, it
// returns the first result, unless outdated says that esbuild must run again for another reason.
func (n *natives) rebuild(bundler api.BuildContext, first api.BuildResult, g *graph, outdated bool) api.BuildResult {
	if !n.plan(g) && !outdated {
		return first
	}
	second := bundler.Rebuild()
	if hasMessage(second.Errors, "This require call is not allowed") { // a wrapper cannot require a package with a top-level await
		n.wrapped = nil
		return bundler.Rebuild()
	}
	return second
}
