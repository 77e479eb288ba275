package javascript

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

var unresolvedImport = lazy.Regexp(`^(?:Could not resolve|handlers cannot use Node's module) "([^"]+)"$`)

// missing is a plug-in for esbuild that handles imports which cannot be resolved. If a function requires
// a missing file, only the call of that function fails, as in Node. Other missing imports fail the build. A further pass
// then leaves those imports out, so that the report can show the remaining obstacles.
type missing struct {
	dir        string // the folder of the handler's file
	obstacles  []report.Obstacle
	paths      map[string]bool
	inPackages bool     // whether to look at the files of packages too; that takes time, so it waits for a pass that has failed
	lazy       sync.Map // the set of missing files that functions require, as pairs of importer and path
}

func (m *missing) setup(bundler api.PluginBuild) {
	bundler.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		return api.OnResolveResult{External: m.paths[strings.TrimPrefix(a.Path, "node:")] || m.failsOnCall(bundler, a)}, nil
	})
}

func (m *missing) failsOnCall(bundler api.PluginBuild, a api.OnResolveArgs) bool {
	if a.Namespace != "file" || a.Kind != api.ResolveJSRequireCall || a.PluginData == (ownLookup{}) {
		return false
	}
	name := packageName(a.Path)
	isFile := strings.HasPrefix(a.Path, ".") || (name != "" && name != a.Path && installed(name, a.ResolveDir) != "")
	if !isFile || (packageOf(a.Importer) != "" && !m.inPackages) {
		return false
	}
	found := bundler.Resolve(a.Path, api.ResolveOptions{ResolveDir: a.ResolveDir, Kind: a.Kind, PluginData: ownLookup{}})
	var files graph
	call := edge{Original: a.Path}
	if len(found.Errors) == 0 || files.inTry(a.Importer, call) || files.atTopLevel(a.Importer, call) {
		return false
	}
	m.lazy.Store([2]string{strings.TrimPrefix(a.Importer, m.dir+string(filepath.Separator)), a.Path}, true)
	return true
}

// needsRebuild reports whether a further pass may succeed, because it allows missing files in the functions of packages.
func (m *missing) needsRebuild(r api.BuildResult) bool {
	if m.inPackages || len(r.Errors) == 0 {
		return false
	}
	m.inPackages = true
	return true
}

func (m *missing) warnings() (all []string) {
	for key := range m.lazy.Range {
		call := key.([2]string)
		all = append(all, fmt.Sprintf("%s: %q is missing, so the function that requires it fails; add the file", call[0], call[1]))
	}
	slices.Sort(all)
	return all
}

// leaveOut notes the missing imports in esbuild's errors as obstacles, so that the next pass leaves those imports out. It
// returns false if there is also an error of another kind.
func (m *missing) leaveOut(errs []api.Message) bool {
	m.paths = map[string]bool{}
	for _, e := range errs {
		found := unresolvedImport.FindStringSubmatch(e.Text)
		if found == nil || e.Location == nil {
			return false
		}
		m.paths[found[1]] = true
		m.obstacles = append(m.obstacles, report.Obstacle{What: fmt.Sprintf("%q cannot be imported", found[1]), Fatal: true,
			Remedy: "install or generate it, or remove the import", Where: fmt.Sprintf("%s:%d", e.Location.File, e.Location.Line)})
	}
	return true
}

// obstacles returns the facts of the method warnings in the form for a report.
func (n *natives) obstacles() (all []report.Obstacle) {
	for _, name := range slices.Sorted(maps.Keys(n.importers)) {
		all = append(all, report.Obstacle{What: name + " needs machine code, so a message that uses it fails",
			Remedy: n.advice(name), Where: slices.Min(n.importers[name])})
	}
	return all
}

var (
	readsFiles = lazy.Regexp(`\b(readFile|readFileSync|createReadStream|readdir|readdirSync)\b`)
	ownFolder  = lazy.Regexp(`__dirname\s*[+}]|import\.meta\.dirname\s*[+}]|dirname\(\s*(\w+\.)?fileURLToPath\(\s*import\.meta\.url|dirname\(\s*__filename`)
)

// filesBesideScript returns an obstacle for each of the author's files that reads files, and puts a path together from its
// own folder. Package analysis finds the calls of join, but the bundle no longer shows these other forms.
func filesBesideScript(g *graph) (all []report.Obstacle) {
	for _, file := range slices.Sorted(maps.Keys(g.Inputs)) {
		if g.packageOf(file) != "" {
			continue
		}
		source, loader := g.source(file)
		if readsFiles.Match(source) && !ownWasm.Match(source) && findCode(ownFolder, source, loader) != nil {
			all = append(all, report.Obstacle{Where: file, What: "the module has no files beside the script",
				Remedy: "import the file, or grant its folder"})
		}
	}
	return all
}
