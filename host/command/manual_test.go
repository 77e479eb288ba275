package command

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// typedCommand matches a command in a block or in backticks, up to the next thing that a shell would not give to it.
	typedCommand = regexp.MustCompile("(?m)(?:^ *|^\\$ |`|&& |\\$\\()guesthand ([a-z][^`|&;#>()\n]*)")
	quotedText   = regexp.MustCompile(`'[^'\n]*'|"[^"\n]*"`)
	longFlag     = regexp.MustCompile(` --([a-z][a-z-]*)`)
	pageCode     = regexp.MustCompile("(?ms)^```.*?^```$|^    [^\n]*$|`[^`\n]+`")
)

// Every command that the manual shows exists, and has the flags that it shows.
func TestManualNamesRealCommands(t *testing.T) {
	pages, _ := filepath.Glob("../../docs/*/*.md") // the pattern is valid
	pages = append(pages, "../../README.md", "../../docs/tutorial.md", "../../docs/concepts.md")
	root, found := newRoot(Options{}), 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		if filepath.Base(page) == "commands.md" { // it is generated
			continue
		}
		for _, code := range pageCode.FindAllString(string(text), -1) {
			code = quotedText.ReplaceAllString(strings.ReplaceAll(code, "\\\n", ""), "TEXT")
			for _, typed := range typedCommand.FindAllStringSubmatch(code, -1) {
				found++
				c, _, err := root.Find(strings.Fields(typed[1]))
				if err != nil || c == root {
					t.Errorf("%s: guesthand %s is not a command: %v", page, typed[1], err)
					continue
				}
				for _, flag := range longFlag.FindAllStringSubmatch(typed[1], -1) {
					if c.Flag(flag[1]) == nil {
						t.Errorf("%s: %s has no flag --%s", page, c.CommandPath(), flag[1])
					}
				}
			}
		}
	}
	if found < 200 {
		t.Errorf("found only %d commands", found)
	}
}
