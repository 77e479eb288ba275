package python

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// distribution is what pip has installed under one project name. It may contain several modules and packages.
type distribution struct {
	folder   string // the folder of the search path in which the distribution is installed
	name     string // in the normalized form of PEP 503
	version  string
	inSource bool // whether the metadata describes the author's own source, as after pip install -e
	requires []requirement
	modules  map[string]bool      // the names of the distribution's top-level modules and packages
	hashes   map[string]string    // the SHA-256 of each file, from the file RECORD
	groups   []string             // the group of each entry point
	plugins  []string             // the top-level module of each entry point, in the same order as groups
	files    []guest.PythonModule // the metadata files for importlib.metadata; nil after takeMetadata
}

// describesSource reports whether a metadata folder is the egg-info that setuptools writes into a project's source. In
// contrast, the egg-info of an installed package also has a list of the installed files.
func describesSource(info string) bool {
	return filepath.Ext(info) == ".egg-info" && glob(info, "SOURCES.txt") != nil && glob(info, "installed-files.txt") == nil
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
				row := recordRow.FindStringSubmatch(line)
				if row != nil {
					d.hashes[row[1]] = row[2]
				}
			}
		case "entry_points.txt":
			d.readEntryPoints(string(text))
		default:
			text = bytes.SplitAfterN(text, []byte("\n\n"), 2)[0] // the headers end at the first empty line
			d.readMetadata(string(text))
		}
		if name != "RECORD" {
			d.files = append(d.files, guest.PythonModule{File: path.Join(info, name), Source: text})
		}
	}
	return d, nil
}

// recordRow matches a line of the file RECORD, and captures the file's path and its SHA-256.
var recordRow = lazy.Regexp(`^"?(.+?)"?,sha256=([\w-]+)=?,\d*$`)

var entryPoint = lazy.Regexp(`(?m)^\s*(?:\[(.+)\]|[^=\n#]+=\s*(\w+))`)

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
