// Package adapted reads the declarations of the changes that a build makes to third-party packages, such as patches and
// stand-ins. Each adapted package has a folder abi/guest/LANGUAGE/packages/NAME with a package.toml and the code of the
// changes. docs/reference/adapting-packages.md describes the format.
package adapted

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"

	"github.com/BurntSushi/toml"
)

// Package is the content of one package.toml.
type Package struct {
	Folder  string   `toml:"-"`
	Names   []string // patterns for the names that import the package; by default the folder's name
	Tried   []Versions
	Refuses []string
	Changes []*Change `toml:"change"`
}

// Change is one adaptation that a build makes to a package.
type Change struct {
	Package  *Package `toml:"-"`
	Kind     string
	What     string
	Names    []string // patterns like Package.Names, which is also the default
	Code     []string // the files and folders with the change's code, beside package.toml
	Untried  string   // "warn" or "skip" for a version outside Package.Tried; "" if the version is irrelevant
	Shares   []string // the places where the package draws random numbers at the start that messages may share
	Instead  string   // a working alternative to recommend, if the package needs machine code
	Observes string   // a Python subpackage whose modules import other packages only to instrument them

	// Companion and AnyVersion apply only to a change of the kind Library.
	Companion  string // a package that needs an exact version of the library, and is replaced with it
	AnyVersion bool   `toml:"any_version"` // whether to replace even a newer or a pinned version

	// The remaining fields apply only to JavaScript.
	Edits    []Edit `toml:"edit"`
	Web      bool   // whether the package gets its variant for browsers
	Getters  bool   // whether the start may load the files behind the package's getters
	Obstacle string // whether "all" or "some" functions of a package fail if that package imports this one
	Error    string // the error that ends the build if the author's own code imports the package
	Warning  string // the warning to print if one of the edits applies
}

// Edit changes files of an npm package.
type Edit struct {
	Files *regexp.Regexp // matches the paths of the files to edit; nil means all files
	// Contains restricts the edit to files that contain all these texts. The edit then also applies outside the package,
	// which is useful for code that the package has generated.
	Contains []string
	Old, New string // New replaces each occurrence of Old
	Source   string // replaces the file's whole text; ${1} stands for the first group of Files
	Append   string
}

// The kinds of changes.
const (
	StandIn     = "stand-in"
	Patch       = "patch"
	Preparation = "preparation"
	Refusal     = "refusal"
	Library     = "library" // guesthand's own build of the package, from the folder of the same name in abi/guest/python/native
)

// The values of Change.Untried.
const (
	warn = "warn"
	skip = "skip"
)

// Read returns the adapted packages of a language. The Set records what a build does, so each build needs its own. files has
// the same layout as guest.Files.
func Read(files fs.FS, language string) (*Set, error) {
	folders, err := fs.Glob(files, language+"/packages/*")
	if err != nil {
		return nil, err
	}
	s := &Set{files: files}
	for _, folder := range folders {
		p, err := readPackage(files, folder)
		if err != nil {
			return nil, fmt.Errorf("%s/package.toml: %w", folder, err)
		}
		s.Packages = append(s.Packages, p)
		s.Changes = append(s.Changes, p.Changes...)
	}
	return s, nil
}

func readPackage(files fs.FS, folder string) (*Package, error) {
	p := &Package{Folder: folder, Names: []string{path.Base(folder)}}
	meta, err := toml.DecodeFS(files, folder+"/package.toml", p)
	if err != nil {
		return nil, err
	}
	unknown := meta.Undecoded()
	if len(unknown) > 0 {
		return nil, fmt.Errorf("unknown key %s", unknown[0])
	}
	for _, c := range p.Changes {
		c.Package = p
		if c.Names == nil {
			c.Names = p.Names
		}
		if err := c.validate(files); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (c *Change) validate(files fs.FS) error {
	switch {
	case !slices.Contains([]string{StandIn, Patch, Preparation, Refusal, Library}, c.Kind):
		return fmt.Errorf("kind %q must be stand-in, patch, preparation, refusal or library", c.Kind)
	case !slices.Contains([]string{"", warn, skip}, c.Untried):
		return fmt.Errorf("untried %q must be warn or skip", c.Untried)
	case !slices.Contains([]string{"", "all", "some"}, c.Obstacle):
		return fmt.Errorf("obstacle %q must be all or some", c.Obstacle)
	case c.What == "":
		return errors.New("each change needs the key what")
	}
	for _, pattern := range c.Names {
		if _, err := path.Match(pattern, ""); err != nil {
			return fmt.Errorf("name %q: %w", pattern, err)
		}
	}
	for _, file := range c.Code {
		if _, err := fs.Stat(files, path.Join(c.Package.Folder, file)); err != nil {
			return err
		}
	}
	return nil
}

// IsFor reports whether the change applies to the package that is imported by this name.
func (c *Change) IsFor(name string) bool {
	return slices.ContainsFunc(c.Names, func(pattern string) bool {
		matches, _ := path.Match(pattern, name) // validate has checked the pattern
		return matches
	})
}
