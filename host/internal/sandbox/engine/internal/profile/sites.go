package profile

import (
	"path"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/firstuse"
)

// site is a firstuse.Site. evident is true if the stack alone shows that the work is first use.
type site struct {
	firstuse.Site
	evident bool
}

// builders are functions whose results a library keeps, so that a process calls them only on first use.
var builders = map[Frame]string{
	{Package: "re", Function: "_compile"}:                      "compiling regular expressions",
	{Package: "pydantic", Function: "BaseModel.model_rebuild"}: "building pydantic's schemas",
}

// siteOf says what a stack is doing. The outermost import or builder counts, because the author can move only that one.
func siteOf(stack []Frame) site {
	for i, f := range slices.Backward(stack) {
		if module, ok := imported(stack[:i+1]); ok {
			return site{firstuse.Site{Cause: "importing " + shown(module), Place: ownPlace(stack[i+1:]), IsImport: true}, true}
		}
		if cause := builders[Frame{Package: f.Package, Function: f.Function}]; cause != "" {
			return site{firstuse.Site{Cause: cause, Place: ownPlace(stack[i+1:])}, true}
		}
	}
	where := "the interpreter"
	if i := slices.IndexFunc(stack, func(f Frame) bool { return !ofPlatform(f) }); i >= 0 && stack[i].Own {
		where = stack[i].Function
	} else if i >= 0 {
		where = stack[i].Package
	}
	return site{Site: firstuse.Site{Cause: "work in " + shown(where), Place: ownPlace(stack)}}
}

// scriptExtensions are those of files that a bundle may evaluate late.
var scriptExtensions = []string{".js", ".cjs", ".mjs", ".jsx", ".ts", ".cts", ".mts", ".tsx", ".json"}

// imported reports whether the outermost of the calls loads a module, and returns the module's name.
func imported(calls []Frame) (module string, ok bool) {
	f := calls[len(calls)-1]
	if f.Package == "importlib" && f.Function == "_find_and_load_unlocked" {
		for _, inner := range slices.Backward(calls) {
			if inner.Function == "<module>" {
				file := strings.TrimSuffix(strings.TrimSuffix(inner.File, ".py"), "/__init__")
				return strings.ReplaceAll(strings.TrimPrefix(file, "/"), "/", "."), true
			}
		}
		return "a module", true // its code has not begun to run
	}
	// esbuild wraps the top level of such a file in a function that has the file's name.
	if !ofPlatform(f) && !strings.HasSuffix(f.File, ".py") && slices.Contains(scriptExtensions, path.Ext(f.Function)) {
		parts := strings.Split(f.Function, "node_modules/")
		return parts[len(parts)-1], true
	}
	return "", false
}

// ownPlace returns the line of the innermost call in the author's code, or "".
func ownPlace(stack []Frame) string {
	if i := slices.IndexFunc(stack, isOwn); i >= 0 {
		return shown(stack[i].place(stack[i].File))
	}
	return ""
}
