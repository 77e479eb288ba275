package python

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// distribution is what pip has installed under one name.
type distribution struct {
	folder   string // the folder with packages that it is in
	name     string // normalized
	version  string
	inSource bool // it describes the author's source in that folder, as after pip install -e
	requires []requirement
	modules  map[string]bool      // its top-level modules and packages
	hashes   map[string]string    // by file, as its RECORD has them
	groups   []string             // of its entry points
	plugins  []string             // the modules that its entry points name
	files    []guest.PythonModule // what importlib.metadata reads; nil once the build has them
}

// distributions returns what is installed in the folders.
func (b *builder) distributions(folders []string) (all []*distribution, err error) {
	for _, folder := range folders {
		for _, info := range append(within(folder, "*.dist-info/METADATA"), within(folder, "*.egg-info/PKG-INFO")...) {
			d, err := readDistribution(installedFiles{b, folder}, filepath.Base(filepath.Dir(info)))
			if err != nil {
				return nil, err
			}
			d.folder = folder
			d.inSource = describesSource(filepath.Dir(info))
			all = append(all, d)
		}
	}
	return all, nil
}

// describesSource reports whether a folder is the egg-info that setuptools writes into a project. An installed egg-info
// also has a list of the installed files.
func describesSource(info string) bool {
	return filepath.Ext(info) == ".egg-info" && within(info, "SOURCES.txt") != nil && within(info, "installed-files.txt") == nil
}

func readDistribution(folder fs.FS, info string) (*distribution, error) {
	d := &distribution{modules: map[string]bool{}, hashes: map[string]string{}}
	for _, name := range []string{"METADATA", "PKG-INFO", "RECORD", "top_level.txt", "entry_points.txt"} {
		text, err := fs.ReadFile(folder, path.Join(info, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
		switch name {
		case "RECORD", "top_level.txt":
			for line := range strings.SplitSeq(string(text), "\n") {
				d.modules[line[:strings.IndexAny(line+"/", "/.,")]] = true
				if row := recordRow.FindStringSubmatch(line); row != nil {
					d.hashes[row[1]] = row[2]
				}
			}
		case "entry_points.txt":
			d.readEntryPoints(string(text))
		default:
			text = bytes.SplitAfterN(text, []byte("\n\n"), 2)[0] // a long text follows
			d.readMetadata(string(text))
		}
		if name != "RECORD" {
			d.files = append(d.files, guest.PythonModule{File: path.Join(info, name), Source: text})
		}
	}
	return d, nil
}

// recordRow captures the file and its SHA-256.
var recordRow = regexp.MustCompile(`^"?(.+?)"?,sha256=([\w-]+)=?,\d*$`)

var entryPoint = regexp.MustCompile(`(?m)^\s*(?:\[(.+)\]|[^=\n#]+=\s*(\w+))`)

func (d *distribution) readEntryPoints(text string) {
	group := ""
	for _, match := range entryPoint.FindAllStringSubmatch(text, -1) {
		if match[1] != "" {
			group = match[1]
		} else if group != "console_scripts" && group != "gui_scripts" {
			d.groups = append(d.groups, group)
			d.plugins = append(d.plugins, match[2])
		}
	}
}

// distributionOf returns what has installed a top-level module. It is empty if that is unknown.
func (b *builder) distributionOf(name string) *distribution {
	for _, d := range b.installed {
		if d.modules[name] {
			return d
		}
	}
	return &distribution{}
}

// describe adds the descriptions of the distributions that installed a package.
func (b *builder) describe(folder, name string) {
	for _, d := range b.installed {
		if d.folder == folder && d.modules[name] {
			b.modules = append(b.modules, d.files...)
			d.files = nil
		}
	}
}

// plugins returns the modules that nothing has imported, but that the handler may load as entry points: those of each
// group that a module names in a string, or whose name begins with a module's.
func (b *builder) plugins() (names []string) {
	wanted := map[string]bool{}
	for _, d := range b.installed {
		for i, group := range d.groups {
			if b.known[d.plugins[i]] {
				continue
			}
			if _, asked := wanted[group]; !asked {
				wanted[group] = slices.ContainsFunc(b.modules, func(m guest.PythonModule) bool { return asksFor(m, group) })
			}
			if wanted[group] {
				names = append(names, d.plugins[i])
			}
		}
	}
	return names
}

func asksFor(m guest.PythonModule, group string) bool {
	return m.Name != "" && (strings.HasPrefix(group+".", m.Name+".") || strings.HasPrefix(group, m.Name+"_") ||
		bytes.Contains(m.Source, []byte(group+`"`)) || bytes.Contains(m.Source, []byte(group+`'`)))
}
