package rules_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

// layer is a folder of host/internal, with the packages for other programs that have the same place.
type layer struct {
	name   string
	public []string
}

// layers has the order from the bottom up. A package imports only its own layer and lower ones. Tests and their helpers, whose names
// end in test, may import any.
var layers = []layer{
	{"base", nil},
	{"store", nil},
	{"sandbox", nil},
	{"ledger", nil},
	{"config", nil},
	{"pipeline", nil},
	{"fleet", nil},
	{"features", nil},
	{"operations", []string{"config"}},
	{"build", []string{"bundle"}},
	{"host", []string{"."}},
	{"admin", []string{"admin"}},
}

// folders is how many of the layers are folders of host/internal.
const folders = 10

// layerOf returns the index in layers of a package of the host, or -1.
func layerOf(dir string) int {
	top := strings.Split(dir+"/.", "/")[1]
	return slices.IndexFunc(layers, func(l layer) bool { return under(dir, "host/internal/"+l.name) || slices.Contains(l.public, top) })
}

// TestImports holds the order, which needs a place for every package.
func TestEveryPackageHasALayer(t *testing.T) {
	frozen := frozenPackages(t)
	for _, s := range sources(t) {
		dir := path.Dir(s.file)
		if place := layerOf(dir); inHost(dir) && !frozen[dir] && (place < 0 || (under(dir, "host/internal") && place >= folders)) {
			t.Errorf("%s is in no layer; move it into one of the folders that ARCHITECTURE.md lists", s.file)
		}
	}
}

func TestArchitectureShowsTheLayers(t *testing.T) {
	text := read(t, "ARCHITECTURE.md")
	if words := len(strings.Fields(text)); words > 2500 {
		t.Errorf("ARCHITECTURE.md has %d words, and the most is 2,500; details belong in the packages' comments", words)
	}
	for _, l := range layers[:folders] {
		var found bool
		if _, text, found = strings.Cut(text, fmt.Sprintf("\n| `%s` |", l.name)); !found {
			t.Fatalf("ARCHITECTURE.md lacks the layer %s, or has it in another place", l.name)
		}
		row, _, _ := strings.Cut(text, "\n")
		if got, want := strings.Trim(strings.Split(row, "|")[1], " `"), strings.Join(l.public, "`, `"); got != want {
			t.Errorf("ARCHITECTURE.md gives the layer %s the public packages %q, want %q", l.name, got, want)
		}
	}
}

// Listing the features' folder shows the features, and each has tests of its own.
func TestEachFolderOfFeaturesIsATestedFeature(t *testing.T) {
	list, tested := read(t, features+"/features.go"), map[string]bool{}
	for _, s := range sources(t) {
		if rest, ok := strings.CutPrefix(s.file, features+"/"); ok && strings.Contains(rest, "/") {
			name, file, _ := strings.Cut(rest, "/")
			tested[name] = tested[name] || (strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "/"))
		}
	}
	for name, hasTests := range tested {
		if listed := strings.Contains(list, "\t"+name+".Feature,"); !listed || !hasTests {
			t.Errorf("%s/%s is in features.All: %t, and has tests: %t; want both", features, name, listed, hasTests)
		}
	}
}
