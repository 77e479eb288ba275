package javascript

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/build/adapted"
	"github.com/guesthand/guesthand/host/internal/build/javascript/wasm"
)

// driver is the package through which query builders and ORMs reach PostgreSQL.
const driver = "pg"

// packages is a plug-in for esbuild. It resolves the imports of npm packages that were not written to be bundled:
//
//   - A package gets the version that works in a handler: see versions.go.
//   - A package that is required, but is neither installed nor a dependency, fails when it is required, as in Node.
//   - A package that requires its driver by a computed name finds it.
type packages struct {
	dir       string // of the handler
	realDir   string // dir without links; esbuild names files relative to it
	wasm      *wasm.Finder
	onlyNode  bool
	declared  *adapted.Set
	webNames  []string // the author's choice
	resolvers map[version]api.PluginBuild
	versions  map[string]version // in the current build, by folder

	// A script is built several times, and these stay the same.
	folders sync.Map // of installed, by its arguments
	loaded  sync.Map // of load, by path

	mu        sync.Mutex // esbuild resolves in many goroutines
	manifests map[string]*manifest
	next      map[string]version // in the next build
	whyWeb    map[string]obstacle
}

// newPackages returns the plug-in for a handler in dir, and a function that frees it.
func newPackages(dir string, o Options) (*packages, func(), error) {
	realDir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, nil, err
	}
	own, err := readProject(o.Root, realDir)
	if err != nil {
		return nil, nil, err
	}
	p := &packages{dir: dir, onlyNode: o.Node, declared: o.Declared, webNames: own.Browser, resolvers: map[version]api.PluginBuild{},
		versions: map[string]version{}, manifests: map[string]*manifest{}, next: map[string]version{},
		whyWeb: map[string]obstacle{}, realDir: realDir,
		wasm: &wasm.Finder{Dir: realDir, Project: own.dir, Listed: own.Wasm, PackageOf: packageOf}}
	var builds []api.BuildContext
	free := func() {
		for _, b := range builds {
			b.Dispose()
		}
	}
	// The conditions of a build hold for all its packages. So other builds, which never run, resolve the other versions.
	for v, o := range map[version]api.BuildOptions{
		nodeMain: {Platform: api.PlatformNode},
		web:      {Platform: api.PlatformBrowser, Conditions: []string{"workerd", "worker", "module"}},
	} {
		o.AbsWorkingDir, o.Bundle, o.LogLevel = dir, true, api.LogLevelSilent
		o.Plugins = []api.Plugin{{Name: "resolver", Setup: func(build api.PluginBuild) { p.resolvers[v] = build }}}
		build, failed := api.Context(o)
		if failed != nil {
			free()
			return nil, nil, mistakes(dir, failed.Errors)
		}
		builds = append(builds, build)
	}
	return p, free, nil
}

// again marks a resolution that the plug-in has asked for itself.
type again struct{}

func (p *packages) setup(build api.PluginBuild) {
	build.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		return p.resolve(build, a), nil
	})
	build.OnLoad(api.OnLoadOptions{Filter: `node_modules.*\.[cm]?js$`, Namespace: "file"}, p.load)
	build.OnLoad(api.OnLoadOptions{Filter: `\.node$`, Namespace: "file"}, func(a api.OnLoadArgs) (api.OnLoadResult, error) {
		p.toWeb(p.manifest(packageOf(a.Path)), obstacle{text: "needs a native addon"})
		// Many packages catch this error, and go on in JavaScript.
		source := fmt.Sprintf("throw new Error(%q);", filepath.Base(a.Path)+" is a native addon, which a handler cannot load")
		return api.OnLoadResult{Contents: &source, Loader: api.LoaderJS}, nil
	})
	build.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: leftOut}, func(api.OnLoadArgs) (api.OnLoadResult, error) {
		return api.OnLoadResult{Contents: new(string), Loader: api.LoaderJS}, nil
	})
}

// leftOut is the namespace of what the version of a package for the web replaces with nothing.
const leftOut = "left-out"

func onDemand(a api.OnResolveArgs) bool {
	return a.Kind == api.ResolveJSRequireCall || a.Kind == api.ResolveJSDynamicImport
}

// resolve returns the zero value to leave an import to esbuild.
func (p *packages) resolve(build api.PluginBuild, a api.OnResolveArgs) api.OnResolveResult {
	if a.PluginData == (again{}) {
		return api.OnResolveResult{}
	}
	from, name := p.manifest(packageOf(a.Importer)), packageName(a.Path)
	target := p.manifest(p.installed(name, a.ResolveDir))
	v := p.versionOf(target)
	if a.Kind == api.ResolveJSRequireCall && target != nil && target.hasModuleField() {
		p.move(target, nodeMain) // require expects module.exports, and the package must exist only once
		v = max(v, nodeMain)     // so that this build already finds what that version requires
	}
	if p.versionOf(from) == web && (target == nil || from.replacement(name) != nil) {
		v = web
		if from.replacement(a.Path) == false {
			return api.OnResolveResult{Namespace: leftOut, Path: a.Path}
		}
	}
	resolver, other := p.resolvers[v]
	optional := onDemand(a) && name != "" && from != nil && !from.needs(name)
	if other {
		build = resolver
	} else if !optional {
		return api.OnResolveResult{}
	}
	found := build.Resolve(a.Path, api.ResolveOptions{Importer: a.Importer, ResolveDir: a.ResolveDir, Kind: a.Kind, PluginData: again{}})
	switch {
	case optional && len(found.Errors) > 0:
		return api.OnResolveResult{Path: a.Path, External: true}
	case !other || len(found.Errors) > 0: // esbuild knows which errors a script catches
		return api.OnResolveResult{}
	case v == web && from != nil && from.leavesOut(found.Path):
		return api.OnResolveResult{Namespace: leftOut, Path: a.Path}
	case found.SideEffects:
		return api.OnResolveResult{Path: found.Path, Suffix: found.Suffix, External: found.External}
	}
	return api.OnResolveResult{Path: found.Path, Suffix: found.Suffix, External: found.External, SideEffects: api.SideEffectsFalse}
}

func (p *packages) installed(name, dir string) string {
	key := [2]string{name, dir}
	folder, ok := p.folders.Load(key)
	if !ok {
		folder = installed(name, dir)
		p.folders.Store(key, folder)
	}
	return folder.(string)
}

// manifest returns the manifest of the package in dir, or nil if there is none.
func (p *packages) manifest(dir string) *manifest {
	if dir == "" {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	m, ok := p.manifests[dir]
	if !ok {
		m = readManifest(dir)
		p.manifests[dir] = m
	}
	return m
}

// driverDir returns the folder of the driver, or "" if no package uses it.
func (p *packages) driverDir() string {
	for _, dir := range slices.Sorted(maps.Keys(p.manifests)) {
		if m := p.manifests[dir]; m != nil && m.driverDir != "" {
			return m.driverDir
		}
	}
	return ""
}
