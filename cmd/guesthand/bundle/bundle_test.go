package bundle_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/cmd/guesthand/bundle"
)

func write(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// placeOf returns the file and line that the tables of a script have for the code at text.
func placeOf(t *testing.T, s guest.Script, text string) (file string, line uint32) {
	t.Helper()
	at := strings.Index(string(s.Code), text)
	if at < 0 {
		t.Fatalf("no %q in\n%s", text, s.Code)
	}
	for _, l := range s.Lines {
		if int(l.Offset) <= at {
			line = l.Number
		}
	}
	for _, f := range s.Files {
		if f.Before < line {
			file, at = f.Name, int(line-f.Before)
		}
	}
	return file, uint32(at)
}

func TestPlaces(t *testing.T) {
	t.Parallel()
	dir := write(t, map[string]string{
		"h.ts":                          "import { one } from \"./lib/one\";\nimport two from \"two\";\ntype T = string;\n\nexport default (m: T) => one(m) +\n  two(m, \"here\");\n",
		"lib/one.ts":                    "\n\n/* 𝄞 */ export const one = (m: string) => \"𝄞äöü\" + (m || \"€\") + \"first\";\n",
		"node_modules/two/package.json": `{ "main": "main.js" }`,
		"node_modules/two/main.js":      "\n\n\n\nmodule.exports = function (a) {\n  return a + \"second\";\n};",
	})
	s, err := bundle.Script(filepath.Join(dir, "h.ts"), false)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]struct {
		file string
		line uint32
	}{
		`"here"`:   {"h.ts", 6},
		`"first"`:  {"lib/one.ts", 3},
		`"second"`: {"node_modules/two/main.js", 6},
	} {
		if file, line := placeOf(t, s, text); file != want.file || line != want.line {
			t.Errorf("%s is in %s:%d, want %+v", text, file, line, want)
		}
	}
}

// Only the parts of the library that a script uses are added.
func TestGlobals(t *testing.T) {
	t.Parallel()
	dir := write(t, map[string]string{
		"small.js": `export default (m) => m.text;`,
		"url.js":   `export default (m) => new URL(m.text).host;`,
	})
	for name, want := range map[string]bool{"small.js": false, "url.js": true} {
		s, err := bundle.Script(filepath.Join(dir, name), false)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(string(s.Code), "URLSearchParams"); got != want {
			t.Errorf("%s: URLSearchParams is there: %v", name, got)
		}
	}
}

func TestVersionOfPackage(t *testing.T) {
	t.Parallel()
	dir := write(t, map[string]string{
		"h.js":                        `export { default } from "p";`,
		"node_modules/p/package.json": `{ "main": "n.js", "browser": "b.js" }`,
		"node_modules/p/n.js":         `export default () => "for Node";`,
		"node_modules/p/b.js":         `export default () => "for browsers";`,
	})
	for node, want := range map[bool]string{false: "for browsers", true: "for Node"} {
		if s, err := bundle.Script(filepath.Join(dir, "h.js"), node); err != nil || !strings.Contains(string(s.Code), want) {
			t.Errorf("want the version %s: %v\n%s", want, err, s.Code)
		}
	}
}
