//go:build unix

package synced

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func onFlush(t *testing.T, f func(*os.File) error) {
	before := flush
	flush = f
	t.Cleanup(func() { flush = before })
}

// The content reaches the disk before the file has its name, and each new name before the call returns.
func TestOrderOfSyncs(t *testing.T) {
	root := t.TempDir()
	dir := filepath.Join(root, "a", "b")
	file := filepath.Join(dir, "key")
	var got []string
	onFlush(t, func(f *os.File) error {
		what := f.Name()
		if content, err := os.ReadFile(what); err == nil {
			what = string(content)
		}
		_, err := os.Stat(file)
		got = append(got, fmt.Sprint(what, " ", err == nil))
		return f.Sync()
	})
	if err := errors.Join(MkdirAll(dir), WriteFile(file, []byte("content"), 0o644)); err != nil {
		t.Fatal(err)
	}
	if want := []string{root + " false", filepath.Dir(dir) + " false", "content false", dir + " true"}; !slices.Equal(got, want) {
		t.Errorf("synced %q, want %q", got, want)
	}
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o644 {
		t.Errorf("%v, %v", info, err)
	}
}

func TestFailureLeavesTheOldFile(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "key")
	if err := WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	onFlush(t, func(*os.File) error { return syscall.ENOSPC })
	if err := WriteFile(file, []byte("new"), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("the error is %v", err)
	}
	content, err := os.ReadFile(file)
	entries, listErr := os.ReadDir(dir)
	if err = errors.Join(err, listErr); err != nil || string(content) != "old" || len(entries) != 1 {
		t.Errorf("%q, %v, %v", content, entries, err)
	}
}
