package compat_test

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// retiredStructs lists structs of the release, as "folder.Name", whose JSON the tree need not keep, each with the reason.
// That is right only if no user and no host of the release ever sees this JSON, or if another test guards it.
var retiredStructs = map[string]string{
	"cmd/guesthand.expectation": "expected.json is only read, with a key for each capability; the tests of `guesthand test` have its keys",
	"host.fleetEntry":           "each feature adds its own fields to a host's entry; TestWhatAHostAnnounces has them all",
}

// dividedStructs lists structs of the release whose names several structs of the tree have together.
var dividedStructs = map[string][]string{
	// Each feature asks with its own struct. Released hosts read "now" only in the questions of package ask.
	"host/internal/peers/ask.Question": {"host/internal/fleet/peers/ask.Question", "host/internal/features/customers.question",
		"host/internal/features/trees.question", "host/internal/features/usage.question"},
	// The host adds its name to the entry of each feature.
	"host/internal/cohort/cohorts.entry": {"host/internal/features/cohorts.entry", "host/internal/fleet/peers.HostStatus"},
	"host/internal/customers.entry":      {"host/internal/features/customers.entry", "host/internal/fleet/peers.HostStatus"},
	"host/internal/followup/trees.entry": {"host/internal/features/trees.entry", "host/internal/fleet/peers.HostStatus"},
}

// No run fills every field that is left out while it is empty. So this test compares the sources: each struct with
// JSON tags of the release still has all its names, in the same place or in any other.
func TestJSONNames(t *testing.T) {
	t.Parallel()
	old, young := jsonStructs(t, os.DirFS(released.tree)), jsonStructs(t, os.DirFS(current.tree))
	if len(old) == 0 {
		t.Fatal("found no struct with JSON tags in the release")
	}
	for name, heirs := range dividedStructs {
		young[name] = facts{}
		for _, heir := range heirs {
			maps.Copy(young[name], young[heir])
		}
	}
	for _, problem := range lostNames(old, young) {
		t.Error(problem)
	}
}

// lostNames returns a sentence for each struct of old that young does not keep.
func lostNames(old, young map[string]facts) (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(old)) {
		if retiredStructs[name] != "" {
			continue
		}
		if same, ok := young[name]; ok {
			if lost := old[name].lostIn(same); lost != "" {
				problems = append(problems, name+": this holds only for the release:\n"+lost)
			}
			continue
		}
		moved := slices.ContainsFunc(slices.Collect(maps.Values(young)), func(f facts) bool { return old[name].lostIn(f) == "" })
		if !moved {
			problems = append(problems, name+": no struct of the tree is like this one:\n"+old[name].lostIn(nil))
		}
	}
	return problems
}

// jsonStructs returns what each struct with JSON tags writes, by "folder.Name". A struct that is not declared at the
// top of its file gets a name that no other tree has. Tests, their helpers and samples are left out.
func jsonStructs(t *testing.T, tree fs.FS) map[string]facts {
	s := structs{}
	check(t, fs.WalkDir(tree, ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && file != "." && (d.Name()[0] == '.' || strings.HasSuffix(file, "test") ||
			slices.Contains([]string{"testdata", "node_modules", "examples"}, d.Name())):
			return fs.SkipDir
		case path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(tree, file)
		if err != nil {
			return err
		}
		return s.addFile(file, source)
	}))
	all := map[string]facts{}
	for name, st := range s {
		if slices.ContainsFunc(st.Fields.List, func(f *ast.Field) bool { return jsonTag(f) != "" }) {
			all[name] = facts{}
			s.addFields(all[name], name, nil)
		}
	}
	return all
}

// structs are the structs of a tree, by "folder.Name".
type structs map[string]*ast.StructType

func (s structs) addFile(file string, source []byte) error {
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, file, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	named := map[ast.Node]string{}
	for _, declaration := range parsed.Decls {
		if group, ok := declaration.(*ast.GenDecl); ok && group.Tok == token.TYPE {
			for _, spec := range group.Specs {
				declared := spec.(*ast.TypeSpec)
				named[declared.Type] = declared.Name.Name
				if declared.Assign.IsValid() { // in JSON, an alias is like a struct that embeds its type
					s[path.Dir(file)+"."+declared.Name.Name] = &ast.StructType{Fields: &ast.FieldList{List: []*ast.Field{{Type: declared.Type}}}}
				}
			}
		}
	}
	for node := range ast.Preorder(parsed) {
		if st, ok := node.(*ast.StructType); ok {
			name := named[node]
			if name == "" {
				name = fmt.Sprintf("(%s, %p)", path.Base(positions.Position(st.Pos()).String()), st)
			}
			s[path.Dir(file)+"."+name] = st
		}
	}
	return nil
}

// addFields adds the JSON names of a struct, with those of the structs that it embeds. outer are those that embed it.
func (s structs) addFields(f facts, name string, outer []string) {
	if slices.Contains(outer, name) {
		return
	}
	for _, field := range s[name].Fields.List {
		tag, options, _ := strings.Cut(jsonTag(field), ",")
		names := field.Names
		switch {
		case tag == "-":
			continue
		case len(names) == 0 && tag == "":
			for _, embedded := range s.find(name, field.Type) {
				s.addFields(f, embedded, append(outer, name))
			}
		case len(names) == 0:
			names = []*ast.Ident{ast.NewIdent("Embedded")}
		}
		for _, id := range names {
			if !id.IsExported() {
				continue
			}
			f["it has "+cmp.Or(tag, id.Name)] = true
			if !strings.Contains(options, "omit") {
				f["it always writes "+cmp.Or(tag, id.Name)] = true
			}
		}
	}
}

// find returns the structs that a type in the struct from may mean. It takes a package's name for that of its folder.
func (s structs) find(from string, typ ast.Expr) (names []string) {
	folder, _, _ := strings.Cut(from, ".")
	written := strings.TrimPrefix(types.ExprString(typ), "*")
	for name := range s {
		if name == folder+"."+written || path.Base(name) == written {
			names = append(names, name)
		}
	}
	return names
}

func jsonTag(f *ast.Field) string {
	if f.Tag == nil {
		return ""
	}
	return reflect.StructTag(constant.StringVal(constant.MakeFromLiteral(f.Tag.Value, token.STRING, 0))).Get("json")
}

// The comparison of sources finds what breaks a reader, and allows code to move.
func TestLostNames(t *testing.T) {
	tree := func(files ...string) map[string]facts {
		sources := fstest.MapFS{}
		for i := 0; i < len(files); i += 2 {
			sources[files[i]] = &fstest.MapFile{Data: []byte("package p\n" + strings.ReplaceAll(files[i+1], "'", "`"))}
		}
		return jsonStructs(t, sources)
	}
	const id, log = `ID string 'json:"id"';`, `Log string 'json:"log,omitempty"';`
	old := tree("a/a.go", "type row struct{"+id+log+"}")
	for name, c := range map[string]struct {
		young    map[string]facts
		problems int
	}{
		"a field added":   {tree("a/a.go", "type row struct{"+id+log+"N int}"), 0},
		"moved":           {tree("b/b.go", "type line struct{"+log+id+"}"), 0},
		"split":           {tree("a/a.go", "type row struct{"+id+"*b.Rest}", "x/b/b.go", "type Rest struct{"+log+"}"), 0},
		"renamed":         {tree("a/a.go", "type row struct{"+id+`Log string 'json:"text,omitempty"'}`), 1},
		"moved, renamed":  {tree("b/b.go", "type row struct{"+id+`Log string 'json:"text,omitempty"'}`), 1},
		"sometimes empty": {tree("a/a.go", "type row struct{"+log+`ID string 'json:"id,omitempty"'}`), 1},
	} {
		expect(t, "problems of "+name, len(lostNames(old, c.young)), c.problems)
	}
}
