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

// program holds the syntax trees of the author's packages, and of the dependencies that import River or asynq.
type program struct {
	files     []*file
	constants map[string]constant // the package-level constants and variables, by IMPORTPATH.NAME
}

type file struct {
	*source
	pkg     *pkg
	imports map[string]string // the import paths, by the names that they have in this file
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

// localName returns the name under which a file refers to an import. declared is the name in the imported package's package
// clause, or "" if that name is unknown.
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

// nodes iterates over all syntax nodes of one type in the program, each with its file.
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

// name returns IMPORTPATH.NAME for an expression that names something in this package or in an imported package. For a field
// or a method, the result is .NAME.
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

// maxDepth limits how many constants text follows, because their definitions may form a cycle.
const maxDepth = 8

// text returns the value of a constant string expression, or "" if the value is unknown.
func (p *program) text(f *file, e ast.Expr, depth int) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value) // a number gives ""
		return text
	case *ast.CallExpr:
		if len(e.Args) == 1 && f.of(e.Fun) == "string" {
			return p.text(f, e.Args[0], depth)
		}
	case *ast.BinaryExpr:
		x := p.text(f, e.X, depth)
		y := p.text(f, e.Y, depth)
		if x != "" && y != "" {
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

// workers returns the libraries whose jobs the program runs. A library to which the program only sends jobs is not patched,
// and keeps using its own store.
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
