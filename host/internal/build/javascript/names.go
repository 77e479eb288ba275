package javascript

import (
	"fmt"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// classHead matches the head of a class as esbuild prints it, from the class's name to the end of the line.
var classHead = lazy.Regexp(`^([\w$]+)(?:( = class)(?: (_[\w$]+))?)?(?: extends .*[\w$)\]])? \{$`)

// withClassNames restores the property name of the classes that esbuild has renamed. esbuild renames a class that refers to
// itself or whose name is taken, but many error classes take their name from that property. esbuild's option KeepNames would
// slow down the creation of every function. The added code stands at the ends of lines, so the segments of the source map
// stay valid.
func withClassNames(code string, segments []segment, names []string) string {
	lines := strings.Split(code, "\n")
	for _, g := range segments {
		line := lines[g.line]
		if !strings.HasSuffix(line, "{") || len(line)-g.column > 300 || g.column >= len(line) {
			continue
		}
		if (g.column == 0 && g.name < 0) || strings.Contains(line, "`") { // the line may end inside a template literal
			continue
		}
		if !strings.Contains(line[max(0, g.column-len("class ")):], "class ") {
			continue
		}
		head := classHead.FindStringSubmatch(line[g.column:])
		if head == nil || head[2] == "" && !strings.HasSuffix(line[:g.column], "class ") {
			continue
		}
		if strings.Count(head[0], "(") != strings.Count(head[0], ")") || strings.Contains(head[0], "function") {
			continue // the brace belongs to the expression after extends
		}
		own := head[1]
		given := head[1]
		if g.name >= 0 {
			own = names[g.name]
		}
		if strings.HasPrefix(head[3], "_"+own) {
			given = head[3]
		}
		if given != own { // the added code spares a static member that is called name
			lines[g.line] += fmt.Sprintf(` static { const o = {}.constructor; `+
				`o.getOwnPropertyDescriptor(this, "name")?.value === %q && o.defineProperty(this, "name", { value: %q }); }`, given, own)
		}
	}
	return strings.Join(lines, "\n")
}

var (
	namedFunction    = lazy.Regexp(`function[\s*]+([\w$]+)\s*[(<]`)
	beforeExpression = lazy.Regexp(`(?:[(\[,=:?|&>]|\breturn)\s*(?:async\s+)?$`)
)

const (
	maxFunctionHead = 4 << 10 // the most bytes between the word function and the function's body
	maxProbedBytes  = 8 << 20 // bounds the work for one file, which is parsed once for each function
)

// withFunctionNames makes each named function expression refer to its own name. esbuild drops the names that nothing refers
// to, but wrappers read a function's name, for example as the key of a cache. A large file with many such functions is
// probably generated, and stays unchanged.
func withFunctionNames(source []byte, loader api.Loader) []byte {
	expressions := slices.DeleteFunc(namedFunction.FindAllSubmatchIndex(source, -1), func(at []int) bool {
		return !beforeExpression.Match(source[max(0, at[0]-80):at[0]])
	})
	if len(expressions)*len(source) > maxProbedBytes {
		return source
	}
	for _, at := range slices.Backward(expressions) {
		body := bodyOf(source, at[0], loader)
		if body > 0 && isCode(source, at[0], loader) {
			source = slices.Concat(source[:body], fmt.Appendf(nil, "() => %s;", source[at[2]:at[3]]), source[body:])
		}
	}
	return source
}

// bodyOf returns the offset after the brace that opens the body of the function at an offset, or 0. Parameters and types can
// contain braces too, so bodyOf lets esbuild's parser try each brace.
func bodyOf(source []byte, function int, loader api.Loader) int {
	for end := function; end < min(len(source), function+maxFunctionHead); end++ {
		if source[end] != '{' {
			continue
		}
		if r := api.Transform("("+string(source[function:end])+"{})", api.TransformOptions{Loader: loader}); len(r.Errors) == 0 {
			return end + 1
		}
	}
	return 0
}
