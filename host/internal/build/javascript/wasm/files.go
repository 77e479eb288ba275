package wasm

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// file describes a .wasm file that the script can read with node:fs or fetch.
type file struct {
	Digest string `json:"digest"`
	Size   int    `json:"size"`
	Path   string `json:"path"`
	By     string `json:"by"` // the source file that names the .wasm file
}

// named matches the path of a .wasm file at the end of a piece of code. The path may be written in parts, as in join("lib",
// "a.wasm").
var named = lazy.Regexp("[\"'`}](?:file://)?((?:[\\w@.+/-]+\", \")*[\\w@.+/-]+\\.wasm)[\"'`]$")

const (
	maxPath = 300
	// maxSearched limits how many files search visits while it looks for a base name.
	maxSearched = 20_000
)

// findFiles adds the files that the code names, and those that the author has listed.
func (f *Finder) findFiles(s guest.Script) error {
	for _, at := range offsets(s.Code, ".wasm") {
		end := min(at+len(`.wasm"`), len(s.Code))
		match := named.FindSubmatch(s.Code[max(0, at-maxPath):end])
		by := sourceAt(s, at)
		// A path before an opening parenthesis is no file name in the code: esbuild names the method that wraps an imported
		// file after that file's path.
		if match == nil || f.isLeftOut(by) || bytes.HasPrefix(s.Code[end:], []byte("(")) {
			continue
		}
		written := strings.ReplaceAll(string(match[1]), `", "`, "/")
		for _, name := range f.locate(written, filepath.Join(f.Dir, by)) {
			if err := f.addFile(name, written, by); err != nil {
				return err
			}
		}
	}
	for _, pattern := range f.Listed {
		if err := f.addListed(pattern); err != nil {
			return fmt.Errorf(`package.json: "wasm": %w`, err)
		}
	}
	return nil
}

func (f *Finder) addListed(pattern string) error {
	if strings.HasPrefix(pattern, "!") {
		return nil
	}
	names, err := filepath.Glob(filepath.Join(f.Project, pattern))
	if err != nil {
		return fmt.Errorf("%s: %w", pattern, err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !f.MayEmbed(name, true) })
	if len(names) == 0 {
		return fmt.Errorf("no file in %s matches %s", f.Project, pattern)
	}
	for _, name := range names {
		if err := f.addFile(name, "", ""); err != nil {
			return err
		}
	}
	return nil
}

func (f *Finder) addFile(name, written, by string) error {
	wasm, err := bounded.Module.Read(name)
	if err != nil {
		return err
	}
	// Take only real WebAssembly, so that a package cannot get other files of this machine. Also skip guesthand's script
	// modules, so that a script does not contain its own previous build.
	if _, isScript := guest.ScriptOf(wasm); isScript || !bytes.HasPrefix(wasm, []byte("\x00asm")) {
		return nil
	}
	from, err := filepath.Rel(f.Project, name)
	if err != nil {
		return err
	}
	from = filepath.ToSlash(from)
	digest := f.add(module{wasm: wasm, from: from})
	embedded := file{digest, len(wasm), path.Join("/", from), by}
	written = path.Join("/", written)
	// The written path begins above the project.
	if len(written) > len(embedded.Path) && strings.HasSuffix(filepath.ToSlash(name), written) {
		embedded.Path = written
	}
	if !slices.Contains(f.index.Files, embedded) {
		f.index.Files = append(f.index.Files, embedded)
	}
	return nil
}

// locate returns the files that a path in a source file may refer to. The code decides only at run time what the path is
// relative to, so locate tries the likely folders and then searches for the base name.
func (f *Finder) locate(written, source string) []string {
	root := f.PackageOf(source)
	root = cmp.Or(root, f.Project)
	places := []string{filepath.Dir(source), root, f.Project, filepath.Dir(f.Dir)}
	for dir := source; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		places = append(places, filepath.Join(filepath.Dir(dir), "node_modules"))
	}
	if filepath.IsAbs(written) {
		places = append(places, "")
	}
	for _, dir := range places {
		name := filepath.Join(dir, written)
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() && f.MayEmbed(name, false) {
			return []string{name}
		}
	}
	return slices.DeleteFunc(search(root, path.Base(written)), func(name string) bool { return !f.MayEmbed(name, false) })
}

// search returns the files with the base name last below a folder. It skips hidden folders, other packages, and folders that
// it cannot read.
func search(root, last string) (found []string) {
	seen := 0
	visit := func(name string, entry fs.DirEntry, err error) error {
		seen++
		switch {
		case seen > maxSearched:
			return fs.SkipAll
		case err != nil, name == root:
		case entry.IsDir() && (entry.Name() == "node_modules" || entry.Name()[0] == '.'):
			return fs.SkipDir
		case entry.Name() == last && entry.Type().IsRegular():
			found = append(found, name)
		}
		return nil
	}
	_ = filepath.WalkDir(root, visit) // visit returns no error
	return found
}
