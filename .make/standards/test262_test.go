package standards_test

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	// Helpers, what handlers do not have, and tests that go through all of Unicode.
	otherFiles = regexp.MustCompile(`/(shell|browser)\.js$|_FIXTURE|/(Atomics|ShadowRealm|Temporal|decorator|dynamic-import)/|` +
		`/(property-escapes|CharacterClassEscapes)/|codeURI.*_A2\.[45]_T1`)
	// A handler evaluates scripts, not modules. Mozilla's copy also marks helpers, and names in its marks what Firefox lacks.
	otherFlags = regexp.MustCompile(`module|not a test file`)
	// What Node 22 lacks too.
	newerFeatures = regexp.MustCompile(`(?m)^features:.*(tail-call-optimization|ShadowRealm|legacy-regexp|import-assertions)`)
)

func Test262(t *testing.T) {
	s := newSuite(t, "test262")
	harness, _, _ := strings.Cut(s.read("shell.js"), "// file: test262-host.js")
	s.start(harness)
	for _, file := range s.list(".js", "annexB", "built-ins", "language") {
		if otherFiles.MatchString(file) {
			continue
		}
		test := testFile{Source: s.read(file)}
		if rest, ok := strings.CutPrefix(test.Source, "// |reftest|"); ok {
			test.Flags, _, _ = strings.Cut(rest, "\n")
		}
		needsHooks := strings.Contains(test.Source, "$262")
		if needsHooks || otherFlags.MatchString(test.Flags) || newerFeatures.MatchString(test.Source) {
			continue
		}
		if strings.Contains(test.Source, "includes:") {
			for folder := path.Dir(file); folder != "."; folder = path.Dir(folder) {
				test.Helpers = s.read(folder+"/shell.js") + test.Helpers
			}
		}
		s.run(file, test)
	}
	s.compare()
}
