package docs_test

import (
	"regexp"
	"strings"
	"testing"
)

var skipsIfShort = regexp.MustCompile(`if testing\.Short\(\).* \{\n.*\bt\.Skip\(`)

// otherUsesOfShort counts the uses of testing.Short that make no test do less.
var otherUsesOfShort = map[string]int{
	"cmd/guesthand/main_test.go":               1, // chooses whole tests
	"drivers/rabbitdriver/conformance_test.go": 2, // starts no node for the restarts, which it reports as skipped
	"docs/short_test.go":                       1,
}

// CI does not run a test again that has passed with -short. So a test that did less with it would never run in full.
func TestShortOnlySkips(t *testing.T) {
	for _, file := range treeFiles(t) {
		if !strings.HasSuffix(file, ".go") || under(file, ".make/raced") {
			continue
		}
		text := read(t, file)
		uses := strings.Count(text, "testing.Short()")
		if uses > 0 && uses-len(skipsIfShort.FindAllString(text, -1)) != otherUsesOfShort[file] {
			t.Errorf("%s has a use of testing.Short that is not followed by t.Skip; put what -short leaves out into a subtest, and skip that", file)
		}
	}
}
