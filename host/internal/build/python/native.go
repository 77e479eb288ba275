package python

import (
	"archive/zip"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// An installed package with machine code cannot run in WebAssembly. For some such packages, abi/guest/python/native has
// builds for WebAssembly. A build replaces the whole package, because the Python code and the machine code must have the
// same version.

// nativeBuilds replaces installed packages with guesthand's builds, and remembers which versions the module has got.
type nativeBuilds struct {
	path     *searchPath
	declared *adapted.Set
	notices  *notices
	versions map[string]string // the version of each build in the module, by the package's top-level name
}

// replacement holds the files of a build that takes the place of an installed package.
type replacement struct {
	folder   string // the package's folder in guest.Files
	metadata []guest.PythonModule
	modules  []guest.PythonModule
}

// versionOf returns the version in which the module has a top-level name, or "" if the version is unknown.
func (n *nativeBuilds) versionOf(name string) string {
	return cmp.Or(n.versions[name], n.path.distributionOf(name).version)
}

// wheel is guesthand's build of one version of a package.
type wheel struct {
	files fs.FS
	main  *distribution
	// companion is a pure Python package that runs only with this exact version, as pydantic does with pydantic-core. It is
	// nil for most wheels.
	companion *distribution
}

// wheelsOf returns guesthand's builds of a library, the oldest version first.
func wheelsOf(c *adapted.Change) (wheels []*wheel, err error) {
	name := path.Base(c.Package.Folder)
	files, err := fs.Glob(guest.Files, "python/native/"+name+"/*.zip")
	for _, file := range files {
		w, err := readWheel(file, name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		wheels = append(wheels, w)
	}
	slices.SortFunc(wheels, func(a, b *wheel) int { return slices.Compare(release(a.main.version), release(b.main.version)) })
	return wheels, err
}

func readWheel(file, name string) (*wheel, error) {
	data, err := guest.Files.ReadFile(file)
	if err != nil {
		return nil, err
	}
	files, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, err
	}
	w := &wheel{files: files}
	infos, err := fs.Glob(files, "*.dist-info/METADATA")
	for _, info := range infos {
		text, err := fs.ReadFile(files, info)
		if err != nil {
			return nil, err
		}
		d := &distribution{files: []guest.PythonModule{{File: info, Source: text}}}
		d.readMetadata(string(text))
		if d.name == name {
			w.main = d
		} else {
			w.companion = d
		}
	}
	return w, err
}

// replace returns guesthand's build of the package that was found under a top-level name in a folder. It returns nil if the
// package needs no replacement, or if no build fits.
func (n *nativeBuilds) replace(folder, name string, found []guest.PythonModule) (*replacement, error) {
	i := slices.IndexFunc(n.declared.Changes, func(c *adapted.Change) bool {
		return c.Kind == adapted.Library && (c.IsFor(name) || c.Companion == name)
	})
	if i < 0 {
		return nil, nil
	}
	c := n.declared.Changes[i]
	installed := n.path.distributionOf(name)
	wheels, err := n.candidates(c, name, found)
	if err != nil || wheels == nil {
		return nil, err
	}
	main := n.path.distributionOf(c.Names[0])
	w, conflict := nearest(wheels, main, n.path.installed)
	if conflict != nil && !c.AnyVersion {
		n.refuse(found, main, w, conflict)
		return nil, nil
	}
	brought := w.main
	if name == c.Companion {
		if w.main.version == main.version {
			return nil, nil
		}
		brought = w.companion
	}
	ours := &replacement{folder: c.Package.Folder, metadata: brought.files}
	if brought.version == installed.version {
		ours.metadata = n.path.takeMetadata(folder, name)
	} else {
		n.notices.warnOnce(fmt.Sprintf("the handler gets %s %s instead of the installed %s; to test with the same version, run %s",
			brought.name, brought.version, cmp.Or(installed.version, "one"), w.installCommand(main)))
	}
	n.versions[name] = brought.version
	n.declared.UseLibrary(c, name, brought.version, installed.version)
	ours.modules, err = guest.PythonModules(w.files, name)
	return ours, err
}

// candidates returns the builds that could replace the files that were found. There are no candidates if the package has no
// machine code, if the author has already built it for WebAssembly, or if it is a version of a companion that does not need
// the library, such as pydantic 1.
func (n *nativeBuilds) candidates(c *adapted.Change, name string, found []guest.PythonModule) (_ []*wheel, err error) {
	if name == c.Companion {
		main := n.path.distributionOf(c.Names[0])
		if !slices.ContainsFunc(n.path.distributionOf(name).requires, func(r requirement) bool { return r.name == main.name }) {
			return nil, nil
		}
		if found, err = guest.PythonModules(os.DirFS(main.folder), c.Names[0]); err != nil {
			return nil, err
		}
	}
	hasMachineCode := slices.ContainsFunc(found, func(m guest.PythonModule) bool { return m.Binary })
	if !hasMachineCode || slices.ContainsFunc(found, func(m guest.PythonModule) bool { return m.Code != nil }) {
		return nil, nil
	}
	return wheelsOf(c)
}

// refuse reports that no build fits, and makes an import of the package's machine code fail with the same explanation. The
// build continues, because many packages catch the error of such an import.
func (n *nativeBuilds) refuse(found []guest.PythonModule, installed *distribution, w *wheel, conflict error) {
	what := fmt.Sprintf("%s %s cannot run in a handler: guesthand has version %s, but %s",
		w.main.name, installed.version, w.main.version, conflict)
	remedy := "run " + w.installCommand(installed) + ", or give pip and uv the constraints that " +
		hint.Command("guesthand sdk --constraints").String() + " prints"
	n.notices.obstacle(what, remedy)
	for i := range found {
		if found[i].Binary {
			found[i].Source = []byte(what + "; " + remedy)
		}
	}
}

func (w *wheel) installCommand(installed *distribution) string {
	wanted := cmp.Or(installed.name, w.main.name) + "==" + w.main.version // the installed name may differ, as psycopg2-binary does
	if w.companion != nil {
		wanted = w.companion.name + "==" + w.companion.version
	}
	return hint.Command("pip install", wanted).String()
}

// nearest returns the oldest build that can replace a distribution. If no build can, nearest returns the closest build
// together with the reason why it does not fit.
func nearest(wheels []*wheel, replaced *distribution, installed []*distribution) (*wheel, error) {
	first := slices.IndexFunc(wheels, func(w *wheel) bool {
		return compareReleases(release(w.main.version), release(replaced.version), 2) >= 0
	})
	if first < 0 {
		return wheels[len(wheels)-1], errors.New("that is older")
	}
	for _, w := range wheels[first:] {
		if w.main.version == replaced.version || w.conflict(replaced, installed) == nil {
			return w, nil
		}
	}
	return wheels[first], wheels[first].conflict(replaced, installed)
}

// conflict returns an error that names a requirement which would be violated if this build replaced the distribution, or
// nil.
func (w *wheel) conflict(replaced *distribution, installed []*distribution) error {
	ours := map[string]*distribution{w.main.name: w.main, replaced.name: w.main}
	if w.companion != nil {
		ours[w.companion.name] = w.companion
	}
	versions := map[string]string{}
	for _, d := range slices.Backward(installed) { // if a name is installed twice, the first distribution counts
		versions[d.name] = d.version
	}
	for _, d := range installed {
		if brought, ok := ours[d.name]; ok {
			for _, r := range brought.requires {
				have := versions[r.name]
				isUnmet := have == "" || !r.allows(have)
				if r.marker == "" && ours[r.name] == nil && isUnmet {
					return fmt.Errorf("that needs %s%s", r.name, r.versions)
				}
			}
			continue
		}
		for _, r := range d.requires {
			// If the installed version violates a requirement too, the requirement is for another platform, or the author
			// has overruled it.
			applies := ours[r.name] != nil && !strings.Contains(r.marker, "extra") && r.allows(versions[r.name])
			if applies && !r.allows(ours[r.name].version) {
				return fmt.Errorf("%s %s needs %s%s", d.name, d.version, r.name, r.versions)
			}
		}
	}
	return nil
}
