// Command portable checks that the module's packages compile for other systems: portable GOOS...
// It checks their tests too, except for Windows, where the tests do not run.
//
// It checks types, like the compiler, but generates no code and skips the function bodies of dependencies. That takes
// seconds, where `go build` takes minutes for each system.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// listed is a package as `go list` describes it.
type listed struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // for the packages that the standard library vendors
	DepOnly         bool
}

func main() {
	for _, system := range os.Args[1:] {
		if err := check(".", system); err != nil {
			fmt.Fprintf(os.Stderr, "portable: GOOS=%s: %v\n", system, err)
			os.Exit(1)
		}
		fmt.Printf("portable: all packages compile with GOOS=%s\n", system)
	}
}

// check returns the errors of the first package in dir that does not compile for a system.
func check(dir, system string) error {
	tests := fmt.Sprint("-test=", system != "windows")
	list := exec.Command("go", "list", "-deps", tests, "-json=ImportPath,Dir,GoFiles,ImportMap,DepOnly", "./...")
	list.Dir, list.Stderr = dir, os.Stderr
	list.Env = append(os.Environ(), "GOOS="+system, "GOARCH=amd64", "CGO_ENABLED=0")
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("go list: %w", err)
	}
	files, checked := token.NewFileSet(), map[string]*types.Package{}
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); { // each comes after its imports
		var p listed
		if err := packages.Decode(&p); err != nil {
			return fmt.Errorf("go list: %w", err)
		}
		if strings.HasSuffix(p.ImportPath, ".test") { // the generated main package of a test
			continue
		}
		if checked[p.ImportPath], err = p.check(files, checked); err != nil {
			return err
		}
	}
	return nil
}

func (p listed) check(files *token.FileSet, checked map[string]*types.Package) (*types.Package, error) {
	if p.ImportPath == "unsafe" {
		return types.Unsafe, nil
	}
	var parsed []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		parsed = append(parsed, file)
	}
	var all []error
	config := types.Config{
		IgnoreFuncBodies: p.DepOnly,
		Sizes:            types.SizesFor("gc", "amd64"),
		Importer:         imports{p.ImportMap, checked},
		Error:            func(err error) { all = append(all, err) },
	}
	result, _ := config.Check(p.ImportPath, files, parsed, nil) // its error is the first of all
	return result, errors.Join(all...)
}

// imports finds the packages that one package imports.
type imports struct {
	renamed map[string]string
	checked map[string]*types.Package
}

func (i imports) Import(path string) (*types.Package, error) {
	if to, ok := i.renamed[path]; ok {
		path = to
	}
	if p := i.checked[path]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("go list has not named %s", path)
}
