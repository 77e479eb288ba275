// Command apidiff prints the changes between two trees of a module that can break a Go program, one on each line:
//
//	apidiff OLD NEW PATTERN
//
// It differs from golang.org/x/exp/cmd/apidiff in one way: a type may move to another package if it leaves an alias.
package main

import (
	"fmt"
	"go/types"
	"log"
	"os"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 4 {
		log.Fatal("usage: apidiff OLD NEW PATTERN")
	}
	before, after := load(os.Args[1], os.Args[3]), load(os.Args[2], os.Args[3])
	for _, old := range before.Packages {
		for _, now := range after.Packages {
			if old.Path() == now.Path() {
				moveBack(old, now)
			}
		}
	}
	for _, c := range apidiff.ModuleChanges(before, after).Changes {
		if !c.Compatible {
			fmt.Println("-", c.Message)
		}
	}
}

// load returns the packages that another module can import.
func load(dir, pattern string) *apidiff.Module {
	config := &packages.Config{Dir: dir, BuildFlags: []string{"-buildvcs=false"},
		Mode: packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedModule}
	all, err := packages.Load(config, pattern)
	if err != nil {
		log.Fatal(err)
	}
	if packages.PrintErrors(all) > 0 || len(all) == 0 {
		log.Fatalf("%s: %s cannot be loaded", dir, pattern)
	}
	m := &apidiff.Module{Path: all[0].Module.Path}
	for _, p := range all {
		if p.Name != "main" && !strings.Contains(p.PkgPath+"/", "/internal/") {
			m.Packages = append(m.Packages, p.Types)
		}
	}
	return m
}

// moveBack declares each type that has left a package there again, under the name of its alias. apidiff then compares its
// fields and methods. Unexported types that have gone with it follow.
func moveBack(old, now *types.Package) {
	went := map[*types.Package]bool{}
	for _, name := range old.Scope().Names() {
		was, _ := old.Scope().Lookup(name).(*types.TypeName)
		alias, _ := now.Scope().Lookup(name).(*types.TypeName)
		if was == nil || was.IsAlias() || alias == nil || !alias.IsAlias() {
			continue
		}
		if moved, ok := types.Unalias(alias.Type()).(*types.Named); ok && moved.Obj().Pkg() != nil {
			went[moved.Obj().Pkg()] = true
			declare(moved.Origin().Obj(), now, name, moved.Origin())
			declare(alias, now, name, moved.Origin())
		}
	}
	for p := range went {
		for _, name := range p.Scope().Names() {
			if t, ok := p.Scope().Lookup(name).(*types.TypeName); ok && !t.Exported() && old.Scope().Lookup(name) != nil {
				declare(t, now, name, t.Type())
			}
		}
	}
}

func declare(t *types.TypeName, in *types.Package, name string, as types.Type) {
	*t = *types.NewTypeName(t.Pos(), in, name, as)
}
