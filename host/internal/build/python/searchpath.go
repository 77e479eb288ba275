package python

import (
	"crypto/sha256"
	"encoding/base64"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build"
)

// searchPath knows the folders in which a script's imports are looked up, and which files in those folders belong to the
// author and which to an installed package.
type searchPath struct {
	dir       string          // the folder from which the script imports
	packages  []string        // the folders where packages are installed
	installed []*distribution // all that pip has installed in dir and in packages
	// real has the paths without links of dir and of packages. A value is true if that folder contains dir.
	real    map[string]bool
	notices *notices
}

// newSearchPath reads the metadata of the installed packages. A confined search path ignores the environment's variables.
func newSearchPath(dir string, confined bool, n *notices) (*searchPath, error) {
	p := &searchPath{dir: dir, packages: packageFolders(dir, confined), real: map[string]bool{}, notices: n}
	own, err := build.RealPath(dir)
	if err != nil {
		return nil, err
	}
	for _, folder := range p.folders() {
		if folder, err := build.RealPath(folder); err == nil { // a folder of the path need not exist
			p.real[folder] = build.Within(folder, own)
		}
	}
	p.installed, err = p.distributions(p.folders())
	return p, err
}

// folders returns all folders of the search path, in the order in which an import searches them.
func (p *searchPath) folders() []string { return append([]string{p.dir}, p.packages...) }

// packageFolders returns the folders with installed packages: those in PYTHONPATH, the folder packages beside the script,
// and the active virtual environment or one beside the script. If confined is true, it ignores PYTHONPATH and VIRTUAL_ENV.
func packageFolders(dir string, confined bool) []string {
	var path, active string
	if !confined {
		path = os.Getenv("PYTHONPATH")
		active = os.Getenv("VIRTUAL_ENV")
	}
	folders := append(filepath.SplitList(path), filepath.Join(dir, "packages"))
	for _, env := range []string{active, filepath.Join(dir, ".venv"), filepath.Join(dir, "venv")} {
		for _, pattern := range []string{"lib/python3*/site-packages", "Lib/site-packages"} {
			if env != "" {
				folders = append(folders, glob(env, pattern)...)
			}
		}
	}
	return folders
}

// glob returns the files in a folder that match a pattern. Unlike filepath.Glob, it does not treat the folder's own name as
// a pattern.
func glob(folder, pattern string) []string {
	found, _ := fs.Glob(os.DirFS(folder), pattern) // the pattern is valid
	for i := range found {
		found[i] = filepath.Join(folder, found[i])
	}
	return found
}

// distributions reads the metadata of all distributions that are installed in the folders.
func (p *searchPath) distributions(folders []string) (all []*distribution, err error) {
	for _, folder := range folders {
		for _, info := range append(glob(folder, "*.dist-info/METADATA"), glob(folder, "*.egg-info/PKG-INFO")...) {
			d, err := readDistribution(installedFiles{p, folder}, filepath.Base(filepath.Dir(info)))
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

// distributionOf returns the distribution that has installed a top-level module. If there is none, the result is an empty
// distribution.
func (p *searchPath) distributionOf(name string) *distribution {
	for _, d := range p.installed {
		if d.modules[name] {
			return d
		}
	}
	return &distribution{}
}

// hasApp reports whether a folder of the project is a Python package although it lacks __init__.py. It is one if it contains
// the named member, or a file that is typical of a Django app.
func (p *searchPath) hasApp(name, member string) bool {
	for _, file := range []string{member + ".py", member + "/__init__.py", member + "/tasks.py", "tasks/__init__.py", "apps.py", "models.py"} {
		if _, err := os.Stat(filepath.Join(p.dir, name, file)); err == nil {
			return true
		}
	}
	return false
}

// hasModule reports whether the search path has a module or a package with __init__.py of this name. Other folders do not
// count, because a string may equal a folder's name by chance.
func (p *searchPath) hasModule(name string) bool {
	for _, folder := range p.folders() {
		for _, file := range []string{name + ".py", name + "/__init__.py"} {
			if _, err := fs.Stat(os.DirFS(folder), file); err == nil {
				return true
			}
		}
	}
	return false
}

// takeMetadata returns the metadata files of the distributions that have installed a package in a folder. It returns the
// files of each distribution only once, because a distribution can have several packages.
func (p *searchPath) takeMetadata(folder, name string) (files []guest.PythonModule) {
	for _, d := range p.installed {
		if d.folder == folder && d.modules[name] {
			files = append(files, d.files...)
			d.files = nil
		}
	}
	return files
}

// An installed package may bring only its own files and those of other packages into the module. Without the following
// checks, it could reach the project's files through a link, or by importing a module or folder of the project.
//
// After pip install --target . the packages lie among the project's files, and a package's metadata can claim any name. Such
// a claim is enough to distrust a module (isInstalled). But to get a file into the module, a package must also know the
// file's hash (isRecorded).

// installedFiles is the file system of a folder with packages. It hides the links that lead to files outside all packages.
type installedFiles struct {
	path   *searchPath
	folder string
}

// filesOf returns the file system from which the loader reads a top-level name in a folder.
func (p *searchPath) filesOf(folder, name string) fs.FS {
	if p.isAuthors(folder, name) {
		return os.DirFS(folder)
	}
	return installedFiles{p, folder}
}

// isAuthors reports whether a top-level name in a folder is the author's own: beside the script or in PYTHONPATH, and not
// installed by pip.
func (p *searchPath) isAuthors(folder, name string) bool {
	own := folder == p.dir || slices.Contains(filepath.SplitList(os.Getenv("PYTHONPATH")), folder)
	return own && !p.isInstalled(folder, name)
}

// Open implements fs.FS.
func (f installedFiles) Open(name string) (fs.File, error) {
	if !f.allows(name) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return os.DirFS(f.folder).Open(name)
}

// ReadDir implements fs.ReadDirFS.
func (f installedFiles) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(struct{ fs.FS }{f}, name)
	if name == "." { // a search for one module must not warn about the links of other modules
		return entries, err
	}
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return e.Type()&fs.ModeSymlink != 0 && !f.allows(name+"/"+e.Name())
	}), err
}

// allows reports whether a package may have the named file. If not, it warns the author.
func (f installedFiles) allows(name string) bool {
	file, err := build.RealPath(filepath.Join(f.folder, name))
	if name == "." || err != nil { // opening the file will report the error
		return true
	}
	if folder, err := build.RealPath(f.folder); err == nil && file == filepath.Join(folder, name) { // the path contains no link
		return true
	}
	if f.path.inPackages(file) || f.path.isInstalledElsewhere(file, name) || f.isAuthorsLink(name, file) {
		return true
	}
	f.path.notices.warnOnce(name + " stays out of the module, because it is a package's link to a file outside all packages")
	return false
}

// inPackages reports whether a resolved path is in a folder with packages. If that folder also contains the script, the file
// must be one that pip has installed there.
func (p *searchPath) inPackages(file string) bool {
	for folder, hasScript := range p.real {
		if !build.Within(folder, file) {
			continue
		}
		if !hasScript || p.isRecorded(folder, filepath.ToSlash(strings.TrimPrefix(file, folder+string(filepath.Separator)))) {
			return true
		}
	}
	return false
}

// isInstalled reports whether pip has installed a top-level file or folder in this folder. A distribution in another folder
// does not count, because its metadata can claim any name.
func (p *searchPath) isInstalled(folder, entry string) bool {
	name := topLevel(entry)
	return name != "" && slices.ContainsFunc(p.installed, func(d *distribution) bool {
		return d.modules[name] && !d.inSource && sameFolder(d.folder, folder)
	})
}

// isRecorded reports whether a distribution in a folder lists a file with the hash that the file has.
func (p *searchPath) isRecorded(folder, name string) bool {
	return slices.ContainsFunc(p.installed, func(d *distribution) bool {
		if d.hashes[name] == "" || !sameFolder(d.folder, folder) {
			return false
		}
		text, err := os.ReadFile(filepath.Join(folder, name))
		sum := sha256.Sum256(text)
		return err == nil && d.hashes[name] == base64.RawURLEncoding.EncodeToString(sum[:])
	})
}

// hasOwn reports whether the script's folder has a file or folder of this top-level name that may belong to the project and
// not to an installed package.
func (p *searchPath) hasOwn(name string) bool {
	if !p.isInstalled(p.dir, name) {
		_, err := os.Stat(filepath.Join(p.dir, name))
		return err == nil || len(glob(p.dir, name+".*")) > 0
	}
	modules, err := guest.PythonModules(installedFiles{p, p.dir}, name)
	return err != nil || slices.ContainsFunc(modules, func(m guest.PythonModule) bool {
		return (m.Source != nil || m.Binary) && !p.isRecorded(p.dir, m.File)
	})
}

func sameFolder(a, b string) bool {
	if a == b {
		return true
	}
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// isInstalledElsewhere reports whether a resolved path is the same file of the same package in another installation. uv and
// Nix install packages as such links. The project's own folder does not count as an installation.
func (p *searchPath) isInstalledElsewhere(file, name string) bool {
	folder, ok := strings.CutSuffix(filepath.ToSlash(file), "/"+name)
	return ok && !p.real[filepath.FromSlash(folder)] && len(glob(folder, "*.dist-info"))+len(glob(folder, "*.egg-info")) > 0
}

// isAuthorsLink reports whether a file belongs to a library that the author has linked into the folder by hand.
func (f installedFiles) isAuthorsLink(name, file string) bool {
	top, _, _ := strings.Cut(name, "/")
	library, err := build.RealPath(filepath.Join(f.folder, top))
	own, _ := build.RealPath(f.path.dir) // newSearchPath has already resolved this folder
	return err == nil && !f.path.isInstalled(f.folder, top) && !strings.HasSuffix(top, "-info") &&
		build.Within(library, file) && !build.Within(library, own)
}
