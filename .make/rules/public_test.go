package rules_test

import (
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

// meantForUsers has the packages that other programs should import, besides the drivers and the SDK for Go.
var meantForUsers = []string{"abi", "abi/guest", "drivers", "drivers/drivertest", "drivers/pgdriver/pgcause",
	"host", "host/admin", "host/bundle", "host/command", "host/config"}

// publicPackages returns the first sentence of each package that other modules can import, by its folder.
func publicPackages(t *testing.T) map[string]string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}} {{.Doc}}{{end}}`, "./...")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil || len(out) == 0 {
		t.Fatalf("go list printed %q: %v", out, err)
	}
	docs := map[string]string{}
	for line := range strings.Lines(string(out)) {
		if pkg, doc, _ := strings.Cut(strings.TrimPrefix(line, module+"/"), " "); !strings.Contains(pkg, "/internal/") {
			docs[pkg] = doc
		}
	}
	return docs
}

func isFrozen(doc string) bool { return strings.Contains(doc, "is kept only for compatibility") }

// frozenPackages returns the folders of the packages that are kept only for compatibility.
func frozenPackages(t *testing.T) map[string]bool {
	t.Helper()
	frozen := map[string]bool{}
	for pkg, doc := range publicPackages(t) {
		frozen[pkg] = isFrozen(doc)
	}
	if !frozen["host/engine"] {
		t.Fatal("host/engine is not among the frozen packages")
	}
	return frozen
}

// A package that other modules can import is either meant for them, or says in its first line that it is not.
func TestPublicPackages(t *testing.T) {
	for pkg, doc := range publicPackages(t) {
		isDriver := path.Dir(pkg) == "drivers" && strings.HasSuffix(pkg, "driver")
		if meant := slices.Contains(meantForUsers, pkg) || isDriver || under(pkg, "abi/guest/go"); meant == isFrozen(doc) {
			t.Errorf("%s is meant for users: %t, but its documentation begins with %q; a new package belongs below internal", pkg, meant, doc)
		}
	}
}

// A frozen package can get no new name, so the product must not be built on one. Tests and their helpers may import them, because
// those outside host cannot import host/internal. So may the handlers for the tests of conformance.
func TestProductImportsNoFrozenPackage(t *testing.T) {
	frozen := frozenPackages(t)
	for _, s := range sources(t) {
		dir := path.Dir(s.file)
		if strings.HasSuffix(s.file, "_test.go") || strings.HasSuffix(dir, "test") || under(dir, "abi/guest/conformance") {
			continue
		}
		for _, imp := range s.imports {
			if frozen[strings.TrimPrefix(imp, module+"/")] {
				t.Errorf("%s imports %s, which is kept only for compatibility; import the package that its aliases stand for", s.file, imp)
			}
		}
	}
}
