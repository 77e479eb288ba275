package main

import (
	"cmp"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// source is what a Go file or a script names outside its comments.
type source struct {
	mentions
	imports []string
	scripts []string // files and folders in .make
}

var ownScript = regexp.MustCompile(`\.make/[\w./-]*\w`)

// readSource searches the strings of a Go file, or the lines of a script, except the harmless ones.
func readSource(file string, harmless []string) (s source, _ error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return s, err
	}
	var texts []string
	if path.Ext(file) == ".go" {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, content, parser.SkipObjectResolution)
		if err != nil {
			return s, err
		}
		for _, spec := range parsed.Imports {
			s.imports = append(s.imports, stringOf(spec.Path))
		}
		texts = stringsOf(parsed)
	} else {
		isComment := func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") }
		texts = slices.DeleteFunc(strings.Split(string(content), "\n"), isComment)
	}
	for _, text := range texts {
		if !slices.Contains(harmless, text) {
			s.add(text)
			s.scripts = append(s.scripts, ownScript.FindAllString(text, -1)...)
		}
	}
	return s, nil
}

// stringsOf returns the strings of a Go file. The elements of a path become one string, and so do a program and its first argument.
// A star stands for a variable there.
func stringsOf(file *ast.File) (texts []string) {
	inPath := map[ast.Expr]bool{}
	walks := false
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.BasicLit:
			if !inPath[n] {
				texts = append(texts, stringOf(n))
			}
		case *ast.SelectorExpr:
			walks = walks || n.Sel.Name == "Walk" || n.Sel.Name == "WalkDir"
		case *ast.CallExpr:
			var words []string
			for i, arg := range n.Args {
				inPath[arg] = isPathJoin(n)
				words = append(words, cmp.Or(stringOf(arg), "*"))
				if i > 0 && (words[i-1] == "go" || words[i-1] == "git") {
					texts = append(texts, words[i-1]+" "+words[i])
				}
			}
			if isPathJoin(n) {
				texts = append(texts, strings.Join(words, "/"))
			}
		}
		return true
	})
	if walks && slices.Contains(texts, ".go") { // a walk that looks for Go files finds the test files too
		texts = append(texts, "*.go")
	}
	if slices.Contains(texts, "go *") && slices.Contains(texts, "test") { // the arguments of the go command are in a variable
		texts = append(texts, "go test")
	}
	return texts
}

func isPathJoin(call *ast.CallExpr) bool {
	name := types.ExprString(call.Fun)
	return name == "filepath.Join" || name == "path.Join"
}

// stringOf returns the value of a string literal, and "" for any other expression.
func stringOf(e ast.Expr) string {
	if literal, ok := e.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		return constant.StringVal(constant.MakeFromLiteral(literal.Value, token.STRING, 0))
	}
	return ""
}
