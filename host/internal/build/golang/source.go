package golang

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// source is a parsed file with its pending edits. An edit never changes the line numbers of the code that follows.
type source struct {
	*ast.File
	path, text string
	positions  *token.File
	edits      map[token.Pos]edit // by the position at which each edit begins
}

type edit struct {
	end  token.Pos
	text string
}

// parse returns as much of a file's syntax tree as the parser can read. It ignores syntax errors, because the compiler
// reports them later.
func parse(path, text string) *source {
	set := token.NewFileSet()
	tree, _ := parser.ParseFile(set, path, text, parser.SkipObjectResolution)
	return &source{File: tree, path: path, text: text, positions: set.File(tree.FileStart), edits: map[token.Pos]edit{}}
}

// sources parses the files of a package.
func (o *overlay) sources(p *pkg) (all []*source, _ error) {
	for _, name := range p.GoFiles {
		file := filepath.Join(p.Dir, name)
		text, err := o.read(file)
		if err != nil {
			return nil, err
		}
		all = append(all, parse(file, text))
	}
	return all, nil
}

// save applies the pending edits, and puts the edited files into the overlay. An edit that lies inside another edit is
// dropped.
func (o *overlay) save(files []*source) error {
	for _, s := range files {
		if len(s.edits) == 0 {
			continue
		}
		var b strings.Builder
		done := s.FileStart
		for _, start := range slices.Sorted(maps.Keys(s.edits)) {
			if start >= done {
				b.WriteString(s.between(done, start) + s.edits[start].text)
				done = s.edits[start].end
			}
		}
		if err := o.put(s.path, b.String()+s.between(done, s.FileEnd)); err != nil {
			return err
		}
	}
	return nil
}

func (s *source) between(start, end token.Pos) string {
	return s.text[s.positions.Offset(start):s.positions.Offset(end)]
}

func (s *source) of(n ast.Node) string { return s.between(n.Pos(), n.End()) }

func (s *source) replace(n ast.Node, text string) {
	missing := strings.Count(s.of(n), "\n") - strings.Count(text, "\n")
	s.edits[n.Pos()] = edit{n.End(), text + strings.Repeat("\n", max(0, missing))}
}

func (s *source) insert(at token.Pos, text string) { s.edits[at] = edit{at, s.edits[at].text + text} }

func (s *source) functions() (all []*ast.FuncDecl) {
	for _, d := range s.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			all = append(all, f)
		}
	}
	return all
}

// fullName returns NAME for a function, and TYPE.NAME for a method.
func fullName(f *ast.FuncDecl) string {
	if f.Recv != nil && len(f.Recv.List) > 0 {
		for n := range ast.Preorder(f.Recv.List[0].Type) {
			if receiver, ok := n.(*ast.Ident); ok {
				return receiver.Name + "." + f.Name.Name
			}
		}
	}
	return f.Name.Name
}

// refusing returns the source of a function that has the signature of f and always fails. The function returns an error if
// its results include one, and panics otherwise.
func (s *source) refusing(f *ast.FuncDecl, why string) string {
	var results []string
	if f.Type.Results != nil {
		for _, field := range f.Type.Results.List {
			results = append(results, slices.Repeat([]string{"_ " + s.of(field.Type)}, max(1, len(field.Names)))...)
		}
	}
	body := fmt.Sprintf("panic(guesthandRefuse(%q))", why)
	i := slices.Index(results, "_ error")
	if i >= 0 {
		results[i] = "guesthandError error"
		body = fmt.Sprintf("guesthandError = guesthandRefuse(%q); return", why)
	}
	return fmt.Sprintf("%s (%s) { %s }", s.between(f.Pos(), f.Type.Params.End()), strings.Join(results, ", "), body)
}
