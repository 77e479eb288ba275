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
	"github.com/guesthand/guesthand/host/hint"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// An installed package with machine code cannot run. For some, abi/guest/python/native has builds for WebAssembly, which
// take the place of the whole package: its parts in Python and in machine code must be of one version.

// wheel is our build of one version of a package.
type wheel struct {
	files fs.FS
	main  *distribution
	// companion is a package in Python that runs only with this version, as pydantic does with its core; or nil.
	companion *distribution
}

// wheelsOf returns the builds of a library, the oldest first.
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
		if d.readMetadata(string(text)); d.name == name {
			w.main = d
		} else {
			w.companion = d
		}
	}
	return w, err
}

// replace adds our build of a package that was found in a folder. It reports whether there is one that fits.
func (b *builder) replace(folder, name string, found []guest.PythonModule) (bool, error) {
	i := slices.IndexFunc(b.declared.Changes, func(c *adapted.Change) bool {
		return c.Kind == adapted.Library && (c.IsFor(name) || c.Companion == name)
	})
	if i < 0 {
		return false, nil
	}
	c := b.declared.Changes[i]
	installed := b.distributionOf(name)
	wheels, err := b.candidates(c, name, found)
	if err != nil || wheels == nil {
		return false, err
	}
	main := b.distributionOf(c.Names[0])
	w, conflict := nearest(wheels, main, b.installed)
	if conflict != nil && !c.AnyVersion {
		b.refuse(found, main, w, conflict)
		return false, nil
	}
	brought := w.main
	if name == c.Companion {
		if w.main.version == main.version {
			return false, nil
		}
		brought = w.companion
	}
	if brought.version == installed.version {
		b.describe(folder, name)
	} else {
		b.modules = append(b.modules, brought.files...)
		b.warnOnce(fmt.Sprintf("the handler gets %s %s instead of the installed %s; to test with the same version, run %s",
			brought.name, brought.version, cmp.Or(installed.version, "one"), w.installCommand(main)))
	}
	b.brought[name] = brought.version
	b.declared.UseLibrary(c, name, brought.version, installed.version)
	modules, err := guest.PythonModules(w.files, name)
	if err != nil {
		return false, err
	}
	return true, b.add(c.Package.Folder, modules...)
}

// candidates returns the builds that could replace what was found. There are none for an author's stub, for the author's
// own build for WebAssembly, and for a companion that does without the library, like pydantic 1.
func (b *builder) candidates(c *adapted.Change, name string, found []guest.PythonModule) (_ []*wheel, err error) {
	if name == c.Companion {
		main := b.distributionOf(c.Names[0])
		if !slices.ContainsFunc(b.distributionOf(name).requires, func(r requirement) bool { return r.name == main.name }) {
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

// refuse makes the import of the machine code fail with the reason. The build goes on, because many packages only try
// such an import.
func (b *builder) refuse(found []guest.PythonModule, installed *distribution, w *wheel, conflict error) {
	what := fmt.Sprintf("%s %s cannot run in a handler: guesthand has version %s, but %s",
		w.main.name, installed.version, w.main.version, conflict)
	remedy := "run " + w.installCommand(installed)
	b.obstacle(what, remedy)
	for i := range found {
		if found[i].Binary {
			found[i].Source = []byte(what + "; " + remedy)
		}
	}
}

func (w *wheel) installCommand(installed *distribution) string {
	wanted := cmp.Or(installed.name, w.main.name) + "==" + w.main.version // it may be psycopg2-binary
	if w.companion != nil {
		wanted = w.companion.name + "==" + w.companion.version
	}
	return hint.Command("pip install", wanted).String()
}

// nearest returns the oldest build that can replace a distribution. If none can, it returns the closest one and why not.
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

// conflict returns a requirement that would break if the build replaced a distribution.
func (w *wheel) conflict(replaced *distribution, installed []*distribution) error {
	ours := map[string]*distribution{w.main.name: w.main, replaced.name: w.main}
	if w.companion != nil {
		ours[w.companion.name] = w.companion
	}
	versions := map[string]string{}
	for _, d := range slices.Backward(installed) { // the first one counts
		versions[d.name] = d.version
	}
	for _, d := range installed {
		if brought := ours[d.name]; brought != nil {
			for _, r := range brought.requires {
				if have := versions[r.name]; r.marker == "" && ours[r.name] == nil && (have == "" || !r.allows(have)) {
					return fmt.Errorf("that needs %s%s", r.name, r.versions)
				}
			}
			continue
		}
		for _, r := range d.requires {
			// One that the installed version breaks too is for another platform, or the author has overruled it.
			applies := ours[r.name] != nil && !strings.Contains(r.marker, "extra") && r.allows(versions[r.name])
			if applies && !r.allows(ours[r.name].version) {
				return fmt.Errorf("%s %s needs %s%s", d.name, d.version, r.name, r.versions)
			}
		}
	}
	return nil
}
