package python

import (
	"bytes"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// This file finds the code that a project loads without naming it in an import.

var (
	pathChange = regexp.MustCompile(`(?m)^[^#\n]*(?:sys\.path\.(?:insert|append)|addsitedir)\(.*`)
	firstPart  = regexp.MustCompile(`["'][./]*(\w+)["'/]`)
	sourceFile = regexp.MustCompile(`([\w*-]+\.py)["']`)
)

// addedToPath returns the project's folders that a source file adds to sys.path, as many do with a folder of apps.
func (b *builder) addedToPath(source []byte) (names []string) {
	if !bytes.Contains(source, []byte("sys.path.")) && !bytes.Contains(source, []byte("addsitedir")) {
		return nil
	}
	for _, line := range pathChange.FindAll(source, -1) {
		for _, match := range firstPart.FindAllSubmatch(line, -1) {
			folder := filepath.Join(b.dir, string(match[1]))
			info, err := os.Stat(folder)
			if err == nil && info.IsDir() && !(&collector{skip: b.packages}).ofTools(folder, info) {
				names = append(names, string(match[1]))
			}
		}
	}
	return names
}

// namedInConfig returns the modules that variables such as DJANGO_SETTINGS_MODULE name.
func (b *builder) namedInConfig() (names []string) {
	for _, key := range slices.Sorted(maps.Keys(b.values)) {
		if strings.HasSuffix(key, "_MODULE") {
			names = append(names, b.namedModules(quotedModule, []byte(`"`+b.values[key]+`"`))...)
		}
	}
	return names
}

// keepNamedSources lets the handler read the author's modules that a string names as files. Settings often run their
// parts with exec.
func (b *builder) keepNamedSources() {
	var patterns []string
	for _, source := range b.own {
		if bytes.Contains(source, []byte(`.py"`)) || bytes.Contains(source, []byte(`.py'`)) {
			for _, match := range sourceFile.FindAllSubmatch(source, -1) {
				patterns = append(patterns, string(match[1]))
			}
		}
	}
	for _, m := range b.ownModules() {
		names := func(pattern string) bool {
			matches, _ := path.Match(pattern, path.Base(m.File)) // the pattern is valid
			return matches
		}
		if slices.ContainsFunc(patterns, names) {
			b.modules = append(b.modules, guest.PythonModule{File: m.File, Source: m.Source})
		}
	}
}

func (b *builder) ownModules() (own []guest.PythonModule) {
	for _, m := range b.modules {
		if m.Name != "" && m.Source != nil && !m.Binary && !path.IsAbs(m.File) && !b.others[topLevel(m.Name)] {
			own = append(own, m)
		}
	}
	return own
}
