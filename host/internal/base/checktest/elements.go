package checktest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"reflect"
	"runtime"
)

// wrongElements names what differs if a test compares several facts at once, as in []bool{paused, saved}, and writes that list in
// its call. It returns a line with the expression of each wrong element, or of all elements if want is no such list.
func wrongElements(got, want any, equal func(a, b any) bool) (lines string) {
	g, w := reflect.ValueOf(got), reflect.ValueOf(want)
	isList := func(v reflect.Value) bool { return v.Kind() == reflect.Slice || v.Kind() == reflect.Array }
	if !isList(g) || (isList(w) && g.Len() != w.Len()) {
		return ""
	}
	for i, e := range writtenList(g.Len()) {
		if element := g.Index(i).Interface(); !isList(w) {
			lines += fmt.Sprintf("\n%s = %s", types.ExprString(e), shown(element))
		} else if wanted := w.Index(i).Interface(); !equal(element, wanted) {
			lines += fmt.Sprintf("\n%s = %s, want %s", types.ExprString(e), shown(element), shown(wanted))
		}
	}
	return lines
}

// writtenList returns the n elements of the argument got in the failing call, or in that of a test's own helper around it. It returns
// nil if that argument is not a literal, or if the source cannot be read. The failure is then reported without them.
func writtenList(n int) []ast.Expr {
	const test = 4 // the frames of this function, wrongElements, compare and the check come first
	for _, frame := range []int{test, test + 1} {
		_, file, line, _ := runtime.Caller(frame)
		files := token.NewFileSet()
		tree, err := parser.ParseFile(files, file, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil
		}
		for node := range ast.Preorder(tree) {
			if call, ok := node.(*ast.CallExpr); ok && len(call.Args) >= 2 && files.Position(call.Lparen).Line == line {
				if list, ok := call.Args[len(call.Args)-2].(*ast.CompositeLit); ok && len(list.Elts) == n {
					return list.Elts
				}
			}
		}
	}
	return nil
}

// shown quotes a string, so that its spaces show.
func shown(v any) string {
	if text, ok := v.(string); ok {
		return fmt.Sprintf("%q", text)
	}
	return fmt.Sprintf("%+v", v)
}
