package golang

import (
	"go/ast"
	"go/token"
	"iter"
	"path"
	"slices"
	"strconv"
	"strings"
)

// program is the syntax of the author's packages, and of other modules' packages that import a library.
type program struct {
	files     []*file
	constants map[string]constant // by PATH.NAME
}

type file struct {
	*source
	pkg     *pkg
	imports map[string]string // paths by their local names
}

type constant struct {
	file  *file
	value ast.Expr
}

func (b *builder) readProgram(packages []*pkg) (*program, error) {
	all := &program{constants: map[string]constant{}}
	names := map[string]string{}
	for _, p := range packages {
		if p.Name != "" {
			names[p.ImportPath] = p.Name
		}
		uses := func(l *library) bool { return slices.Contains(p.Imports, l.path) && p.Module.Path != l.path }
		if !b.isOwn(p) && !slices.ContainsFunc(libraries, uses) {
			continue
		}
		sources, err := b.sources(p)
		if err != nil {
			return nil, err
		}
		for _, s := range sources {
			f := &file{source: s, pkg: p, imports: map[string]string{}}
			for _, spec := range s.Imports {
				f.imports[localName(spec, names[importPath(spec)])] = importPath(spec)
			}
			all.add(f)
		}
	}
	return all, nil
}

func importPath(spec *ast.ImportSpec) string { return strings.Trim(spec.Path.Value, "\"`") }

// localName returns the name of an import. declared is the package's own, if it is known.
func localName(spec *ast.ImportSpec, declared string) string {
	switch {
	case spec.Name != nil:
		return spec.Name.Name
	case declared != "":
		return declared
	}
	return path.Base(importPath(spec))
}

func (p *program) add(f *file) {
	p.files = append(p.files, f)
	for _, d := range f.Decls {
		if group, ok := d.(*ast.GenDecl); ok && (group.Tok == token.CONST || group.Tok == token.VAR) {
			for _, spec := range group.Specs {
				v := spec.(*ast.ValueSpec)
				for i := range min(len(v.Names), len(v.Values)) {
					p.constants[f.name(v.Names[i])] = constant{f, v.Values[i]}
				}
			}
		}
	}
}

// nodes returns all nodes of one type.
func nodes[T ast.Node](p *program) iter.Seq2[*file, T] {
	return func(yield func(*file, T) bool) {
		for _, f := range p.files {
			for n := range ast.Preorder(f.File) {
				if typed, ok := n.(T); ok && !yield(f, typed) {
					return
				}
			}
		}
	}
}

// name returns PATH.NAME for a name of this package or an imported one. For a field or method, the path is empty.
func (f *file) name(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return f.pkg.ImportPath + "." + e.Name
	case *ast.StarExpr:
		return f.name(e.X)
	case *ast.SelectorExpr:
		return f.imports[f.of(e.X)] + "." + e.Sel.Name
	}
	return ""
}

// maxDepth bounds a chain of constants, which may be a cycle.
const maxDepth = 8

// text returns the value of a string constant, or "".
func (p *program) text(f *file, e ast.Expr, depth int) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value) // "" for a number
		return text
	case *ast.CallExpr:
		if len(e.Args) == 1 && f.of(e.Fun) == "string" {
			return p.text(f, e.Args[0], depth)
		}
	case *ast.BinaryExpr:
		if x, y := p.text(f, e.X, depth), p.text(f, e.Y, depth); x != "" && y != "" {
			return x + y
		}
	}
	if c, ok := p.constants[f.name(e)]; ok && depth < maxDepth {
		return p.text(c.file, c.value, depth+1)
	}
	return ""
}

func (p *program) exportsHandle() bool {
	return slices.ContainsFunc(p.files, func(f *file) bool { return strings.Contains(f.text, "\n//go:wasmexport handle") })
}

// workers returns the libraries whose jobs the program runs. One to which it only sends keeps its own store.
func (p *program) workers() (found []*library) {
	for f, e := range nodes[*ast.SelectorExpr](p) {
		for _, l := range libraries {
			if slices.Contains(l.starts, e.Sel.Name) && f.imports[f.of(e.X)] == l.path && !slices.Contains(found, l) {
				found = append(found, l)
			}
		}
	}
	return found
}
