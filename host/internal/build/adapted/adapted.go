// Package adapted reads what builds do to other people's packages. Each has a folder abi/guest/LANGUAGE/packages/NAME
// with a package.toml and its code. docs/adapting.md describes them.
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

// Package is a package.toml.
type Package struct {
	Folder  string   `toml:"-"`
	Names   []string // patterns for the names by which it is imported; default: the folder's name
	Tried   []Versions
	Refuses []string
	Changes []*Change `toml:"change"`
}

// Change is one thing that is done to a package.
type Change struct {
	Package  *Package `toml:"-"`
	Kind     string
	What     string
	Names    []string // default: those of the package
	Code     []string // files and folders beside package.toml
	Untried  string   // what happens with a version that was not tried; "": the change does not depend on it
	Shares   []string // where it draws random numbers at the start that messages may share
	Instead  string   // the nearest package that works, for one that needs machine code
	Observes string   // a package in Python whose modules import other packages only to watch them

	// These two are for a Library.
	Companion  string // a package that runs with only one version of it, and is replaced with it
	AnyVersion bool   `toml:"any_version"` // it also replaces a newer version, or one that another package insists on

	// The others are for JavaScript.
	Edits    []Edit `toml:"edit"`
	Web      bool   // the package gets its version for browsers
	Obstacle string // "all" or "some" functions of a package that imports this one cannot run
	Error    string // ends a build in which the author imports the package
	Warning  string // for a build in which an edit applies
}

// Edit changes files of an npm package.
type Edit struct {
	Files *regexp.Regexp // matches their paths; nil: all
	// Contains makes the edit apply to files with all these texts, also outside the package. It is for generated code.
	Contains []string
	Old, New string // New replaces each Old
	Source   string // replaces the file; ${1} is the first group of Files
	Append   string
}

// The kinds of changes.
const (
	StandIn     = "stand-in"
	Patch       = "patch"
	Preparation = "preparation"
	Refusal     = "refusal"
	Library     = "library" // abi/guest/python/native has a folder of the same name
)

// The values of Change.Untried.
const (
	warn = "warn"
	skip = "skip"
)

// Read returns the packages of a language, for one build. files is laid out like guest.Files.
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
	if unknown := meta.Undecoded(); len(unknown) > 0 {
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

// IsFor reports whether the change is for the package that is imported by this name.
func (c *Change) IsFor(name string) bool {
	return slices.ContainsFunc(c.Names, func(pattern string) bool {
		matches, _ := path.Match(pattern, name) // validate has checked the pattern
		return matches
	})
}
