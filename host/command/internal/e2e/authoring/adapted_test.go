package authoring_test

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// build and inspect say what is done to a package, and a patch of private parts minds its version.
func TestAdaptedPackages(t *testing.T) {
	t.Parallel()
	powertools := func(version string) map[string]string {
		return map[string]string{
			"h.py": "from aws_lambda_powertools.logging import logger\ndef handle(m): return f'cold: {logger.is_cold_start}'",
			"packages/aws_lambda_powertools/logging/logger.py": "is_cold_start = True",
			"packages/p.dist-info/METADATA":                    "Metadata-Version: 2.1\nVersion: " + version + "\n",
			"packages/p.dist-info/top_level.txt":               "aws_lambda_powertools",
		}
	}
	for _, tc := range []struct {
		script                 string
		files                  map[string]string
		warning, shown, result string
	}{
		{"h.py", powertools("3.42.2"), "", "aws_lambda_powertools 3.42.2, patch: ", "cold: False"},
		{"h.py", powertools("99.0"), "99.0 was not tried", "(left out, because", "cold: True"},
		{"h.js", map[string]string{
			"h.js": `import name from "@aws-sdk/client-x"; export default () => name`,
			"node_modules/@aws-sdk/client-x/package.json": `{"name": "@aws-sdk/client-x", "version": "99.0.0"}`,
			"node_modules/@aws-sdk/client-x/index.js":     `export default "NodeHttp2Handler"`,
		}, "99.0.0 was not tried", "@aws-sdk/client-x 99.0.0, patch: ", "NodeHttpHandler"},
	} {
		s := sitetest.New(t, sitetest.Quiet)
		files := fstest.MapFS{}
		for name, text := range tc.files {
			files[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if err := os.CopyFS(s.Dir, files); err != nil {
			t.Fatal(err)
		}
		_, stderr, status := s.Do("build", tc.script, "--no-start")
		if status != 0 || !strings.Contains(stderr, tc.warning) || (tc.warning == "" && strings.Contains(stderr, "not tried")) {
			t.Fatalf("build %s: status %d, %q; want the warning %q", tc.script, status, stderr, tc.warning)
		}
		if got := s.Must("inspect", "h.wasm"); !strings.Contains(got, tc.shown) {
			t.Errorf("inspect lacks %q:\n%s", tc.shown, got)
		}
		if got := s.Must("invoke", "h.wasm"); !strings.Contains(got, tc.result) {
			t.Errorf("invoke lacks %q:\n%s", tc.result, got)
		}
	}
}
