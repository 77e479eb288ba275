// Command apidiff prints the changes to the exported names between two trees of a module, one on each line. A line begins
// with "-" if the change can break a Go program, and otherwise with "+":
//
//	apidiff OLD NEW PATTERN
//
// It differs from golang.org/x/exp/cmd/apidiff in that types may move: from one internal package to another, or out of
// a public one if they leave an alias. It also compares the internal types behind aliases.
//
// It fails if a frozen package has a new name other than a field or method. A package is frozen if it is kept only for compatibility.
package main

import (
	"fmt"
	"go/types"
	"io"
	"log"
	"maps"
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
	if err := compare(os.Stdout, load(os.Args[1], os.Args[3]), load(os.Args[2], os.Args[3])); err != nil {
		log.Fatal("apidiff: ", err)
	}
}

// tree is one version of the module.
type tree struct {
	module string
	public map[string]*types.Package  // the packages that another module can import, by their paths
	frozen map[string]bool            // by the same paths
	hidden map[string]*types.TypeName // the types of the internal packages, by their full names
}

// compare prints the changes. It returns an error if a frozen package has new names.
func compare(out io.Writer, before, after *tree) error {
	follow(before.hidden, after.hidden)
	paths := slices.Sorted(maps.Keys(before.public))
	for _, path := range paths {
		if now := after.public[path]; now != nil {
			moveBack(before.public[path], now)
			adopt(before.public[path], now)
		}
	}
	paths = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(paths, maps.Keys(after.public)))))
	var refused []string
	for _, path := range paths { // one at a time, because the text of a change may name only an internal package
		for _, c := range apidiff.ModuleChanges(before.only(path), after.only(path)).Changes {
			sign := "-"
			if c.Compatible {
				sign = "+"
			}
			if _, err := fmt.Fprintln(out, sign, c.Message); err != nil {
				return err
			}
		}
		if after.frozen[path] {
			refused = append(refused, newNames(before.public[path], after.public[path])...)
		}
	}
	if len(refused) > 0 {
		return fmt.Errorf("frozen packages have new names:\n%s\n%s", strings.Join(refused, "\n"), frozenAdvice)
	}
	return nil
}

// only returns a module with one package of the tree. The module is empty if the tree lacks that package.
func (t *tree) only(path string) *apidiff.Module {
	m := &apidiff.Module{Path: t.module}
	if p := t.public[path]; p != nil {
		m.Packages = append(m.Packages, p)
	}
	return m
}

func isInternal(p *types.Package) bool {
	return p != nil && strings.Contains(p.Path()+"/", "/internal/")
}

func load(dir, pattern string) *tree {
	config := &packages.Config{Dir: dir, BuildFlags: []string{"-buildvcs=false"},
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedTypes | packages.NeedImports | packages.NeedModule}
	all, err := packages.Load(config, pattern)
	if err != nil {
		log.Fatal(err)
	}
	if packages.PrintErrors(all) > 0 || len(all) == 0 {
		log.Fatalf("%s: %s cannot be loaded", dir, pattern)
	}
	loaded := &tree{all[0].Module.Path, map[string]*types.Package{}, map[string]bool{}, map[string]*types.TypeName{}}
	for _, p := range all {
		scope := p.Types.Scope()
		if isInternal(p.Types) {
			for _, name := range scope.Names() {
				if t, ok := scope.Lookup(name).(*types.TypeName); ok {
					loaded.hidden[p.PkgPath+"."+name] = t
				}
			}
		} else if p.Name != "main" && len(p.GoFiles) > 0 { // a folder with tests alone cannot be imported
			loaded.public[p.PkgPath] = p.Types
			loaded.frozen[p.PkgPath] = isFrozen(p.GoFiles)
		}
	}
	return loaded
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

// adopt declares an internal type in the public package that has an alias for it in both trees. Otherwise apidiff would
// compare only the type's name, and not its fields and methods.
func adopt(old, now *types.Package) {
	for _, name := range old.Scope().Names() {
		if was, is := aliased(old, name), aliased(now, name); was != nil && is != nil {
			declare(was.Obj(), old, name, was)
			declare(is.Obj(), now, name, is)
		}
	}
}

// aliased returns the internal type for which a package exports an alias with the given name, or nil. It leaves out
// the instances of generic types, because they share one declaration.
func aliased(p *types.Package, name string) *types.Named {
	if alias, ok := p.Scope().Lookup(name).(*types.TypeName); ok && alias.Exported() {
		if t, ok := types.Unalias(alias.Type()).(*types.Named); ok && isInternal(t.Obj().Pkg()) && t.TypeArgs() == nil {
			return t
		}
	}
	return nil
}

func declare(t *types.TypeName, in *types.Package, name string, as types.Type) {
	*t = *types.NewTypeName(t.Pos(), in, name, as)
}
