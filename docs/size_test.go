package docs_test

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// A package that outgrows these sizes has more than one job.
func TestPackagesStaySmall(t *testing.T) {
	const mostFiles, mostLines = 25, 5000
	files, lines := map[string]int{}, map[string]int{}
	for _, s := range sources(t) {
		if strings.HasSuffix(s.file, "_test.go") || !underAny(s.file, []string{"host", "cmd"}) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, s.file))
		if err != nil {
			t.Fatal(err)
		}
		files[path.Dir(s.file)]++
		lines[path.Dir(s.file)] += bytes.Count(text, []byte("\n"))
	}
	for dir := range files {
		if files[dir] > mostFiles || lines[dir] > mostLines {
			t.Errorf("%s has %d source files and %d lines; split it, the most are %d and %d", dir, files[dir], lines[dir], mostFiles, mostLines)
		}
	}
}
