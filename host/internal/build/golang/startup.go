package golang

import (
	"go/ast"
	"go/token"
	"path"
	"slices"
)

// calledAtStart returns those of a package's functions that its own initialization can reach, through its functions init and the
// values of its variables. It follows names within the package, so it can miss a call from another package, and name a call
// that a condition prevents.
func calledAtStart(files []*source, functions []string) (called []string) {
	declarations := map[string][]ast.Node{} // of functions and methods, by their names without a receiver
	var pending []ast.Node
	for _, s := range files {
		for _, declaration := range s.Decls {
			switch d := declaration.(type) {
			case *ast.FuncDecl:
				if d.Body != nil {
					declarations[d.Name.Name] = append(declarations[d.Name.Name], d.Body)
				}
			case *ast.GenDecl:
				if d.Tok == token.VAR {
					pending = append(pending, d)
				}
			}
		}
	}
	pending = append(pending, declarations["init"]...)
	reached := map[string]bool{}
	for len(pending) > 0 {
		root := pending[0]
		pending = pending[1:]
		for name := range calledNames(root) {
			if !reached[name] {
				reached[name] = true
				pending = append(pending, declarations[name]...)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(functions), func(name string) bool { return !reached[path.Ext("." + name)[1:]] })
}

// calledNames returns the names of the functions and methods that running some code calls. A function literal only counts if it is
// called where it stands.
func calledNames(code ast.Node) map[string]bool {
	names := map[string]bool{}
	called := map[ast.Node]bool{}
	ast.Inspect(code, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit:
			return called[n]
		case *ast.CallExpr:
			called[n.Fun] = true
			switch f := n.Fun.(type) {
			case *ast.Ident:
				names[f.Name] = true
			case *ast.SelectorExpr:
				names[f.Sel.Name] = true
			}
		}
		return true
	})
	return names
}
