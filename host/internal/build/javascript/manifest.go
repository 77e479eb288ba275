package javascript

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// manifest holds the fields of an npm package's package.json that the builder needs.
type manifest struct {
	Name                  string
	Version               any
	Main, Module, Browser any
	Exports, Imports      json.RawMessage
	Dependencies          map[string]any
	OptionalDependencies  map[string]any
	Napi, Binary          any // the settings of tools that build or download native addons
	PeerDependencies      map[string]any
	PeerDependenciesMeta  map[string]struct{ Optional bool }

	dir         string
	pgDriverDir string // the folder of the package pg, if this package can use pg and pg is installed
}

// readManifest reads dir/package.json. It returns nil if the file is missing or invalid, because esbuild reports an invalid
// file where that matters.
func readManifest(dir string) *manifest {
	m := &manifest{dir: dir}
	text, err := bounded.Text.Read(filepath.Join(dir, "package.json"))
	if err != nil || json.Unmarshal(bytes.TrimPrefix(text, []byte("\ufeff")), m) != nil {
		return nil
	}
	if _, peer := m.PeerDependenciesMeta[pgDriver]; peer || m.needs(pgDriver) {
		m.pgDriverDir = installed(pgDriver, dir)
	}
	return m
}

// hasModuleField reports whether the package has an ES module in the field "module", which bundlers use and Node ignores.
func (m *manifest) hasModuleField() bool { return m.Module != nil && m.Main != nil && m.Exports == nil }

// hasBinaries reports whether npm installs machine code for the package.
func (m *manifest) hasBinaries() bool {
	for name := range m.OptionalDependencies {
		if strings.Contains(name, "linux-x64") {
			return true
		}
	}
	return m.Napi != nil || m.Binary != nil
}

var platformCondition = lazy.Regexp(`"(browser|workerd?|node)"\s*:`)

// hasWebVariant reports whether the package has a variant for browsers that is useful in a handler. The browser variants of
// database libraries are not, because they cannot connect.
func (m *manifest) hasWebVariant() bool {
	if m.Napi != nil && m.Browser != nil { // the browser variant of such an addon needs threads
		return false
	}
	return m.pgDriverDir == "" && (m.Browser != nil || platformCondition.Match(m.Exports) || platformCondition.Match(m.Imports))
}

// replacement returns what the package's field "browser" puts in place of an import: another path, false for an empty
// module, or nil if the import stays.
func (m *manifest) replacement(path string) any {
	replaced, _ := m.Browser.(map[string]any) // as a string, the field only replaces the main file
	return replaced[path]
}

// leavesOut reports whether the package's field "browser" replaces one of the package's files with an empty module.
func (m *manifest) leavesOut(file string) bool {
	path := "." + strings.TrimSuffix(filepath.ToSlash(strings.TrimPrefix(file, m.dir)), ".js")
	return m.replacement(path) == false || m.replacement(path+".js") == false
}

// project holds the author's settings from the key "guesthand" in the nearest package.json.
type project struct {
	Browser []string // the packages that get their variant for browsers
	Wasm    []string // see wasm.Finder.Listed
	dir     string
}

func readProject(root, dir string) (project, error) {
	file := nearest(root, dir, "package.json")
	if file == "" {
		return project{dir: dir}, nil
	}
	text, err := bounded.Text.Read(file)
	if err == nil {
		text, err = saved.Text(text)
	}
	all := struct{ Guesthand project }{project{dir: filepath.Dir(file)}}
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if errors.As(err, new(*json.UnmarshalTypeError)) {
		err = errors.New(`"guesthand" must look like { "browser": ["axios"] } or { "wasm": ["lib/*.wasm"] }`)
	}
	if err != nil {
		return project{}, fmt.Errorf("%s: %w", file, err)
	}
	return all.Guesthand, nil
}

// needs reports whether npm installs the named package together with this one.
func (m *manifest) needs(name string) bool {
	return m.Dependencies[name] != nil || m.PeerDependencies[name] != nil && !m.PeerDependenciesMeta[name].Optional
}

// packageName returns the name of the package that an import path refers to. It returns "" if the path names a file or has a
// scheme such as node:.
func packageName(path string) string {
	if path == "" || strings.ContainsAny(path[:1], "./#") || strings.Contains(path, ":") {
		return ""
	}
	parts := strings.SplitN(path, "/", 3)
	if path[0] == '@' && len(parts) > 1 {
		return parts[0] + "/" + parts[1]
	}
	return parts[0]
}

// packageOf returns the folder of the package that contains a file, or "" if the file is the author's own.
func packageOf(file string) string {
	const modules = "/node_modules/"
	file = filepath.ToSlash(file)
	at := strings.LastIndex(file, modules)
	if at < 0 {
		return ""
	}
	at += len(modules)
	return filepath.FromSlash(file[:at] + packageName(file[at:]))
}

// installed returns the folder of the named package as the files in dir would find it, or "" if the package is not
// installed. It resolves links, as esbuild does.
func installed(name, dir string) string {
	for name != "" {
		if folder, err := filepath.EvalSymlinks(filepath.Join(dir, "node_modules", name)); err == nil {
			return folder
		}
		if dir == filepath.Dir(dir) {
			break
		}
		dir = filepath.Dir(dir)
	}
	return ""
}
