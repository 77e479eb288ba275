package adapted

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/host/engine/rewrite"
)

// section has a module's uses as JSON. So inspect shows what the module's own build has done.
const section = "guesthand.packages"

// sharesSection has the Shares of these uses, one on each line. The interpreters read it.
const sharesSection = "guesthand.shares"

// Set has the packages of a language, and notes what one build does to them. It is safe for concurrent use.
type Set struct {
	Packages []*Package
	Changes  []*Change // of all packages
	files    fs.FS

	mu       sync.Mutex
	uses     []Use
	warnings []string
	shares   []string
}

// Use is a change to a package of a module.
type Use struct {
	Package string `json:"package"`
	Version string `json:"version"` // "" if it is unknown
	Kind    string `json:"kind"`
	What    string `json:"what"`
	Refuses string `json:"refuses"`
	Untried bool   `json:"untried"` // the change depends on the version, and this one was not tried
	Skipped bool   `json:"skipped"`
	// Installed is the version that the author has, if the module has another one.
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

// Use notes that the build has a package, and reports whether to make the change to this version.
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

// UseLibrary notes that the module has our build of a package in place of the installed one.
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

// Warn adds a warning, unless it is empty or known.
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

// Code returns a file that a change names as its code.
func (s *Set) Code(file string) ([]byte, error) {
	for _, c := range s.Changes {
		if slices.Contains(c.Code, file) {
			return fs.ReadFile(s.files, path.Join(c.Package.Folder, file))
		}
	}
	return nil, fmt.Errorf("no package.toml names %s as its code", file)
}

// AppendTo adds the uses to a module, as a custom section.
func (s *Set) AppendTo(wasm []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.uses) == 0 {
		return wasm, nil
	}
	slices.SortFunc(s.uses, func(a, b Use) int { return cmp.Compare(a.String(), b.String()) }) // builds are repeatable
	data, err := json.Marshal(s.uses)
	if err != nil {
		return nil, err
	}
	if len(s.shares) > 0 {
		slices.Sort(s.shares)
		wasm = appendSection(wasm, sharesSection, []byte(strings.Join(s.shares, "\n")))
	}
	return appendSection(wasm, section, data), nil
}

func appendSection(wasm []byte, name string, data []byte) []byte {
	body := slices.Concat([]byte{byte(len(name))}, []byte(name), data)
	return append(binary.AppendUvarint(append(wasm, 0), uint64(len(body))), body...)
}

// UsesOf returns what AppendTo has added to a module.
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
