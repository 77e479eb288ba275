package rules_test

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// artifact is a committed file or folder that takes too long to build in a test. Its script writes the sums of the
// inputs and outputs to SHA256SUMS, in the script's folder.
type artifact struct {
	script string   // slash path from the root
	files  []string // patterns of the inputs and outputs, relative to the script; a folder stands for all its files
	except string   // a file that matches, but is no input
}

var artifacts = []artifact{
	{script: "abi/guest/javascript/engine/build.sh", files: []string{"build.sh", "*.[ch]", "*.js", "*.patch", "runtime.wasm"}},
	// The command adds compile.py and lib/ to a handler. They are not part of the interpreter.
	{script: "abi/guest/python/engine/build.sh", files: []string{"*.sh", "*.[ch]", "*.py", "sources.sha256", "*.wasm.gz"},
		except: "compile.py"},
	{script: "abi/guest/javascript/stdlib/build.sh", files: []string{"build.sh", "*.mjs", "package*.json", "src", "lib"}},
}

// The committed interpreters and the library for scripts were built from the sources beside them.
func TestBuiltFromSources(t *testing.T) {
	recipes, err := fs.Glob(os.DirFS(root), "abi/guest/python/native/*/recipe.sh")
	if err != nil || recipes == nil {
		t.Fatalf("found no recipes of Python's libraries: %v", err)
	}
	all := slices.Clone(artifacts)
	for _, recipe := range recipes { // ../build.sh runs it
		all = append(all, artifact{script: recipe, files: []string{"*"}, except: "SHA256SUMS"})
	}
	for _, a := range all {
		if changes := a.changes(t, os.DirFS(root)); changes != nil {
			t.Errorf("run %s, because these files differ from its last build: %s", a.script, strings.Join(changes, ", "))
		}
	}
}

func TestChangesOfArtifact(t *testing.T) {
	a := artifact{script: "a/build.sh", files: []string{"*.c", "../out"}, except: "tool.c"}
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	sums := fmt.Sprintf("%x  main.c\n%x  ../out/x/bin\n", sha256.Sum256([]byte("source")), sha256.Sum256([]byte("binary")))
	for want, change := range map[string]func(fstest.MapFS){
		"":                    func(f fstest.MapFS) { f["a/tool.c"], f["a/README"] = file(""), file("") },
		"a/main.c (changed)":  func(f fstest.MapFS) { f["a/main.c"] = file("other") },
		"out/x/bin (changed)": func(f fstest.MapFS) { f["out/x/bin"] = file("other") },
		"a/more.c (new)":      func(f fstest.MapFS) { f["a/more.c"] = file("") },
		"a/main.c (missing)":  func(f fstest.MapFS) { delete(f, "a/main.c") },
	} {
		tree := fstest.MapFS{"a/SHA256SUMS": file(sums), "a/main.c": file("source"), "out/x/bin": file("binary")}
		change(tree)
		if got := strings.Join(a.changes(t, tree), ", "); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// changes lists the files that are not as the script's last run left them.
func (a artifact) changes(t *testing.T, root fs.FS) (changes []string) {
	recorded, found := a.recordedSums(t, root), a.currentSums(t, root)
	for _, file := range slices.Sorted(maps.Keys(found)) {
		switch recorded[file] {
		case found[file]:
		case "":
			changes = append(changes, file+" (new)")
		default:
			changes = append(changes, file+" (changed)")
		}
		delete(recorded, file)
	}
	for _, file := range slices.Sorted(maps.Keys(recorded)) {
		changes = append(changes, file+" (missing)")
	}
	return changes
}

// beside returns the path from the root of a name that is relative to the script.
func (a artifact) beside(name string) string { return path.Join(path.Dir(a.script), name) }

func (a artifact) recordedSums(t *testing.T, root fs.FS) map[string]string {
	text, err := fs.ReadFile(root, a.beside("SHA256SUMS"))
	if err != nil {
		t.Fatalf("run %s: %v", a.script, err)
	}
	sums := map[string]string{}
	for line := range strings.Lines(string(text)) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		sums[a.beside(name)] = sum
	}
	return sums
}

func (a artifact) currentSums(t *testing.T, root fs.FS) map[string]string {
	sums := map[string]string{}
	add := func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || file == a.beside(a.except) {
			return err
		}
		content, err := fs.ReadFile(root, file)
		sums[file] = fmt.Sprintf("%x", sha256.Sum256(content))
		return err
	}
	for _, pattern := range a.files {
		matches, err := fs.Glob(root, a.beside(pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range matches {
			if err := fs.WalkDir(root, match, add); err != nil {
				t.Fatal(err)
			}
		}
	}
	return sums
}
