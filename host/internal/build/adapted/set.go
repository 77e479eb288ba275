package adapted

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// section is the custom section that lists a module's Use values as JSON. From it, `inspect` shows what the module's own
// build has done, even if a later version of guesthand would do something else.
const section = "guesthand.packages"

// sharesSection is the custom section with the Shares of all changes that the build has made, one on each line. The
// interpreters read the section.
const sharesSection = "guesthand.shares"

// Set holds the adapted packages of a language, and records which changes one build makes. It is safe for concurrent use.
type Set struct {
	Packages []*Package
	Changes  []*Change // the changes of all Packages
	files    fs.FS

	mu       sync.Mutex
	uses     []Use
	warnings []string
	shares   []string
}

// Use records that a build has met a package for which a change is declared.
type Use struct {
	Package string `json:"package"`
	Version string `json:"version"` // "" if the version is unknown
	Kind    string `json:"kind"`
	What    string `json:"what"`
	Refuses string `json:"refuses"`
	Untried bool   `json:"untried"` // the change depends on the package's version, and this version was not tried
	Skipped bool   `json:"skipped"`
	// Installed is the version that the author has installed, if the module got a different version.
	Installed string `json:"installed,omitempty"`
}

func (u Use) String() string {
	text := fmt.Sprintf("%s, %s: %s", strings.TrimSpace(u.Package+" "+u.Version), u.Kind, u.What)
	switch {
	case u.Skipped:
		text += " (left out, because this version was not tried)"
	case u.Installed != "":
		text += " (instead of the installed " + u.Installed + ")"
	case u.Untried:
		text += " (this version was not tried)"
	}
	if u.Refuses != "" {
		text += "; refuses " + u.Refuses
	}
	return text
}

// For returns the changes for the package that is imported by this name.
func (s *Set) For(name string) (changes []*Change) {
	for _, c := range s.Changes {
		if c.IsFor(name) {
			changes = append(changes, c)
		}
	}
	return changes
}

// Use records that the module contains this version of a package, and reports whether the build should make the change. It
// adds a warning if the change was not tried with that version.
func (s *Set) Use(c *Change, name, version string) bool {
	u := Use{Package: name, Version: version, Kind: c.Kind, What: c.What}
	u.Untried = c.Untried != "" && !c.Package.wasTried(version)
	u.Skipped = u.Untried && c.Untried == skip
	if c == c.Package.Changes[0] {
		u.Refuses = strings.Join(c.Package.Refuses, ", ")
	}
	if u.Untried {
		effect := "may fail"
		if u.Skipped {
			effect = "is left out"
		}
		s.Warn(fmt.Sprintf("%s %s was not tried, so guesthand's %s %s (%s); tried: %s", name,
			cmp.Or(version, "of an unknown version"), c.Kind, effect, c.What, cmp.Or(c.Package.triedText(), "none")))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.uses, u) {
		s.uses = append(s.uses, u)
		if !u.Skipped {
			s.shares = append(s.shares, c.Shares...)
		}
	}
	return !u.Skipped
}

// UseLibrary records that the module contains guesthand's build of a package in place of the installed version.
func (s *Set) UseLibrary(c *Change, name, version, installed string) {
	u := Use{Package: name, Version: version, Kind: c.Kind, What: c.What, Refuses: strings.Join(c.Package.Refuses, ", ")}
	if name == c.Companion {
		u.What = "comes with " + c.Names[0]
	}
	if installed != version {
		u.Installed = installed
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uses = append(s.uses, u)
}

// Warn adds a warning, unless the text is empty or was added before.
func (s *Set) Warn(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if text != "" && !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
	}
}

// Warnings returns what the build must tell the author.
func (s *Set) Warnings() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(slices.Values(s.warnings))
}

// Code returns the content of a file that some change lists under the key code.
func (s *Set) Code(file string) ([]byte, error) {
	for _, c := range s.Changes {
		if slices.Contains(c.Code, file) {
			return fs.ReadFile(s.files, path.Join(c.Package.Folder, file))
		}
	}
	return nil, fmt.Errorf("no package.toml names %s as its code", file)
}

// AppendTo appends the recorded uses to a module, as custom sections.
func (s *Set) AppendTo(wasm []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.uses) == 0 {
		return wasm, nil
	}
	// A fixed order makes builds reproducible.
	slices.SortFunc(s.uses, func(a, b Use) int { return cmp.Compare(a.String(), b.String()) })
	data, err := json.Marshal(s.uses)
	if err != nil {
		return nil, err
	}
	if len(s.shares) > 0 {
		slices.Sort(s.shares)
		wasm = wasmsection.Append(wasm, sharesSection, []byte(strings.Join(s.shares, "\n")))
	}
	return wasmsection.Append(wasm, section, data), nil
}

// UsesOf returns the uses that AppendTo has stored in a module.
func UsesOf(wasm []byte) (uses []Use, err error) {
	_, sections, err := rewrite.Strip(wasm)
	if err != nil || sections[section] == nil {
		return nil, err
	}
	if err := json.Unmarshal(sections[section], &uses); err != nil {
		return nil, fmt.Errorf("section %s: %w", section, err)
	}
	return uses, nil
}
