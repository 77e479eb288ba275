// Package folders is the capability to use folders of the machine. Guests reach it through WASI and not through calls, so
// no tape can repeat it. os.Root keeps every path and link inside its folder.
package folders

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
)

// Key grants the capability. Its settings are the size written, and the lists read and write of Folder.String.
// If a folder is named through a link, the lists links, own and writable fill the fields of Grant that have those names.
const Key = "folders"

// DefaultWritten is the default of the setting written.
const DefaultWritten = "1GiB"

// Folder is a granted folder.
type Folder struct {
	Guest    string // where the handler sees it: a clean, absolute path
	Host     string // absolute, and without links; see Grant.target
	Writable bool
}

func (f Folder) String() string { return f.Guest + "=" + f.Host }

// Grant holds the settings of a handler's key.
type Grant struct {
	Folders []Folder // inner ones first
	Written uint64   // the most bytes in one run

	links    map[string]string // by Folder.Guest, the machine's path as it is configured, if that leads through a link
	own      []string          // the host's own files, which no link may come to reach
	writable []string          // the folders in which any handler may write, and so move a link
}

// GrantOf returns nil if there are no settings.
func GrantOf(s drivers.Settings) *Grant {
	if s == nil {
		return nil
	}
	g := &Grant{Written: bytesize.OfSetting(cmp.Or(s.Text("written"), DefaultWritten))}
	for _, key := range []string{"read", "write"} {
		for _, entry := range s.List(key) {
			guest, host, _ := strings.Cut(entry, "=")
			g.Folders = append(g.Folders, Folder{guest, host, key == "write"})
		}
	}
	g.links = map[string]string{}
	for _, entry := range s.List("links") {
		guest, named, _ := strings.Cut(entry, "=")
		g.links[guest] = named
	}
	g.own = s.List("own")
	g.writable = s.List("writable")
	slices.SortStableFunc(g.Folders, func(a, b Folder) int { return len(b.Guest) - len(a.Guest) })
	return g
}

// Lines returns "read PATH" or "write PATH" for each folder. g may be nil.
func (g *Grant) Lines() (lines []string) {
	if g == nil {
		return nil
	}
	for _, f := range g.Folders {
		if f.Writable {
			lines = append(lines, "write "+f.Guest)
		} else {
			lines = append(lines, "read "+f.Guest)
		}
	}
	return lines
}

// WritablePaths returns the machine's paths of the writable folders, both with and without their links. g may be nil.
func (g *Grant) WritablePaths() (paths []string) {
	if g == nil {
		return nil
	}
	for _, f := range g.Folders {
		if f.Writable {
			paths = append(paths, f.Host, g.named(f))
		}
	}
	return paths
}

// Place is a path in a granted folder.
type Place struct {
	Folder
	Name string // relative; "." is the folder itself
}

// Path returns the guest's path.
func (p Place) Path() string { return path.Join(p.Guest, p.Name) }

// Find returns the place of a guest's path, which is clean and absolute.
func (g *Grant) Find(name string) (Place, bool) {
	for _, f := range g.Folders {
		if rest, ok := strings.CutPrefix(name+"/", f.Guest+"/"); ok {
			return Place{f, path.Clean(rest)}, true
		}
	}
	return Place{}, false
}
