// Command apidiff prints the changes to the exported names between two trees of a module, one on each line. A line begins
// with "-" if the change can break a Go program, and otherwise with "+":
//
//	apidiff OLD NEW PATTERN
//
// It differs from golang.org/x/exp/cmd/apidiff in that types may move: from one internal package to another, or out of
// a public one if they leave an alias.
package main

import (
	"fmt"
	"go/types"
	"log"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 4 {
		log.Fatal("usage: apidiff OLD NEW PATTERN")
	}
	before, hiddenBefore := load(os.Args[1], os.Args[3])
	after, hiddenAfter := load(os.Args[2], os.Args[3])
	follow(hiddenBefore, hiddenAfter)
	for _, old := range before.Packages {
		for _, now := range after.Packages {
			if old.Path() == now.Path() {
				moveBack(old, now)
			}
		}
	}
	for _, c := range apidiff.ModuleChanges(before, after).Changes {
		if c.Compatible {
			fmt.Println("+", c.Message)
		} else {
			fmt.Println("-", c.Message)
		}
	}
}

// load returns the packages that another module can import, and the types of the internal ones by their full names.
func load(dir, pattern string) (*apidiff.Module, map[string]*types.TypeName) {
	config := &packages.Config{Dir: dir, BuildFlags: []string{"-buildvcs=false"},
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedTypes | packages.NeedImports | packages.NeedModule}
	all, err := packages.Load(config, pattern)
	if err != nil {
		log.Fatal(err)
	}
	if packages.PrintErrors(all) > 0 || len(all) == 0 {
		log.Fatalf("%s: %s cannot be loaded", dir, pattern)
	}
	m := &apidiff.Module{Path: all[0].Module.Path}
	hidden := map[string]*types.TypeName{}
	for _, p := range all {
		scope := p.Types.Scope()
		if strings.Contains(p.PkgPath+"/", "/internal/") {
			for _, name := range scope.Names() {
				if t, ok := scope.Lookup(name).(*types.TypeName); ok {
					hidden[p.PkgPath+"."+name] = t
				}
			}
		} else if p.Name != "main" && len(p.GoFiles) > 0 { // a folder with tests alone cannot be imported
			m.Packages = append(m.Packages, p.Types)
		}
	}
	return m, hidden
}

// follow declares each internal type that has moved in its old package again, because apidiff knows such a type only by
// its path. It has moved if a new type has its name and all its exported members.
func follow(before, after map[string]*types.TypeName) {
	for oldName, was := range before {
		if after[oldName] != nil {
			continue
		}
		for newName, now := range after {
			if before[newName] == nil && now.Name() == was.Name() && keepsMembers(was.Type(), now.Type()) {
				declare(now, was.Pkg(), was.Name(), now.Type())
			}
		}
	}
}

func keepsMembers(was, now types.Type) bool {
	kept := members(now)
	return !slices.ContainsFunc(members(was), func(m string) bool { return !slices.Contains(kept, m) })
}

// members describes a type's exported fields and methods, and its underlying type. It leaves out package names.
func members(t types.Type) (all []string) {
	short := func(t types.Type) string { return types.TypeString(t, func(*types.Package) string { return "" }) }
	add := func(o types.Object) {
		if o.Exported() {
			all = append(all, o.Name()+" "+short(o.Type()))
		}
	}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			add(field)
		}
	} else {
		all = append(all, short(t.Underlying()))
	}
	for method := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		add(method.Obj())
	}
	return all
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
