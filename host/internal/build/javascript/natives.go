package javascript

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"
)

// natives is a plug-in for esbuild, for packages that need machine code. Loading an addon throws, so that a package
// takes its fallback if it has one. Where nothing could catch that error, the importer gets a placeholder for the
// package, which fails when it is used.
type natives struct {
	npm *packages
	// plan writes these between two builds.
	wrapped   map[[2]string]string // by importer and path: the name of the file that stands between
	sources   map[string]string    // of those files
	needed    map[string]bool      // the files that load an addon outside try
	importers map[string][]string  // by the name of a native package
}

// These begin like the library's namespace, so that error texts name no place in them.
const (
	addonSpace   = "guesthand:addon"
	wrapperSpace = "guesthand:native"
)

var (
	// addonLoader matches the packages that look for an addon.
	addonLoader = regexp.MustCompile(`^(bindings|node-gyp-build(-optional-packages)?|(@\w+/)?node-pre-gyp|pkg-prebuilds(/bindings)?)$`)
	addonPath   = regexp.MustCompile(`\.node$|/build/(Release|Debug)/`)
)

var computedAddon = regexp.MustCompile("require\\([\"'`]\\.[^;\\n()]{0,100}[$+][^;\\n()]{0,100}\\.node[\"'`]\\)")

// withFixedAddons replaces the computed paths of addons. esbuild would look for all files that they could mean.
func withFixedAddons(source []byte) []byte {
	return computedAddon.ReplaceAll(source, []byte(`require("./computed.node")`))
}

func (n *natives) setup(build api.PluginBuild) {
	build.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		if name, ok := n.wrapped[[2]string{a.Importer, a.Path}]; ok {
			return api.OnResolveResult{Namespace: wrapperSpace, Path: name}, nil
		}
		if a.Namespace == wrapperSpace && n.sources[a.Path] != "" {
			return api.OnResolveResult{Namespace: wrapperSpace, Path: a.Path}, nil
		}
		return n.resolveAddon(build, a), nil
	})
	build.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: wrapperSpace}, func(a api.OnLoadArgs) (api.OnLoadResult, error) {
		return api.OnLoadResult{Contents: new(n.sources[a.Path]), ResolveDir: n.npm.dir}, nil
	})
	build.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: addonSpace}, func(a api.OnLoadArgs) (api.OnLoadResult, error) {
		return api.OnLoadResult{Contents: new(a.PluginData.(string))}, nil
	})
}

// resolveAddon takes the place of an addon, also of one that npm has not built, and of a package that looks for one.
func (n *natives) resolveAddon(build api.PluginBuild, a api.OnResolveArgs) api.OnResolveResult {
	dir := packageOf(a.Importer)
	function := "loader"
	if dir == "" || a.Namespace != "file" || a.PluginData == (again{}) {
		return api.OnResolveResult{}
	}
	if !addonLoader.MatchString(a.Path) {
		if !addonPath.MatchString(a.Path) {
			return api.OnResolveResult{}
		}
		found := build.Resolve(a.Path, api.ResolveOptions{ResolveDir: a.ResolveDir, Kind: a.Kind, PluginData: again{}})
		if found.Path != "" && filepath.Ext(found.Path) != ".node" { // such as index.node.js
			return api.OnResolveResult{}
		}
		if found.Path != "" {
			n.npm.toWeb(n.npm.manifest(packageOf(found.Path)), obstacle{text: "needs a native addon"})
		}
		function = "addon"
	}
	name, needed := n.npm.nameOf(dir), n.needed[a.Importer]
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
		if filepath.Ext(file) == ".node" || (m != nil && m.hasBinaries() && n.npm.versionOf(m) != web) {
			found[dir] = true
		}
	}
	return found
}

// plan learns from a build. It reports whether the script must be built again.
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
	n.wrapped, n.sources, n.importers = map[[2]string]string{}, map[string]string{}, map[string][]string{}
	unguarded := g.unguarded(slices.Collect(maps.Keys(into)))
	for file, edges := range into {
		from := g.packageOf(file)
		for _, e := range edges {
			stops := unguarded[file] && !g.mayCatch(file, e)
			if native[from] || (!stops && (from != "" || g.inTry(file, e))) {
				continue
			}
			name, importer := n.npm.nameOf(g.packageOf(e.Path)), cmp.Or(n.npm.nameOf(from), file)
			n.importers[name] = append(n.importers[name], importer)
			n.wrap(g, file, e, name, stops)
		}
	}
	return len(n.wrapped) > 0
}

var (
	word     = regexp.MustCompile(`[A-Za-z_$][\w$]*`)
	exported = regexp.MustCompile(`\bexports\.[\w$]+|\bexports?\s*=?\s*(const\s*)?\{[^{}]*\}|\bexport\s+(async\s+)?\w+\s+[\w$]+`)
)

// wrap puts a file between an importer and a native package. If the package fails, that file exports a placeholder,
// or throws an error that names the package.
func (n *natives) wrap(g *graph, file string, e edge, name string, placeholder bool) {
	members := []byte("undefined")
	if placeholder { // code that copies the exports must find those that it may use
		importer, _ := g.source(file)
		main, _ := g.source(e.Path)
		words := word.FindAllString(strings.Join(append(exported.FindAllString(string(main), -1), string(importer)), " "), -1)
		slices.Sort(words)
		members, _ = json.Marshal(slices.Compact(words)) // strings cannot fail
	}
	between := e.Original + " for " + file + "/cjs"
	n.sources[between] = fmt.Sprintf(`module.exports = require("adapter:native.js").load(%q, %q, () => require(%q), %s);`,
		name, n.advice(name), g.path(e.Path), members)
	if g.Inputs[e.Path].Format == "esm" { // its default export must not become the whole module
		source := fmt.Sprintf("export * from %q; export default require(%[1]q).default;", between)
		between += "/esm"
		n.sources[between] = source
	}
	n.wrapped[[2]string{g.path(file), e.Original}] = between
}

// warnings lists all native packages at once.
func (n *natives) warnings() []string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(n.importers)) {
		importers := slices.Compact(slices.Sorted(slices.Values(n.importers[name])))
		item := name + ", imported by " + strings.Join(importers, ", ")
		if instead := n.instead(name); instead != "" {
			item += " (use " + instead + ")"
		}
		list = append(list, item)
	}
	if list == nil {
		return nil
	}
	return []string{"these packages need machine code, so a message that uses them fails: " + strings.Join(list, "; ")}
}

// rebuild returns the build in which native packages stop nothing. outdated says that the first one must be repeated anyway.
func (n *natives) rebuild(build api.BuildContext, first api.BuildResult, outdated bool) (api.BuildResult, error) {
	g, err := readGraph(n.npm.realDir, first.Metafile)
	if err != nil || (!n.plan(g) && !outdated) {
		return first, err
	}
	second := build.Rebuild()
	if hasMessage(second.Errors, "This require call is not allowed") { // a package has await at its top level
		n.wrapped = nil
		return build.Rebuild(), nil
	}
	return second, nil
}
