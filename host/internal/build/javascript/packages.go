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

// pgDriver is the npm package through which query builders and ORMs reach PostgreSQL.
const pgDriver = "pg"

// packages is a plug-in for esbuild. It resolves the imports of npm packages that were not written to be bundled:
//
//   - Each package gets the variant that works in a handler: see variants.go.
//   - If a package requires another that is neither installed nor its dependency, the call fails at run time, as in Node.
//   - A package that requires the database driver pg by a computed name finds that driver.
type packages struct {
	dir       string // the folder of the handler's file
	realDir   string // dir with links resolved; esbuild names files relative to this path
	wasm      *wasm.Finder
	onlyNode  bool
	declared  *adapted.Set
	webNames  []string // the packages for which the author has chosen the variant for browsers
	resolvers map[variant]api.PluginBuild
	variants  map[string]variant // each package's variant in the current pass, by the package's folder

	// esbuild runs several times for one script. These two caches keep the results that cannot change between passes.
	folders sync.Map // the results of the function installed, by its arguments
	loaded  sync.Map // the results of the method load, by the file's path

	mu        sync.Mutex // esbuild resolves imports in many goroutines
	manifests map[string]*manifest
	next      map[string]variant // each package's variant in the next pass
	whyWeb    map[string]webReason
}

// newPackages returns the plug-in for a handler in dir, and a function that frees the plug-in's resources.
func newPackages(dir string, o Options) (*packages, func(), error) {
	realDir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, nil, err
	}
	own, err := readProject(o.Root, realDir)
	if err != nil {
		return nil, nil, err
	}
	p := &packages{dir: dir, onlyNode: o.Node, declared: o.Declared, webNames: own.Browser, resolvers: map[variant]api.PluginBuild{},
		variants: map[string]variant{}, manifests: map[string]*manifest{}, next: map[string]variant{},
		whyWeb: map[string]webReason{}, realDir: realDir,
		wasm: &wasm.Finder{Dir: realDir, Project: own.dir, Listed: own.Wasm, PackageOf: packageOf}}
	var builds []api.BuildContext
	free := func() {
		for _, b := range builds {
			b.Dispose()
		}
	}
	// The export conditions of an esbuild context apply to all packages. So each other variant gets a context of its own,
	// which never builds anything and only resolves imports.
	for v, o := range map[variant]api.BuildOptions{
		nodeMain: {Platform: api.PlatformNode},
		web:      {Platform: api.PlatformBrowser, Conditions: []string{"workerd", "worker", "module"}},
	} {
		o.AbsWorkingDir = dir
		o.Bundle = true
		o.LogLevel = api.LogLevelSilent
		o.Plugins = []api.Plugin{{Name: "resolver", Setup: func(bundler api.PluginBuild) { p.resolvers[v] = bundler }}}
		bundler, failed := api.Context(o)
		if failed != nil {
			free()
			return nil, nil, joinMessages(dir, failed.Errors)
		}
		builds = append(builds, bundler)
	}
	return p, free, nil
}

// ownLookup marks a call of Resolve that one of the plug-ins has made itself, so that the plug-ins do not handle the import
// a second time.
type ownLookup struct{}

func (p *packages) setup(bundler api.PluginBuild) {
	bundler.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		return p.resolve(bundler, a), nil
	})
	bundler.OnLoad(api.OnLoadOptions{Filter: `node_modules.*\.[cm]?js$`, Namespace: "file"}, p.load)
	bundler.OnLoad(api.OnLoadOptions{Filter: `\.node$`, Namespace: "file"}, func(a api.OnLoadArgs) (api.OnLoadResult, error) {
		p.toWeb(p.manifest(packageOf(a.Path)), webReason{text: "needs a native addon"})
		// Many packages catch this error, and go on in JavaScript.
		source := fmt.Sprintf("throw new Error(%q);", filepath.Base(a.Path)+" is a native addon, which a handler cannot load")
		return api.OnLoadResult{Contents: &source, Loader: api.LoaderJS}, nil
	})
	bundler.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: leftOut}, func(api.OnLoadArgs) (api.OnLoadResult, error) {
		return api.OnLoadResult{Contents: new(string), Loader: api.LoaderJS}, nil
	})
}

// leftOut is esbuild's namespace for the empty modules that a package's field "browser" puts in place of its imports.
const leftOut = "left-out"

func onDemand(a api.OnResolveArgs) bool {
	return a.Kind == api.ResolveJSRequireCall || a.Kind == api.ResolveJSDynamicImport
}

// resolve finds the file for an import in the variant that the imported package has. It returns the zero value to leave the
// import to esbuild.
func (p *packages) resolve(bundler api.PluginBuild, a api.OnResolveArgs) api.OnResolveResult {
	if a.PluginData == (ownLookup{}) {
		return api.OnResolveResult{}
	}
	from := p.manifest(packageOf(a.Importer))
	name := packageName(a.Path)
	target := p.manifest(p.installed(name, a.ResolveDir))
	v := p.variantOf(target)
	if a.Kind == api.ResolveJSRequireCall && target != nil && target.hasModuleField() {
		p.move(target, nodeMain) // require expects module.exports, and the package must exist only once
		v = max(v, nodeMain)     // this pass then already finds the imports of that variant
	}
	if p.variantOf(from) == web && (target == nil || from.replacement(name) != nil) {
		v = web
		if from.replacement(a.Path) == false {
			return api.OnResolveResult{Namespace: leftOut, Path: a.Path}
		}
	}
	resolver, other := p.resolvers[v]
	optional := onDemand(a) && name != "" && from != nil && !from.needs(name)
	if other {
		bundler = resolver
	} else if !optional {
		return api.OnResolveResult{}
	}
	found := bundler.Resolve(a.Path, api.ResolveOptions{Importer: a.Importer, ResolveDir: a.ResolveDir, Kind: a.Kind, PluginData: ownLookup{}})
	switch {
	case optional && len(found.Errors) > 0:
		return api.OnResolveResult{Path: a.Path, External: true}
	case !other || len(found.Errors) > 0: // esbuild's own lookup knows whether the script catches the error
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

// pgDriverDir returns the folder of the package pg, or "" if no bundled package uses pg.
func (p *packages) pgDriverDir() string {
	for _, dir := range slices.Sorted(maps.Keys(p.manifests)) {
		m := p.manifests[dir]
		if m != nil && m.pgDriverDir != "" {
			return m.pgDriverDir
		}
	}
	return ""
}
