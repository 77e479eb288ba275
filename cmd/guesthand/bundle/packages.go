package bundle

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/evanw/esbuild/pkg/api"
)

// driver is the package through which query builders and ORMs reach PostgreSQL.
const driver = "pg"

// packages is a plug-in for esbuild. It resolves the imports of npm packages that were not written to be bundled:
//
//   - A package that needs a socket gets its version for Node. Its other versions have none, or use Cloudflare's.
//   - A package that is required, but is neither installed nor a dependency, fails when it is required, as in Node.
//   - A package that requires its driver by a computed name finds it.
type packages struct {
	node    api.PluginBuild // resolves as Node does
	avoided map[string]bool // cloudflare as it was when the current build began

	mu         sync.Mutex // esbuild resolves in many goroutines
	manifests  map[string]*manifest
	cloudflare map[string]bool // folders of packages that have imported Cloudflare's sockets
}

// newPackages returns the plug-in for a handler in dir, and a function that frees it.
func newPackages(dir string) (*packages, func(), error) {
	p := &packages{avoided: map[string]bool{}, manifests: map[string]*manifest{}, cloudflare: map[string]bool{}}
	// The conditions of a build hold for all its packages. So a second one, which never runs, resolves for Node.
	resolver, failed := api.Context(api.BuildOptions{
		AbsWorkingDir: dir, Bundle: true, Platform: api.PlatformNode, LogLevel: api.LogLevelSilent,
		Plugins: []api.Plugin{{Name: "node", Setup: func(build api.PluginBuild) { p.node = build }}},
	})
	if failed != nil {
		return nil, nil, mistakes(failed.Errors)
	}
	return p, resolver.Dispose, nil
}

// again marks a resolution that the plug-in has asked for itself.
type again struct{}

func (p *packages) setup(build api.PluginBuild) {
	// Prisma itself would fail later, with an error that does not name the cause. A package may only offer to use it.
	build.OnResolve(api.OnResolveOptions{Filter: "^@prisma/adapter-"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		if packageOf(a.Importer) != "" {
			return api.OnResolveResult{}, nil
		}
		return api.OnResolveResult{}, errors.New("handlers cannot use Prisma, because its query compiler is WebAssembly, " +
			"which a script cannot load: use drizzle or kysely (docs/database-javascript.md)")
	})
	build.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		return p.resolve(build, a), nil
	})
}

// resolve returns the zero value to leave an import to esbuild.
func (p *packages) resolve(build api.PluginBuild, a api.OnResolveArgs) api.OnResolveResult {
	if a.PluginData == (again{}) {
		return api.OnResolveResult{}
	}
	from, name := p.manifest(packageOf(a.Importer)), packageName(a.Path)
	if a.Path == "cloudflare:sockets" && from != nil {
		p.mu.Lock()
		p.cloudflare[from.dir] = true
		p.mu.Unlock()
	}
	forNode := p.forNode(from) || p.forNode(p.manifest(installed(name, a.ResolveDir)))
	onDemand := a.Kind == api.ResolveJSRequireCall || a.Kind == api.ResolveJSDynamicImport
	optional := onDemand && name != "" && from != nil && !from.needs(name)
	if forNode {
		build = p.node
	} else if !optional {
		return api.OnResolveResult{}
	}
	found := build.Resolve(a.Path, api.ResolveOptions{Importer: a.Importer, ResolveDir: a.ResolveDir, Kind: a.Kind, PluginData: again{}})
	switch {
	case optional && len(found.Errors) > 0:
		return api.OnResolveResult{Path: a.Path, External: true}
	case !forNode || len(found.Errors) > 0: // esbuild knows which errors a script catches
		return api.OnResolveResult{}
	case found.SideEffects:
		return api.OnResolveResult{Path: found.Path, External: found.External}
	}
	return api.OnResolveResult{Path: found.Path, External: found.External, SideEffects: api.SideEffectsFalse}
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

// forNode reports whether a package gets its version for Node. m may be nil.
func (p *packages) forNode(m *manifest) bool {
	return m != nil && (p.avoided[m.dir] || m.driverDir != "" && m.Browser != nil)
}

// avoidCloudflare gives the packages that have imported Cloudflare's sockets their version for Node. It reports whether
// there is a new one, so that the script must be built again.
func (p *packages) avoidCloudflare() bool {
	before := len(p.avoided)
	maps.Copy(p.avoided, p.cloudflare)
	return len(p.avoided) > before
}

// computedRequire returns a module that lets require find the driver by a name that esbuild cannot see, or "" if no
// package uses the driver.
func (p *packages) computedRequire() string {
	for _, dir := range slices.Sorted(maps.Keys(p.manifests)) {
		if m := p.manifests[dir]; m != nil && m.driverDir != "" {
			return fmt.Sprintf(`Object.defineProperty(globalThis, "require", { configurable: true, writable: true, value(name) {
  if (name === %q) return require(%q);
  throw Object.assign(new Error("Cannot find module '" + name + "'"), { code: "MODULE_NOT_FOUND" });
} });`, driver, m.driverDir)
		}
	}
	return ""
}
