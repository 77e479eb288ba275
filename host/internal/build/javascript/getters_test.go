package javascript

import "testing"

func TestLateFiles(t *testing.T) {
	getter := func(name, body string) string { return "  get " + name + "() {\n    return " + body + ";\n  }\n" }
	packages := []string{
		getter("orders", "this.api.orders") + getter("api", "new (require_api())()") + getter("unused", "require_unused()") +
			getter("modern", "require_modern()") + getter("timed", "require_timed()"),
		"var require_timed = __commonJS(Date.now())",
		"var require_eager = __commonJS(process.env)",
		"var require_api = __commonJS(init_mode(), require_part(), require_eager())",
		"var require_part = __commonJS(require_api())",
		"var require_unused = __commonJS()",
		"var require_modern = __commonJS(init_esm())",
		"var a, init_esm = __esm()",
	}
	equal(t, "lateFiles()", lateFiles([]string{"c.orders.create(); c.modern; c.timed; require_eager()"}, packages), "[{require_api 118 } {require_timed 42 Date.now}]")
}
