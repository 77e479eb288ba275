package python

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// This file adds the project's data files that lie outside its Python packages. A module gets such a file only if the author
// names it with --include, or if it is in a folder of templates or translations.

// projectFiles gathers the data files for the module.
type projectFiles struct {
	path    *searchPath
	notices *notices

	files        []guest.PythonModule // the data files
	named        []string             // the paths in the module of the files and folders that were included or taken
	includedCode []string             // the paths in the module of the Python files that --include has named
}

// maxIncluded limits the bytes of one file or folder that --include names. maxFound limits the bytes of one folder that the
// build takes without being asked.
const (
	maxIncluded = 256 << 20
	maxFound    = 32 << 20
)

// usualFolders are where projects keep templates and translations.
var usualFolders = []string{"templates", "jinja2", "locale", "locales", "translations"}

// include adds a file or folder that --include names. It only notes the Python files, so that the loader can add them
// together with their packages, like imported modules.
func (f *projectFiles) include(file string) error {
	root, err := filepath.Abs(f.path.dir)
	if err != nil {
		return err
	}
	if file, err = filepath.Abs(file); err != nil {
		return err
	}
	relative, err := filepath.Rel(root, file)
	if err != nil {
		return err
	}
	// The project's folder is the root of the module's file system, and the parent of the root is the root. So the script
	// finds ../data at /data.
	place := path.Join("/", filepath.ToSlash(relative))[1:]
	found := collector{skip: f.path.packages, max: maxIncluded}
	if err := found.add(file, place, nil); err != nil {
		return err
	}
	for _, m := range found.files {
		if path.Ext(m.File) == ".py" {
			f.includedCode = append(f.includedCode, m.File)
		} else {
			f.files = append(f.files, m)
		}
	}
	f.named = append(f.named, place)
	return nil
}

// includedModules returns the names of the Python modules that --include has named, for the loader to look up.
func (f *projectFiles) includedModules() (names []string) {
	for _, file := range f.includedCode {
		names = append(names, strings.ReplaceAll(strings.TrimSuffix(file, ".py"), "/", "."))
	}
	return names
}

// takeFolder adds a folder of templates or translations, if the project has it.
func (f *projectFiles) takeFolder(place string) {
	folder := filepath.Join(f.path.dir, place)
	if info, err := os.Stat(folder); err != nil || !info.IsDir() || slices.Contains(f.named, place) {
		return
	}
	f.named = append(f.named, place)
	if place == "" {
		f.notices.warn("Django's settings name the whole project as a folder; add the files that it needs with --include")
		return
	}
	found := collector{skip: f.path.packages, max: maxFound}
	if err := found.add(folder, place, nil); err != nil {
		f.notices.warn(fmt.Sprintf("%s stays out of the module: %s; add what the handler needs with --include", place, err))
		return
	}
	for _, m := range found.files {
		ext := path.Ext(m.File)
		if ext != ".po" && ext != ".py" {
			f.files = append(f.files, m)
		}
	}
}

// addTo returns modules with the gathered data files added, except for files that a package has brought already. It warns of
// included Python files that the loader has not added.
func (f *projectFiles) addTo(modules []guest.PythonModule) []guest.PythonModule {
	have := map[string]bool{}
	for _, m := range modules {
		have[m.File] = true
	}
	for _, file := range f.includedCode {
		if !have[file] {
			f.notices.warn(file + " stays out of the module: it is a test, or the script cannot import it from its own folder")
		}
	}
	for _, m := range f.files {
		if !have[m.File] {
			have[m.File] = true
			modules = append(modules, m)
		}
	}
	return modules
}

// takeUsualFolders adds those of the usualFolders that the handler may read, because it uses a template library or its code
// names the folder. Other folders stay out, since many handlers may share one project folder.
func (f *projectFiles) takeUsualFolders(code *loader) {
	reads := slices.ContainsFunc([]string{"django", "jinja2", "mako", "babel"}, code.contains)
	for _, name := range usualFolders {
		if reads || code.authored.mentions(name) {
			f.takeFolder(name)
		}
	}
}

// authorSources holds the text of the author's own Python files.
type authorSources [][]byte

// mentions reports whether one of the sources seems to contain a path with this file or folder name.
func (sources authorSources) mentions(name string) bool {
	for _, source := range sources {
		parts := bytes.Split(source, []byte(name))
		for i, after := range parts[1:] {
			if aroundPath(parts[i], after) {
				return true
			}
		}
	}
	return false
}

// aroundPath takes the source before and after a name. It reports whether the name is a whole string or a whole part of a
// path, and is not used as the key of a dict.
func aroundPath(before, after []byte) bool {
	const bounds = `"'/`
	code := bytes.TrimRight(before, bounds)
	rest := bytes.TrimLeft(after, bounds)
	return len(code) < len(before) && len(rest) < len(after) && !keyUse.Match(code[max(0, len(code)-5):]) &&
		!bytes.HasPrefix(rest, []byte(":"))
}

var keyUse = lazy.Regexp(`([\w)\]]\[|\.get\()$`)

// reportLeftOut tells the author about files and folders beside the script that are not in the module, if they hold secrets
// or the code names them. The warning matters because many libraries silently treat a missing file as empty.
func (f *projectFiles) reportLeftOut(modules []guest.PythonModule, authored authorSources) error {
	entries, err := os.ReadDir(f.path.dir)
	if err != nil {
		return err
	}
	have := map[string]bool{}
	for _, m := range modules {
		top, _, _ := strings.Cut(m.File, "/")
		have[top] = true
	}
	for _, entry := range entries {
		name := entry.Name()
		switch {
		case have[name]:
		case !entry.IsDir() && secretName(name):
			f.reportSecret(name)
		case authored.mentions(name):
			f.notices.obstacle("the code names "+name+", which is not in the module",
				"if the handler reads it, add "+hint.Command("--include", filepath.Join(f.path.dir, name)).String())
		}
	}
	return nil
}

// collector reads files and folders into memory, up to a total size. It follows links.
type collector struct {
	skip      []string // the folders with installed packages, which the collector leaves out
	max, size int64
	files     []guest.PythonModule
}

// add reads a file or folder. place is its path in the module. above lists the folders that lead to it, so that add can
// detect a cycle of links.
func (c *collector) add(file, place string, above []fs.FileInfo) error {
	info, err := os.Stat(file)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		c.size += info.Size()
		if c.size > c.max {
			return fmt.Errorf("it has more than %d MiB", c.max>>20)
		}
		data, err := os.ReadFile(file)
		c.files = append(c.files, guest.PythonModule{File: place, Source: data})
		return err
	case !info.IsDir(), slices.ContainsFunc(above, func(a fs.FileInfo) bool { return os.SameFile(a, info) }):
		return nil
	case len(above) > 0 && c.belongsToTool(file, info):
		return nil
	}
	entries, err := os.ReadDir(file)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		name := entry.Name()
		if path.Ext(name) == ".wasm" || strings.HasPrefix(name, ".#") { // the output of an earlier build, or an editor's lock file
			continue
		}
		if err := c.add(filepath.Join(file, name), path.Join(place, name), append(above, info)); err != nil {
			return err
		}
	}
	return nil
}

// belongsToTool reports whether a folder is hidden, or was made by a tool such as pip, npm or Python itself.
func (c *collector) belongsToTool(folder string, info fs.FileInfo) bool {
	name := filepath.Base(folder)
	if name[0] == '.' || name == "__pycache__" || name == "node_modules" || len(glob(folder, "pyvenv.cfg")) > 0 {
		return true
	}
	return slices.ContainsFunc(c.skip, func(packages string) bool {
		other, err := os.Stat(packages)
		return err == nil && os.SameFile(info, other)
	})
}
