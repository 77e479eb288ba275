package authoring_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The sample image has no /tmp. Each command that makes temporary files works there, and leaves none.
func TestCommandsWithoutTmp(t *testing.T) {
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n")
	if err := os.Mkdir(filepath.Join(s.Dir, "source"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.Write("source/job.js", "export default (m) => m.text")
	s.Write("source/go.mod", "module job\n\ngo 1.26\n")
	s.Write("source/main.go", smallestGo)
	s.Write("rows.jsonl", "1\n2\n")
	t.Setenv("TMPDIR", filepath.Join(s.Dir, "absent"))
	t.Setenv("GOTMPDIR", "")
	if err := os.Unsetenv("GOTMPDIR"); err != nil {
		t.Fatal(err)
	}

	s.Must("build", "--root", "source", "source/job.js", "-o", "plugins/job.wasm")
	s.Must("build", "source/main.go", "--no-start", "-o", "go.wasm")
	s.Start()
	s.Must("send", "q", "job", "--lines", "rows.jsonl")
	if got := s.Must("send", "q", "job", "--payload", "hello", "--wait"); !strings.Contains(got, "hello") {
		t.Errorf("send --wait printed %q, want the result hello", got)
	}
	s.Must("runs")
	s.Must("bench", "--count", "10", "--rate", "0")
	for _, pattern := range []string{"*guesthand-*", "data/*guesthand-*"} {
		if left, err := filepath.Glob(filepath.Join(s.Dir, pattern)); err != nil || len(left) > 0 {
			t.Errorf("the commands have left %v (error %v), want nothing", left, err)
		}
	}
}

const smallestGo = `package main

//go:wasmexport handle
func handle() int64 { return 0 }

func main() {}
`
