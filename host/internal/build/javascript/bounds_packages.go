package javascript

import (
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	scripts "github.com/guesthand/guesthand/host/internal/build"
)

// A package gets only its own files and those of other packages. Imports, links, patterns and a package.json can all lead
// elsewhere. So this file checks where the imports of a finished build have led.

// inPackages reports whether a real path belongs to an installed package. Tools keep copies of the author's files in .cache.
func inPackages(path string) bool {
	dir := packageOf(path)
	return dir != "" && !strings.Contains(filepath.ToSlash(path), "/node_modules/.cache/")
}

// isAuthors reports whether a real path is outside packages, or in the one that has the handler. A package that is linked
// into node_modules, as that of a workspace is, counts as the author's too.
func (b *bounds) isAuthors(file string) bool {
	return packageOf(file) == "" || packageOf(file) == packageOf(b.handler)
}

// fileOf returns the real path for a name in the metafile, or "" if the name is not that of a file.
func (b *bounds) fileOf(name string) string {
	for {
		if file, ok := b.loaded[name]; ok {
			return file
		}
		attributes := strings.LastIndex(name, " with {")
		if attributes < 0 {
			return ""
		}
		name = name[:attributes]
	}
}

// checkPackages returns an error for each import by which a package reaches a file outside all packages. A package may
// only be trying to require such a file. So for require and import(), it asks for another build, in which the call fails
// when it runs.
func (b *bounds) checkPackages(build api.PluginBuild, g *graph) (errs []api.Message) {
	for _, name := range slices.Sorted(maps.Keys(g.Inputs)) {
		importer := b.fileOf(name)
		for _, e := range g.Inputs[name].Imports {
			blamed := b.blame(build, name, importer, e)
			if blamed == "" {
				continue
			}
			errs = append(errs, api.Message{Text: b.outsidePackages(blamed, e.written())})
			onDemand := e.Kind == "require-call" || e.Kind == "dynamic-import"
			if call := [2]string{importer, e.written()}; onDemand && !e.External && !b.isAuthors(importer) {
				b.mu.Lock()
				b.changed = b.changed || !b.refused[call]
				b.refused[call] = true
				b.mu.Unlock()
			}
		}
	}
	return errs
}

// blame returns the folder of the package that has led an import outside all packages, or "".
func (b *bounds) blame(build api.PluginBuild, name, importer string, e edge) string {
	isPackage := !b.isAuthors(importer)
	if e.External {
		if isPackage && b.patternLeaves(importer, e.Path) {
			return folderToBlame(importer)
		}
		return ""
	}
	file, imported := b.fileOf(e.Path), packageName(e.written())
	switch {
	case file == "" || inPackages(file):
		return ""
	case isPackage && !b.inWorkspace(imported, filepath.Dir(importer), file):
		return folderToBlame(importer)
	case name == computedRequire && !b.inWorkspace(driver, b.npm.realDir, file):
		return b.npm.driverDir()
	case isPackage || importer == "":
		return ""
	}
	if imported == "" {
		return b.packageAt(filepath.Dir(importer), e.written())
	}
	// The author has imported a package, whose main file is elsewhere. But a tsconfig.json can give a file the same name.
	dir := b.npm.installed(imported, filepath.Dir(importer))
	if packageOf(dir) == "" {
		return ""
	}
	for _, resolver := range append(slices.Collect(maps.Values(b.npm.resolvers)), build) {
		for _, kind := range []api.ResolveKind{api.ResolveJSImportStatement, api.ResolveJSRequireCall} {
			found := resolver.Resolve(e.written(), api.ResolveOptions{ResolveDir: dir, Kind: kind, PluginData: again{}})
			if found.Path != "" && realPath(found.Path) == file {
				return dir
			}
		}
	}
	return ""
}

// packageAt returns the folder of the installed package into which a path in dir points, or "".
func (b *bounds) packageAt(dir, path string) string {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	folder := packageOf(path + "/")
	if folder == "" || !inPackages(path+"/") || b.isAuthors(realPath(folder)+"/") {
		return ""
	}
	return folderToBlame(path + "/")
}

// folderToBlame is packageOf, but it also names a hidden folder in node_modules, whose name is not that of a package.
func folderToBlame(file string) string {
	dir := packageOf(file)
	if !strings.HasSuffix(dir, string(filepath.Separator)) {
		return dir
	}
	hidden, _, _ := strings.Cut(filepath.ToSlash(file[len(dir):]), "/")
	return dir + hidden
}

// inWorkspace reports whether a file belongs to a package that a package manager has linked for the files in dir. A link
// that a package has brought does not count. Nor do hidden files, or the handler's own project.
func (b *bounds) inWorkspace(name, dir, file string) bool {
	for ; name != "" && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		linked, err := filepath.EvalSymlinks(filepath.Join(dir, "node_modules", name))
		if err != nil {
			continue
		}
		owner := packageOf(dir + "/")
		byManager := owner == "" || filepath.Base(owner) == "node_modules" // which is the result for node_modules/.pnpm
		hidden := strings.Contains(filepath.ToSlash(strings.TrimPrefix(file, linked)), "/.")
		return byManager && scripts.Within(linked, file) && !hidden && !scripts.Within(linked, b.handler)
	}
	return false
}

// patternLeaves reports whether a computed import of a package, such as require("./locale/" + name), can find files outside
// all packages.
func (b *bounds) patternLeaves(importer, pattern string) bool {
	start, _, computed := strings.Cut(pattern, "*")
	if !computed || !strings.HasPrefix(start, ".") {
		return false
	}
	folder := filepath.Join(filepath.Dir(importer), start[:strings.LastIndexAny(start, `/\`)+1])
	return b.leaves(folder, map[string]bool{})
}

// leaves reports whether a path, or a link below it, leads to a file of this build outside all packages.
func (b *bounds) leaves(path string, seen map[string]bool) (left bool) {
	if path = realPath(path); path == "" || seen[path] {
		return path == ""
	}
	seen[path] = true
	for _, file := range b.loaded {
		if !inPackages(file) && scripts.Within(path, file) {
			return true
		}
	}
	_ = filepath.WalkDir(path, func(name string, entry fs.DirEntry, err error) error { // esbuild skips the same errors
		if err == nil && (entry.Type()&fs.ModeSymlink != 0 || realPathDiffers(name)) && b.leaves(name, seen) {
			left = true
			return fs.SkipAll
		}
		return nil
	})
	return left
}

func realPathDiffers(path string) bool {
	return strings.Contains(path, "virtual") && realPath(path) != path
}

func (b *bounds) outsidePackages(dir, path string) string {
	return fmt.Sprintf("the package %s leads from %.200q to a file outside all packages, which it may not use", b.npm.nameOf(dir), path)
}

// reconsider reports whether the script must be built again.
func (b *bounds) reconsider() (changed bool) {
	changed, b.changed = b.changed, false
	return changed
}

func (b *bounds) warnings() (all []string) {
	for call := range b.refused {
		all = append(all, b.outsidePackages(folderToBlame(call[0]), call[1])+"; that import fails when it runs")
	}
	slices.Sort(all)
	return slices.Compact(all)
}
