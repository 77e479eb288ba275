package bundle

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
)

// manifest is what the bundler needs to know of an npm package.
type manifest struct {
	Browser              any
	Dependencies         map[string]any
	PeerDependencies     map[string]any
	PeerDependenciesMeta map[string]struct{ Optional bool }

	dir       string
	driverDir string // the folder of the driver, if the package can use it and it is installed
}

// readManifest returns nil if it cannot read dir/package.json. esbuild reports that, if it matters.
func readManifest(dir string) *manifest {
	m := &manifest{dir: dir}
	if text, err := os.ReadFile(filepath.Join(dir, "package.json")); err != nil || json.Unmarshal(text, m) != nil {
		return nil
	}
	if _, peer := m.PeerDependenciesMeta[driver]; peer || m.needs(driver) {
		m.driverDir = installed(driver, dir)
	}
	return m
}

// needs reports whether npm installs the named package together with this one.
func (m *manifest) needs(name string) bool {
	return m.Dependencies[name] != nil || m.PeerDependencies[name] != nil && !m.PeerDependenciesMeta[name].Optional
}

// packageName returns the package that an import names, or "" if it names a file or has a scheme.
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

// installed returns the folder of a package for the files in dir, or "". It follows links, as esbuild does.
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
