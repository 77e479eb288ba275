package javascript

import (
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/build"
)

// An npm package may bring only its own files and those of other packages into the bundle. Imports, links, wildcards and the
// fields of a package.json can all lead elsewhere. So this file checks, after each pass of esbuild, where the imports have
// led.

// inPackages reports whether a resolved path belongs to an installed package. node_modules/.cache does not count, because
// tools keep copies of the author's files there.
func inPackages(path string) bool {
	dir := packageOf(path)
	return dir != "" && !strings.Contains(filepath.ToSlash(path), "/node_modules/.cache/")
}

// isAuthors reports whether a resolved path is the author's: it lies outside all packages, or in the package that contains
// the handler. A workspace's package is only linked into node_modules, so its resolved paths count as the author's too.
func (b *bounds) isAuthors(file string) bool {
	return packageOf(file) == "" || packageOf(file) == packageOf(b.handler)
}

// fileOf returns the resolved path for a name in esbuild's metafile, or "" if the name does not stand for a file. The name
// may end in import attributes.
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

// checkPackages returns an error for each import by which a package reaches a file outside all packages. A package may only
// be probing for an optional file. So for require and import(), checkPackages asks for another pass of esbuild, in which the
// call is left to fail at run time.
func (b *bounds) checkPackages(bundler api.PluginBuild, g *graph) (errs []api.Message) {
	for _, name := range slices.Sorted(maps.Keys(g.Inputs)) {
		importer := b.fileOf(name)
		for _, e := range g.Inputs[name].Imports {
			blamed := b.blame(bundler, name, importer, e)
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

// blame returns the folder of the package that is responsible if an import leads outside all packages. It returns "" if the
// import is allowed.
func (b *bounds) blame(bundler api.PluginBuild, name, importer string, e edge) string {
	isPackage := !b.isAuthors(importer)
	if e.External {
		if isPackage && b.patternLeaves(importer, e.Path) {
			return folderToBlame(importer)
		}
		return ""
	}
	file := b.fileOf(e.Path)
	imported := packageName(e.written())
	switch {
	case file == "" || inPackages(file):
		return ""
	case isPackage && !b.inWorkspace(imported, filepath.Dir(importer), file):
		return folderToBlame(importer)
	case name == computedRequire && !b.inWorkspace(pgDriver, b.npm.realDir, file):
		return b.npm.pgDriverDir()
	case isPackage || importer == "":
		return ""
	}
	if imported == "" {
		return b.packageAt(filepath.Dir(importer), e.written())
	}
	// The author has imported a package's name, and the import has led outside all packages. Either the package's own main
	// file points there, or the author's tsconfig.json maps the name to that file. Resolving the name from inside the
	// package tells which.
	dir := b.npm.installed(imported, filepath.Dir(importer))
	if packageOf(dir) == "" {
		return ""
	}
	for _, resolver := range append(slices.Collect(maps.Values(b.npm.resolvers)), bundler) {
		for _, kind := range []api.ResolveKind{api.ResolveJSImportStatement, api.ResolveJSRequireCall} {
			found := resolver.Resolve(e.written(), api.ResolveOptions{ResolveDir: dir, Kind: kind, PluginData: ownLookup{}})
			if found.Path != "" && realPath(found.Path) == file {
				return dir
			}
		}
	}
	return ""
}

// packageAt returns the folder of the installed package into which an import path points, or "". A relative path begins in
// dir.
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

// folderToBlame is like packageOf, but it also returns a hidden folder in node_modules, whose name is not a valid package
// name.
func folderToBlame(file string) string {
	dir := packageOf(file)
	if !strings.HasSuffix(dir, string(filepath.Separator)) {
		return dir
	}
	hidden, _, _ := strings.Cut(filepath.ToSlash(file[len(dir):]), "/")
	return dir + hidden
}

// inWorkspace reports whether a file belongs to the named workspace package, which a package manager has linked into a
// node_modules folder that dir can see. A link that a package has brought along does not count. Neither do hidden files, nor
// the files of the handler's own project.
func (b *bounds) inWorkspace(name, dir, file string) bool {
	for ; name != "" && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		linked, err := filepath.EvalSymlinks(filepath.Join(dir, "node_modules", name))
		if err != nil {
			continue
		}
		owner := packageOf(dir + "/")
		// packageOf returns node_modules itself for node_modules/.pnpm.
		byManager := owner == "" || filepath.Base(owner) == "node_modules"
		hidden := strings.Contains(filepath.ToSlash(strings.TrimPrefix(file, linked)), "/.")
		return byManager && build.Within(linked, file) && !hidden && !build.Within(linked, b.handler)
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

// leaves reports whether a path, or a link below that path, leads to a loaded file outside all packages.
func (b *bounds) leaves(path string, seen map[string]bool) (left bool) {
	path = realPath(path)
	if path == "" || seen[path] {
		return path == ""
	}
	seen[path] = true
	for _, file := range b.loaded {
		if !inPackages(file) && build.Within(path, file) {
			return true
		}
	}
	_ = filepath.WalkDir(path, func(name string, entry fs.DirEntry, err error) error { // esbuild skips unreadable folders too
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

// needsRebuild reports whether the last pass has refused further imports, so that esbuild must run again.
func (b *bounds) needsRebuild() (changed bool) {
	changed = b.changed
	b.changed = false
	return changed
}

func (b *bounds) warnings() (all []string) {
	for call := range b.refused {
		all = append(all, b.outsidePackages(folderToBlame(call[0]), call[1])+"; that import fails when it runs")
	}
	slices.Sort(all)
	return slices.Compact(all)
}
