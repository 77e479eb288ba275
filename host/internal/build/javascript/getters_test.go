package javascript

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

func printedGetter(name, body string) string {
	return "  get " + name + "() {\n    return " + body + ";\n  }\n"
}

func TestLateFiles(t *testing.T) {
	packages := []string{
		printedGetter("orders", "this.api.orders") + printedGetter("api", "new (require_api())()") + printedGetter("unused", "require_unused()") +
			printedGetter("modern", "require_modern()") + printedGetter("timed", "require_timed()"),
		"var require_timed = __commonJS(Date.now())",
		"var require_eager = __commonJS(process.env)",
		"var require_api = __commonJS(init_mode(), require_part(), require_eager())",
		"var require_part = __commonJS(require_api())",
		"var require_unused = __commonJS()",
		"var require_modern = __commonJS(init_esm())",
		"var a, init_esm = __esm()",
	}
	for i, code := range packages {
		packages[i] = "node_modules/.pnpm/a/node_modules/@a/b/c.js\n" + code
	}
	packages = append(packages, "node_modules/other/index.js\n"+printedGetter("api", "require_unused()"))
	checktest.Prints(t, "lateFiles()", lateFiles([]string{"c.orders.create(); c.modern; c.timed; require_eager()"}, packages),
		"[{@a/b require_api 206 } {@a/b require_timed 86 Date.now}]")
}

func TestLateFilesOfUntestedPackagesNeedTheSetting(t *testing.T) {
	code := "\n\n// h.js\nc.api\n\n// node_modules/p/index.js\n" + printedGetter("api", "require_api()") +
		"\n\n// node_modules/p/api.js\nvar require_api = __commonJS()"
	for isTested, want := range map[bool]string{true: sharedByRuntime, false: `if (guesthand.attribute("start.prepare")?.split("\0").includes("p")) `} {
		got := preparations(code, func(name string) bool { return name == "p" && isTested })
		if !strings.HasPrefix(got, want) {
			t.Errorf("preparations() = %s for a package that is tested: %t; want %s first", got, isTested, want)
		}
		checktest.Prints(t, "the warning of other names is added", strings.Contains(got, "prepare_packages names"), !isTested)
	}
}
