package javascript

import (
	"fmt"
	"strings"
)

// This file serves a project that sets emitDecoratorMetadata, but whose own TypeScript compiler cannot run here.

const (
	noMetadata = "build cannot do what emitDecoratorMetadata in tsconfig.json asks for, so decorators see no types " +
		"of properties and parameters"
	installCompiler = "install Node.js, and run npm install --save-dev typescript"
)

// splitHelpers splits esbuild's output into esbuild's own helper functions and the bundled files. The helpers contain none
// of the author's text, so it is safe to search them.
func splitHelpers(code string) (helpers, files string) {
	at := max(0, strings.Index("\n"+code, "\n// "))
	return code[:at], code[at:]
}

// withDecoratorHooks routes esbuild's helpers for decorators through platforms/decorators.js, which then sees each use of a
// decorator. The line numbers stay the same.
func withDecoratorHooks(code string) string {
	helpers, files := splitHelpers(code)
	for _, name := range []string{"__decorateClass", "__decorateParam"} {
		hook := fmt.Sprintf(` %[1]s = (...all) => globalThis.guesthand[Symbol.for("guesthand.runtime")].%[1]s(%[1]s$plain, ...all), `+
			`%[1]s$plain = `, name)
		helpers = strings.Replace(helpers, " "+name+" = ", hook, 1)
	}
	return helpers + files
}
