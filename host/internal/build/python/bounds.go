package python

import (
	"crypto/sha256"
	"encoding/base64"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	script "github.com/guesthand/guesthand/host/internal/build"
)

// An installed package gets only its own files and those of other packages. It could reach others through a link, or by
// importing a module or folder of the project.
//
// After pip install --target . the packages are among the project's files, and a package can list any name as its own. So such a
// claim is enough to distrust a module (isInstalled), but to get a file, a package must know its hash (isRecorded).

// installedFiles is a folder with packages, without the links that lead out of all packages.
type installedFiles struct {
	b      *builder
	folder string
}

// filesOf returns the files from which a top-level name is read in a folder.
func (b *builder) filesOf(folder, name string) fs.FS {
	if b.isAuthors(folder, name) {
		return os.DirFS(folder)
	}
	return installedFiles{b, folder}
}

// isAuthors reports whether a top-level name in a folder is the author's own: beside the script or in PYTHONPATH, and not
// installed by pip.
func (b *builder) isAuthors(folder, name string) bool {
	own := folder == b.dir || slices.Contains(filepath.SplitList(os.Getenv("PYTHONPATH")), folder)
	return own && !b.isInstalled(folder, name)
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
	if name == "." { // a search for one module must not warn of the links of others
		return entries, err
	}
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return e.Type()&fs.ModeSymlink != 0 && !f.allows(name+"/"+e.Name())
	}), err
}

// allows warns of a file that it refuses.
func (f installedFiles) allows(name string) bool {
	file, err := script.RealPath(filepath.Join(f.folder, name))
	if name == "." || err != nil { // opening it reports the error
		return true
	}
	if folder, err := script.RealPath(f.folder); err == nil && file == filepath.Join(folder, name) { // it is not a link
		return true
	}
	if f.b.inPackages(file) || f.b.isInstalledElsewhere(file, name) || f.isAuthorsLink(name, file) {
		return true
	}
	f.b.warnOnce(name + " stays out of the module, because it is a package's link to a file outside all packages")
	return false
}

// inPackages reports whether a real path is in a folder with packages. If that folder has the script too, the path must
// belong to something that pip has installed there.
func (b *builder) inPackages(file string) bool {
	for folder, hasScript := range b.realFolders() {
		if !script.Within(folder, file) {
			continue
		}
		if !hasScript || b.isRecorded(folder, filepath.ToSlash(strings.TrimPrefix(file, folder+string(filepath.Separator)))) {
			return true
		}
	}
	return false
}

// realFolders returns the real paths of the folders that may have packages, and whether each contains the script's folder.
func (b *builder) realFolders() map[string]bool {
	if b.real == nil {
		b.real = map[string]bool{}
		own, _ := script.RealPath(b.dir) // the script was read from it
		for _, folder := range append([]string{b.dir}, b.packages...) {
			if folder, err := script.RealPath(folder); err == nil {
				b.real[folder] = script.Within(folder, own)
			}
		}
	}
	return b.real
}

// isInstalled reports whether pip has installed a top-level file or folder in this folder. A distribution in another folder
// does not count, because it can list any name.
func (b *builder) isInstalled(folder, entry string) bool {
	name := topLevel(entry)
	return name != "" && slices.ContainsFunc(b.installed, func(d *distribution) bool {
		return d.modules[name] && !d.inSource && sameFolder(d.folder, folder)
	})
}

// isRecorded reports whether a distribution in a folder lists a file with the hash that the file has.
func (b *builder) isRecorded(folder, name string) bool {
	return slices.ContainsFunc(b.installed, func(d *distribution) bool {
		if d.hashes[name] == "" || !sameFolder(d.folder, folder) {
			return false
		}
		text, err := os.ReadFile(filepath.Join(folder, name))
		sum := sha256.Sum256(text)
		return err == nil && d.hashes[name] == base64.RawURLEncoding.EncodeToString(sum[:])
	})
}

// hasOwn reports whether the script's folder has something of a top-level name that may be the project's.
func (b *builder) hasOwn(name string) bool {
	if !b.isInstalled(b.dir, name) {
		_, err := os.Stat(filepath.Join(b.dir, name))
		return err == nil || len(within(b.dir, name+".*")) > 0
	}
	modules, err := guest.PythonModules(installedFiles{b, b.dir}, name)
	return err != nil || slices.ContainsFunc(modules, func(m guest.PythonModule) bool {
		return (m.Source != nil || m.Binary) && !b.isRecorded(b.dir, m.File)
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

// isInstalledElsewhere reports whether a real path is the same file of a package in another installation, as the links of uv
// and Nix are. The project is no such installation.
func (b *builder) isInstalledElsewhere(file, name string) bool {
	folder, ok := strings.CutSuffix(filepath.ToSlash(file), "/"+name)
	return ok && !b.realFolders()[filepath.FromSlash(folder)] && len(within(folder, "*.dist-info"))+len(within(folder, "*.egg-info")) > 0
}

// isAuthorsLink reports whether a file belongs to a library that the author has linked into the folder by hand.
func (f installedFiles) isAuthorsLink(name, file string) bool {
	top, _, _ := strings.Cut(name, "/")
	library, err := script.RealPath(filepath.Join(f.folder, top))
	own, _ := script.RealPath(f.b.dir) // the script was read from it
	return err == nil && !f.b.isInstalled(f.folder, top) && !strings.HasSuffix(top, "-info") &&
		script.Within(library, file) && !script.Within(library, own)
}

// ofPackages filters the imports of an installed package. It removes each name that the script's folder also has, and
// notes the name in withheld for findWithheld.
func (b *builder) ofPackages(imports []string) []string {
	return slices.DeleteFunc(imports, func(name string) bool {
		top := topLevel(name)
		if b.known[top] {
			return false
		}
		if _, ok := b.withheld[top]; !ok {
			b.withheld[top] = b.hasOwn(top)
		}
		return b.withheld[top]
	})
}

// findWithheld takes one withheld name that the author's code has not imported, and looks for it only among the installed
// packages. It reports whether there was such a name.
func (b *builder) findWithheld() (bool, error) {
	for _, name := range slices.Sorted(maps.Keys(b.withheld)) {
		if !b.withheld[name] || b.known[name] {
			continue
		}
		isProject := func(folder string) bool { return sameFolder(folder, b.dir) } // PYTHONPATH may have it
		err := b.findIn(slices.DeleteFunc(slices.Clone(b.packages), isProject), name)
		if len(within(b.dir, name+".py"))+len(within(b.dir, name+"/__init__.py")) > 0 {
			b.warnOnce("a package imports " + name + ", but gets no module of the project by itself; " +
				"if it needs yours, import that module in the handler")
		}
		return true, err
	}
	return false, nil
}
