package javascript

import (
	"fmt"
	"strings"
)

// This file is for a project with emitDecoratorMetadata whose own TypeScript cannot run.

const (
	noMetadata = "build cannot do what emitDecoratorMetadata in tsconfig.json asks for, so decorators see no types " +
		"of properties and parameters"
	installCompiler = "install Node.js, and run npm install --save-dev typescript"
)

// splitHelpers cuts esbuild's output after its own helper functions. None of the author's text is among them.
func splitHelpers(code string) (helpers, files string) {
	at := max(0, strings.Index("\n"+code, "\n// "))
	return code[:at], code[at:]
}

// withDecoratorHooks lets adapters/decorators.js see each decorator. Lines keep their numbers.
func withDecoratorHooks(code string) string {
	helpers, files := splitHelpers(code)
	for _, name := range []string{"__decorateClass", "__decorateParam"} {
		hook := fmt.Sprintf(` %[1]s = (...all) => globalThis.guesthand[Symbol.for("guesthand.runtime")].%[1]s(%[1]s$plain, ...all), `+
			`%[1]s$plain = `, name)
		helpers = strings.Replace(helpers, " "+name+" = ", hook, 1)
	}
	return helpers + files
}
