package javascript

import "testing"

func TestLateFiles(t *testing.T) {
	getter := func(name, body string) string { return "  get " + name + "() {\n    return " + body + ";\n  }\n" }
	packages := []string{
		getter("orders", "this.api.orders") + getter("api", "new (require_api())()") + getter("unused", "require_unused()") +
			getter("modern", "require_modern()"),
		"var require_api = __commonJS(init_mode(), require_part())",
		"var require_part = __commonJS(require_api())",
		"var require_unused = __commonJS()",
		"var require_modern = __commonJS(init_esm())",
		"var a, init_esm = __esm()",
	}
	equal(t, "lateFiles()", lateFiles([]string{"c.orders.create(); c.modern"}, packages), "[{require_api 101}]")
}
