package python

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// This file finds the code that a project loads without an import statement.

var (
	pathChange = lazy.Regexp(`(?m)^[^#\n]*(?:sys\.path\.(?:insert|append)|addsitedir)\(.*`)
	firstPart  = lazy.Regexp(`["'][./]*(\w+)["'/]`)
	sourceFile = lazy.Regexp(`([\w*-]+\.py)["']`)
)

// addedToPath returns the names of the project's folders that a source file adds to sys.path. Many Django projects add a
// folder of apps in that way.
func (p *searchPath) addedToPath(source []byte) (names []string) {
	if !bytes.Contains(source, []byte("sys.path.")) && !bytes.Contains(source, []byte("addsitedir")) {
		return nil
	}
	for _, line := range pathChange.FindAll(source, -1) {
		for _, match := range firstPart.FindAllSubmatch(line, -1) {
			folder := filepath.Join(p.dir, string(match[1]))
			info, err := os.Stat(folder)
			if err == nil && info.IsDir() && !(&collector{skip: p.packages}).belongsToTool(folder, info) {
				names = append(names, string(match[1]))
			}
		}
	}
	return names
}

// keepNamedSources adds the author's modules as plain files too, if a string in the code names them with their extension
// .py. Settings modules often read such files and run them with exec.
func (l *loader) keepNamedSources() {
	var patterns []string
	for _, source := range l.authored {
		if bytes.Contains(source, []byte(`.py"`)) || bytes.Contains(source, []byte(`.py'`)) {
			for _, match := range sourceFile.FindAllSubmatch(source, -1) {
				patterns = append(patterns, string(match[1]))
			}
		}
	}
	for _, m := range l.ownModules() {
		names := func(pattern string) bool {
			matches, _ := path.Match(pattern, path.Base(m.File)) // the pattern is valid
			return matches
		}
		if slices.ContainsFunc(patterns, names) {
			l.modules = append(l.modules, guest.PythonModule{File: m.File, Source: m.Source})
		}
	}
}

func (l *loader) ownModules() (own []guest.PythonModule) {
	for _, m := range l.modules {
		if m.Name != "" && m.Source != nil && !m.Binary && !path.IsAbs(m.File) && !l.graph.installed[topLevel(m.Name)] {
			own = append(own, m)
		}
	}
	return own
}
