package javascript

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"
)

// classHead matches the rest of a line from a class's name on, as esbuild prints it.
var classHead = regexp.MustCompile(`^([\w$]+)(?:( = class)(?: (_[\w$]+))?)?(?: extends .*[\w$)\]])? \{$`)

// withClassNames gives classes their names back. esbuild renames a class that refers to itself or shares its name, and
// many errors take their name from their class. Its option KeepNames would slow down the creation of every function.
// The added code is at the ends of lines, so the segments stay valid.
func withClassNames(code string, segments []segment, names []string) string {
	lines := strings.Split(code, "\n")
	for _, g := range segments {
		line := lines[g.line]
		if !strings.HasSuffix(line, "{") || len(line)-g.column > 300 || g.column >= len(line) {
			continue
		}
		if (g.column == 0 && g.name < 0) || strings.Contains(line, "`") { // the line may end within a template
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
		own, given := head[1], head[1]
		if g.name >= 0 {
			own = names[g.name]
		}
		if strings.HasPrefix(head[3], "_"+own) {
			given = head[3]
		}
		if given != own { // a static member may be called name, too
			lines[g.line] += fmt.Sprintf(` static { const o = {}.constructor; `+
				`o.getOwnPropertyDescriptor(this, "name")?.value === %q && o.defineProperty(this, "name", { value: %q }); }`, given, own)
		}
	}
	return strings.Join(lines, "\n")
}

var (
	namedFunction    = regexp.MustCompile(`function[\s*]+([\w$]+)\s*[(<]`)
	beforeExpression = regexp.MustCompile(`(?:[(\[,=:?|&>]|\breturn)\s*(?:async\s+)?$`)
)

const (
	maxFunctionHead = 4 << 10 // bytes up to the body
	maxProbedBytes  = 8 << 20 // each name costs a parse of its file
)

// withFunctionNames lets each named function expression refer to itself. esbuild drops other names, and wrappers use them, for
// example as the key of a cache. It leaves a large generated file alone.
func withFunctionNames(source []byte, loader api.Loader) []byte {
	expressions := slices.DeleteFunc(namedFunction.FindAllSubmatchIndex(source, -1), func(at []int) bool {
		return !beforeExpression.Match(source[max(0, at[0]-80):at[0]])
	})
	if len(expressions)*len(source) > maxProbedBytes {
		return source
	}
	for _, at := range slices.Backward(expressions) {
		if body := bodyOf(source, at[0], loader); body > 0 && isCode(source, at[0], loader) {
			source = slices.Concat(source[:body], fmt.Appendf(nil, "() => %s;", source[at[2]:at[3]]), source[body:])
		}
	}
	return source
}

// bodyOf returns the offset after the brace that opens a function's body, or 0. Parameters and types have braces too.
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
