package folders

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// maxLinks is how many links one path may lead through, as on Linux.
const maxLinks = 40

// target returns where a folder is now. If the configuration names the folder through a link, a deploy tool may have pointed
// that link elsewhere. The new target must pass the checks that the first target has passed in the configuration.
func (g *Grant) target(f Folder) (string, error) {
	named := g.links[f.Guest]
	if named == "" {
		return f.Host, nil
	}
	dir, err := filepath.EvalSymlinks(named)
	if err != nil || dir == f.Host {
		return dir, err
	}
	if own := Overlap(dir, g.own); own != "" {
		return "", fmt.Errorf("its link now leads to %s, which gives access to the host's own files (%s)", dir, own)
	}
	if g.movable(named, dir) {
		return "", errors.New("its link has changed, and a handler may have moved it; reload the configuration if that is right")
	}
	for _, other := range g.Folders {
		readOnly, writable := dir, g.named(other)
		if f.Writable {
			readOnly, writable = writable, readOnly
		}
		if other.Writable != f.Writable && Holds(writable, readOnly) {
			return "", fmt.Errorf("its link now leads to %s, so the handler could write in the read-only %s", dir, readOnly)
		}
	}
	return dir, nil
}

// named returns the machine's path of a folder as the configuration has it, with its links.
func (g *Grant) named(f Folder) string {
	if link := g.links[f.Guest]; link != "" {
		return link
	}
	return f.Host
}

// movable reports whether a handler may have chosen that a path leads to dir. It follows the path once more, and notes each link
// as it does so. A separate search for links could miss one that a handler has moved in and out again meanwhile.
func (g *Grant) movable(named, dir string) bool {
	if len(g.writable) == 0 {
		return false
	}
	var w walk
	if w.follow(named) != dir || len(w.linkFolders) > maxLinks {
		return true
	}
	return slices.ContainsFunc(g.writable, func(writable string) bool {
		return slices.ContainsFunc(w.linkFolders, func(folder string) bool { return Holds(writable, folder) })
	})
}

// walk follows the links of a path.
type walk struct {
	linkFolders []string // for each link so far, the folder that contains it
}

// follow returns an absolute path without its links. It stops following them when it has met more than maxLinks.
func (w *walk) follow(name string) string {
	if filepath.Dir(name) == name {
		return name
	}
	dir := w.follow(filepath.Dir(name))
	name = filepath.Join(dir, filepath.Base(name))
	target, err := os.Readlink(name)
	if err != nil || len(w.linkFolders) > maxLinks { // an error means that it is not a link
		return name
	}
	w.linkFolders = append(w.linkFolders, dir)
	if !filepath.IsAbs(target) {
		target = filepath.Join(dir, target)
	}
	return w.follow(filepath.Clean(target))
}

// Overlap returns the first of the paths that is in a folder or contains the folder, or "".
func Overlap(folder string, paths []string) string {
	for _, name := range paths {
		if name != "" && (Holds(folder, name) || Holds(name, folder)) {
			return name
		}
	}
	return ""
}

// Holds reports whether a path leads through a folder, as it is written or after its links. The path need not exist.
func Holds(folder, name string) bool {
	want, err := os.Stat(folder)
	if err != nil {
		return false
	}
	name, err = filepath.Abs(name)
	if err != nil {
		return true // the working directory is gone, so it cannot be ruled out
	}
	for {
		if info, err := os.Stat(name); err == nil && os.SameFile(info, want) {
			return true
		}
		if target, err := filepath.EvalSymlinks(name); err == nil && target != name && Holds(folder, target) {
			return true
		}
		if filepath.Dir(name) == name {
			return false
		}
		name = filepath.Dir(name)
	}
}
