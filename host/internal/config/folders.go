package config

import (
	"errors"
	"fmt"
	"maps"
	"os"
	slashed "path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

const exampleFolder = "/srv/uploads"

// grantFolders reads folders = { read = [...], write = [...] }.
func (h *Handler) grantFolders(n Node) {
	var read, write []string
	var written uint64
	var links []string
	folder := func(entry string) (string, error) {
		f, named, err := n.folder(entry)
		if err == nil && named != f.Host {
			links = append(links, folders.Folder{Guest: f.Guest, Host: named}.String())
		}
		return f.String(), err
	}
	before := len(n.issues)
	n.Table(Fields{
		"read":    List(&read, exampleFolder, folder),
		"write":   List(&write, exampleFolder, folder),
		"written": Size(&written, 1<<10, 1<<60),
	})
	if len(n.issues) > before {
		return
	}
	if len(read)+len(write) == 0 {
		n.Fail("lists no folder; write folders = { read = [%q] }, or remove it", exampleFolder)
	}
	settings := drivers.Settings{"read": read, "write": write, "written": folders.DefaultWritten}
	if written > 0 {
		settings["written"] = FormatSize(written)
	}
	if links != nil {
		settings["links"] = links
	}
	if h.Grants == nil {
		h.Grants = map[string]drivers.Settings{}
	}
	h.Grants[folders.Key] = settings
}

// folder reads PATH, or the handler's path and the machine's with "=" between them. named is the machine's path
// before its links are followed.
func (n Node) folder(entry string) (f folders.Folder, named string, err error) {
	guest, host, differs := strings.Cut(entry, "=")
	if !differs {
		host = guest
	}
	guest = slashed.Join("/", filepath.ToSlash(guest))
	if guest == "/" || host == "" || strings.ContainsAny(guest, "\n\x00") {
		return f, "", errors.New(`is not a folder below the handler's root; write one such as "/srv/uploads" or "/media=/srv/uploads"`)
	}
	named, err = filepath.Abs(within(n.dir, host))
	if err == nil {
		host, err = filepath.EvalSymlinks(named)
	}
	if err != nil && !n.needed() {
		n.lack("%v", err)
		return folders.Folder{Guest: guest, Host: named}, named, nil
	}
	if err != nil {
		return f, "", fmt.Errorf("cannot be used: %w; make the folder first", err)
	}
	if info, err := os.Stat(host); err != nil || !info.IsDir() {
		return f, "", errors.New("is not a folder; grant the folder that has the file")
	}
	return folders.Folder{Guest: guest, Host: host}, named, nil
}

// checkFolders refuses grants that reach the host's own files, or that another key contradicts.
func (c *Config) checkFolders(root Node) {
	for _, job := range slices.Sorted(maps.Keys(c.Handlers)) {
		h, n := c.Handlers[job], root.Key("handlers", job, folders.Key)
		grant := folders.GrantOf(h.Grants[folders.Key])
		if grant == nil {
			continue
		}
		if h.Durable != nil || h.Record != nil {
			n.Fail("does not work with durable or record, because a run that is repeated would find other files; " +
				"move that work to another job, and send it a message")
		}
		own := c.ownFiles(root.named)
		settings := h.Grants[folders.Key]
		if settings["links"] != nil { // runs repeat these checks when a link leads elsewhere
			settings["own"] = own
			settings["writable"] = c.writableFolders()
		}
		for i, f := range grant.Folders {
			reached := folders.Overlap(f.Host, own)
			if reached != "" {
				n.Fail("%s gives access to the host's own files (%s); grant a folder that has only the handler's", f.Host, reached)
			}
			for j, other := range grant.Folders {
				if j < i && other.Guest == f.Guest {
					n.Fail("has %s twice; write includes reading", f.Guest)
				} else if other.Guest != f.Guest && other.Writable && !f.Writable && folders.Holds(other.Host, f.Host) {
					n.Fail("%s cannot be read-only, because the handler may write in %s; move it out", f.Host, other.Host)
				}
			}
		}
	}
}

// writableFolders returns the machine's folders in which any handler may write, both through their links and without them.
func (c *Config) writableFolders() (paths []string) {
	for _, h := range c.Handlers {
		paths = append(paths, folders.GrantOf(h.Grants[folders.Key]).WritablePaths()...)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// ownFiles returns the files and folders that hold the host's secrets, data or code. named are the configuration's paths.
func (c *Config) ownFiles(named []string) []string {
	own := append([]string{c.File, filepath.Join(c.Dir, DotEnv), c.Data, c.Plugins, "/proc", "/sys"}, named...)
	if program, err := os.Executable(); err == nil {
		own = append(own, program)
	}
	if cache, err := os.UserCacheDir(); err == nil { // hosts load machine code from there
		own = append(own, filepath.Join(cache, "guesthand"))
	}
	if cache := os.Getenv("GUESTHAND_CACHE"); cache != "" {
		own = append(own, cache)
	}
	return own
}
