package builtin_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// released are the places that keep names which users rely on: a whole file, or a word in one.
var released = []string{
	"engine/released.go",
	"engine/api.go OnHTTP", "engine/config.go HTTP", "engine/config.go HTTPCalls", "engine/config.go KVBytes",
}

// The engine, the records and the worker work on what a capability says about itself. So they import none, have none of
// its names in a text, and none in a name of their own. Sending is also what hosts do with brokers, so that word is free.
func TestNobodyNamesACapability(t *testing.T) {
	texts, names := []string{`capability/(?:[a-z]+)"`, `host/internal/sandbox/egress`, `\b(?:GET|HEAD|OPTIONS|POST)\b`}, []string{}
	for _, k := range builtin.All {
		if k.Name != "send" {
			texts = append(texts, `\b`+k.Name+`\b`)
			names = append(names, "^"+k.Name, strings.ToUpper(k.Name), strings.ToUpper(k.Name[:1])+k.Name[1:])
		}
		for _, op := range k.Ops {
			if op.Name != "" {
				texts = append(texts, op.Name)
			}
		}
		for _, im := range k.Imports {
			texts = append(texts, im.Name)
		}
	}
	inText, inName := regexp.MustCompile(strings.Join(texts, "|")), regexp.MustCompile(strings.Join(names, "|"))
	for _, dir := range []string{"sandbox/engine", "config/records", "pipeline/worker"} {
		files, err := filepath.Glob(filepath.Join(hosttest.Root(), "host", "internal", dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no files, %v", dir, err)
		}
		for _, file := range files {
			place := filepath.Base(dir) + "/" + filepath.Base(file)
			if strings.HasSuffix(file, "_test.go") || slices.Contains(released, place) {
				continue
			}
			tree, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for n := range ast.Preorder(tree) {
				found := ""
				switch n := n.(type) {
				case *ast.BasicLit:
					if text, _ := strconv.Unquote(n.Value); text != "net/http" && !strings.HasSuffix(text, "/builtin") && inText.MatchString(n.Value) {
						found = n.Value
					}
				case *ast.Ident:
					if n.Name != "http" && n.Name != "Signal" && inName.MatchString(n.Name) { // of the standard library
						found = n.Name
					}
				}
				if found != "" && !slices.Contains(released, place+" "+found) {
					t.Errorf("%s names a capability: %s", place, found)
				}
			}
		}
	}
}
