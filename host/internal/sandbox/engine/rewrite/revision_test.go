package rewrite

import (
	"path/filepath"
	"strings"
	"testing"
)

// A file that the revision lacks could change, and caches would still serve what its old version has made.
func TestRevisionCoversEveryFile(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("found the files %q, %v", files, err)
	}
	for _, file := range files {
		if _, err := sources.ReadFile(file); err != nil && file != "revision.go" && !strings.HasSuffix(file, "_test.go") {
			t.Errorf("revision.go does not embed %s", file)
		}
	}
}
