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

// source is a parsed file with its pending edits. Edits keep the numbers of lines.
type source struct {
	*ast.File
	path, text string
	positions  *token.File
	edits      map[token.Pos]edit // by their start
}

type edit struct {
	end  token.Pos
	text string
}

// parse returns as much of a file as it can read. The compiler reports syntax errors later.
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

// save puts the edited files into the overlay. An edit inside another one is dropped.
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

// fullName returns NAME or TYPE.NAME.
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

// refusing returns a function with the signature of f that fails: with an error if it returns one, or else with a panic.
func (s *source) refusing(f *ast.FuncDecl, why string) string {
	var results []string
	if f.Type.Results != nil {
		for _, field := range f.Type.Results.List {
			results = append(results, slices.Repeat([]string{"_ " + s.of(field.Type)}, max(1, len(field.Names)))...)
		}
	}
	body := fmt.Sprintf("panic(guesthandRefuse(%q))", why)
	if i := slices.Index(results, "_ error"); i >= 0 {
		results[i] = "guesthandError error"
		body = fmt.Sprintf("guesthandError = guesthandRefuse(%q); return", why)
	}
	return fmt.Sprintf("%s (%s) { %s }", s.between(f.Pos(), f.Type.Params.End()), strings.Join(results, ", "), body)
}
