package compat_test

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// declarations find the public names in the SDKs that authors copy into their projects. Not every machine has their
// compilers, and the conformance handler does not use every name. .make/apidiff covers the Go SDK, and
// TestHandlerSources asks the runtimes of JavaScript and Python for their names.
var declarations = map[string]string{
	"assemblyscript/guesthand.ts":     `(?m)^export (?:\w+ )+?(\w+)\s*[({<:=]|^  (?:static |readonly |get |set )*(\w+)(?:\(.*\): .*\{|: )`,
	"c/guesthand.h":                   `\b((?:gh|GH)_\w+)`,
	"javascript/guesthand.d.ts":       `(?m)^ *(?:declare )?(?:const|var|class|function|interface|type|namespace) (\w+)|^ +(?:static |readonly )*(\w+)\??[(:<]`,
	"python/lib/guesthand/testing.py": `(?m)^(?:    )?(?:def|class) ([a-zA-Z]\w*)`,
	"rust/guesthand.rs":               `(?m)^ *pub (?:(?:unsafe|const|async) )*(?:(?:fn|struct|enum|trait|type|mod|const|static) )?(\w+)`,
	"zig/guesthand.zig":               `(?m)^ *pub (?:inline )?(?:fn|const|var) (\w+)`,
}

// The SDKs of the tree declare every name that those of the release do.
func TestSDKNames(t *testing.T) {
	t.Parallel()
	for file, pattern := range declarations {
		names := func(v *version) facts {
			f := facts{}
			for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(readFile(t, v.tree, "abi", "guest", file), -1) {
				f[string(bytes.Join(m[1:], nil))] = true
			}
			return f
		}
		old := names(released)
		if len(old) == 0 {
			t.Errorf("%s: the pattern finds no name in the release", file)
		}
		if lost := old.lostIn(names(current)); lost != "" {
			t.Errorf("%s has lost these names:\n%s", file, lost)
		}
	}
}

// A project that the release has made passes its tests as it is, and after the tree has updated its copy of the SDK.
func TestProjectsOfTheRelease(t *testing.T) {
	t.Parallel()
	for language, unitTests := range map[string][]string{"go": {"go", "test", "."}, "python": {"python3", "-m", "unittest"}, "typescript": nil} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			current.probe(t)
			dir := t.TempDir()
			released.must(t, dir, "new", "greet", "--lang", language)
			for _, updated := range []bool{false, true} {
				if updated {
					current.must(t, dir, "sdk", "greet", "--lang", language)
				}
				current.must(t, dir, "dev", "greet", "--once") // builds it, and tests it with its sample messages
				if unitTests == nil {
					continue
				}
				c := exec.CommandContext(t.Context(), unitTests[0], unitTests[1:]...)
				c.Dir = filepath.Join(dir, "greet")
				if out, err := c.CombinedOutput(); err != nil {
					t.Errorf("%q, with an updated SDK: %t: %v\n%s", unitTests, updated, err, out)
				}
			}
		})
	}
}
