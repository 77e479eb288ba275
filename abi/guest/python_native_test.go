package guest

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"maps"
	"path"
	"strings"
	"testing"
)

// The interpreter has every symbol that one of the committed libraries needs.
func TestLibrariesLink(t *testing.T) {
	files, err := fs.Glob(Files, "python/native/*/*.zip")
	if err != nil || files == nil {
		t.Fatalf("found no libraries: %v", err)
	}
	for _, file := range files {
		wheel, err := zip.OpenReader(file)
		if err != nil {
			t.Fatal(err)
		}
		defer wheel.Close()
		for _, f := range wheel.File {
			if path.Ext(f.Name) != ".so" {
				continue
			}
			m, _, err := pythonModule(wheel, f.Name, false)
			if err != nil || !m.isLibrary() {
				t.Fatalf("%s: %s is not a library (%v)", file, f.Name, err)
			}
			if _, err := pythonRuntimeFor([]PythonModule{m}); err != nil {
				t.Errorf("%s: %v", file, err)
			}
		}
	}
}

// A caller of Python that only names Pillow's machine code gets all of Pillow, and no other library.
func TestPillowIsSupplied(t *testing.T) {
	wasm, err := Python([]PythonModule{{Name: "h", File: "h.py"}, {Name: "PIL._imaging", File: "PIL/_imaging.so", Binary: true}})
	if err != nil {
		t.Fatal(err)
	}
	if version := maps.Collect(sections(wasm))["py.PIL._version"]; !strings.Contains(string(version), "11.1.0") {
		t.Errorf("PIL._version is %q, want 11.1.0", version)
	}
	for text, want := range map[string]bool{"Bogus Huffman table": true, "SQLite format 3": false} {
		if got := bytes.Contains(wasm, []byte(text)); got != want {
			t.Errorf("the module has %q: %t, want %t", text, got, want)
		}
	}
}
