package draws

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Frame is a call that has led to a draw.
type Frame struct {
	Package string // "" for the author's code
	Place   string // FILE:LINE; in a compiled language other than Go, the function
}

// Site has the calls outside the language's library, from the draw to the statement of the top level.
type Site []Frame

// Unnamed is what an operator writes for the draws that have no Site.
const Unnamed = "unnamed"

const (
	maxSite  = 4 << 10 // bytes
	maxShown = 8       // sites in an error
)

// ParseSite reads what a guest says about a draw: a line for each frame, with its package, a space and its place.
func ParseSite(text []byte) (s Site) {
	for line := range strings.Lines(strings.ToValidUTF8(string(text[:min(len(text), maxSite)]), "?")) {
		name, place, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		s = append(s, Frame{name, place})
	}
	return s
}

// AllowedBy reports whether the operator's list names a package or a line of the site.
func (s Site) AllowedBy(list []string) bool {
	if len(s) == 0 {
		return slices.Contains(list, Unnamed)
	}
	return slices.ContainsFunc(s, func(f Frame) bool {
		return slices.Contains(list, f.Place) || (f.Package != "" && slices.Contains(list, f.Package))
	})
}

// entry returns what to add to the list. It is the outermost frame, because the innermost is often a package such as uuid,
// which draws for many callers.
func (s Site) entry() string {
	if len(s) == 0 {
		return Unnamed
	}
	return cmp.Or(s[len(s)-1].Package, s[len(s)-1].Place)
}

func (f Frame) String() string {
	if f.Package == "" {
		return f.Place
	}
	return fmt.Sprintf("%s (%s)", f.Package, f.Place)
}

func (s Site) String() string {
	switch len(s) {
	case 0:
		return "code that the host cannot name"
	case 1:
		return s[0].String()
	}
	return fmt.Sprintf("%s through %s", s[len(s)-1], s[0])
}

// Refuse returns the reason why a module with these draws has no image, or nil if the list allows them all.
func Refuse(sites []Site, list []string) error {
	var names, entries []string
	for _, s := range sites {
		entry := strconv.Quote(s.entry())
		if !s.AllowedBy(list) && !slices.Contains(entries, entry) && len(entries) < maxShown {
			names = append(names, s.String())
			entries = append(entries, entry)
		}
	}
	if names == nil {
		return nil
	}
	for _, entry := range list {
		entries = append(entries, strconv.Quote(entry))
	}
	return fmt.Errorf("it draws random numbers while starting, which messages would share: %s; draw them in the handler, or, "+
		"if no message makes an id, key or nonce from them, set random_at_start = [%s]",
		strings.Join(names, ", "), strings.Join(entries, ", "))
}
