package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFindsWhatOneSystemLacks(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":  "module m\n\ngo 1.26\n",
		"main.go": "package main\n\nimport \"syscall\"\n\nfunc main() { syscall.Kill(1, 0) }\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := check(dir, "darwin"); err != nil {
		t.Errorf("darwin: %v", err)
	}
	if err := check(dir, "windows"); err == nil || !strings.Contains(err.Error(), "main.go:5:23: undefined: syscall.Kill") {
		t.Errorf("windows: %v", err)
	}
	const test = "package main\n\nimport \"syscall\"\n\nvar _ = syscall.Gettid\n"
	if err := os.WriteFile(filepath.Join(dir, "main_test.go"), []byte(test), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := check(dir, "darwin"); err == nil || !strings.Contains(err.Error(), "main_test.go:5:17: undefined: syscall.Gettid") {
		t.Errorf("darwin, with a test for Linux: %v", err)
	}
}
