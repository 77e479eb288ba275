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
	// A handler evaluates scripts, not modules. Mozilla's marks stand for proposals.
	otherFlags = regexp.MustCompile(`module|skip |shell-option`)
	// What is newer than ES2023.
	newerFeatures = regexp.MustCompile(`(?m)^features:.*(Array.fromAsync|iterator-helpers|set-methods|Float16Array|` +
		`resizable-arraybuffer|arraybuffer-transfer|regexp-v-flag|regexp-duplicate-named-groups)`)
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
		needsHooks := strings.Contains(test.Source, "$262") || strings.Contains(test.Source, "$DETACHBUFFER")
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
