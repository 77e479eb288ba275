package python

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/hint"
)

// A module has a project's files outside its packages if the author names them, or if they are templates or translations.

// The most bytes of one path that the author has named, and of a folder that the build takes by itself.
const (
	maxIncluded = 256 << 20
	maxFound    = 32 << 20
)

// usualFolders are where projects keep templates and translations.
var usualFolders = []string{"templates", "jinja2", "locale", "locales", "translations"}

// include adds a file or folder of --include. The modules in it come with their packages, like imported ones.
func (b *builder) include(file string) error {
	root, err := filepath.Abs(b.dir)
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
	// The project is the module's root, whose parent is itself. So ../data is /data, where the script will look.
	place := path.Join("/", filepath.ToSlash(relative))[1:]
	found := collector{skip: b.packages, max: maxIncluded}
	if err := found.add(file, place, nil); err != nil {
		return err
	}
	for _, m := range found.files {
		if module, ok := strings.CutSuffix(m.File, ".py"); ok {
			b.imported = append(b.imported, strings.ReplaceAll(module, "/", "."))
			b.includedCode = append(b.includedCode, m.File)
		} else {
			b.files = append(b.files, m)
		}
	}
	b.named = append(b.named, place)
	return nil
}

// takeFolder adds a folder of templates or translations, if the project has it.
func (b *builder) takeFolder(place string) {
	folder := filepath.Join(b.dir, place)
	if info, err := os.Stat(folder); err != nil || !info.IsDir() || slices.Contains(b.named, place) {
		return
	}
	b.named = append(b.named, place)
	if place == "" {
		b.log.Warn("Django's settings name the whole project as a folder; add the files that it needs with --include")
		return
	}
	found := collector{skip: b.packages, max: maxFound}
	if err := found.add(folder, place, nil); err != nil {
		b.log.Warn(fmt.Sprintf("%s stays out of the module: %s; add what the handler needs with --include", place, err))
		return
	}
	for _, m := range found.files {
		if ext := path.Ext(m.File); ext != ".po" && ext != ".py" {
			b.files = append(b.files, m)
		}
	}
}

// addFiles adds the files that were included or taken, unless a package has brought them.
func (b *builder) addFiles() {
	have := map[string]bool{}
	for _, m := range b.modules {
		have[m.File] = true
	}
	for _, file := range b.includedCode {
		if !have[file] {
			b.log.Warn(file + " stays out of the module: it is a test, or the script cannot import it from its own folder")
		}
	}
	for _, m := range b.files {
		if !have[m.File] {
			have[m.File] = true
			b.modules = append(b.modules, m)
		}
	}
}

// takeUsualFolders leaves them out only if nothing could read them, since many handlers may share one folder.
func (b *builder) takeUsualFolders() {
	reads := slices.ContainsFunc([]string{"django", "jinja2", "mako", "babel"}, b.contains)
	for _, name := range usualFolders {
		if reads || b.mentions(name) {
			b.takeFolder(name)
		}
	}
}

func (b *builder) contains(module string) bool {
	return slices.ContainsFunc(b.modules, func(m guest.PythonModule) bool { return m.Name == module })
}

// mentions reports whether the author's source seems to have a path with this part.
func (b *builder) mentions(name string) bool {
	for _, source := range b.own {
		parts := bytes.Split(source, []byte(name))
		for i, after := range parts[1:] {
			if aroundPath(parts[i], after) {
				return true
			}
		}
	}
	return false
}

// aroundPath reports whether what stands between two pieces of source is a string or a part of a path, and no key of a dict.
func aroundPath(before, after []byte) bool {
	const bounds = `"'/`
	code, rest := bytes.TrimRight(before, bounds), bytes.TrimLeft(after, bounds)
	return len(code) < len(before) && len(rest) < len(after) && !keyUse.Match(code[max(0, len(code)-5):]) &&
		!bytes.HasPrefix(rest, []byte(":"))
}

var keyUse = regexp.MustCompile(`([\w)\]]\[|\.get\()$`)

// reportLeftOut names what lies beside the code and stays out, if the code may miss it. Many libraries take a missing
// file for an empty one.
func (b *builder) reportLeftOut() error {
	entries, err := os.ReadDir(b.dir)
	if err != nil {
		return err
	}
	have := map[string]bool{}
	for _, m := range b.modules {
		top, _, _ := strings.Cut(m.File, "/")
		have[top] = true
	}
	for _, entry := range entries {
		switch name := entry.Name(); {
		case have[name]:
		case !entry.IsDir() && secretName(name):
			b.reportSecret(name)
		case b.mentions(name):
			b.obstacle("the code names "+name+", which is not in the module",
				"if the handler reads it, add "+hint.Command("--include", filepath.Join(b.dir, name)).String())
		}
	}
	return nil
}

// collector reads files and folders. It follows links.
type collector struct {
	skip      []string // folders of installed packages
	max, size int64
	files     []guest.PythonModule
}

// add reads a file or folder, which gets this place in the module. above are the folders that lead to it.
func (c *collector) add(file, place string, above []fs.FileInfo) error {
	info, err := os.Stat(file)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		if c.size += info.Size(); c.size > c.max {
			return fmt.Errorf("it has more than %d MiB", c.max>>20)
		}
		data, err := os.ReadFile(file)
		c.files = append(c.files, guest.PythonModule{File: place, Source: data})
		return err
	case !info.IsDir(), slices.ContainsFunc(above, func(a fs.FileInfo) bool { return os.SameFile(a, info) }):
		return nil
	case len(above) > 0 && c.ofTools(file, info):
		return nil
	}
	entries, err := os.ReadDir(file)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		name := entry.Name()
		if path.Ext(name) == ".wasm" || strings.HasPrefix(name, ".#") { // an earlier build, or an editor's lock
			continue
		}
		if err := c.add(filepath.Join(file, name), path.Join(place, name), append(above, info)); err != nil {
			return err
		}
	}
	return nil
}

// ofTools reports whether a folder belongs to Git, pip or the like.
func (c *collector) ofTools(folder string, info fs.FileInfo) bool {
	name := filepath.Base(folder)
	if name[0] == '.' || name == "__pycache__" || name == "node_modules" || len(within(folder, "pyvenv.cfg")) > 0 {
		return true
	}
	return slices.ContainsFunc(c.skip, func(packages string) bool {
		other, err := os.Stat(packages)
		return err == nil && os.SameFile(info, other)
	})
}
