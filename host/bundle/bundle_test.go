package bundle_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/bundle"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestScript(t *testing.T) {
	t.Chdir(buildtest.Plant(t, buildtest.Tree{
		"h.js":                        `import "p"; export const main = () => {}; export default () => {}`,
		"broken.js":                   `import "bullmq"; import "gone"`,
		"node_modules/p/package.json": `{ "main": "n.js", "module": "m.js" }`,
		"node_modules/p/n.js":         `ran("node")`,
		"node_modules/p/m.js":         `ran("module")`,
	}))
	for node, want := range map[bool]string{true: `ran("node")`, false: `ran("module")`} {
		if s, err := bundle.Script("h.js", node); err != nil || !strings.Contains(string(s.Code), want) {
			t.Errorf("Script(node = %t) = %v, want a script with %s", node, err, want)
		}
	}
	if s, err := bundle.LambdaScript("h.js", "main", false); err != nil || !strings.Contains(string(s.Code), "exports no function main") {
		t.Errorf("LambdaScript() = %v, want a script that looks for the export main", err)
	}
	if s, err := bundle.Script("broken.js", false); err == nil || s.Code != nil {
		t.Errorf("Script() with a missing package = %d bytes, %v; want only an error", len(s.Code), err)
	}
}
