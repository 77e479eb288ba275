package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// tree is the state of the working tree at one moment.
type tree struct {
	files       map[string]trackedFile // by the path from the repository's root
	uncommitted []string               // the changed and the new files
	ignored     []string               // the files that Git ignores
}

type trackedFile struct {
	content string // Git's mode and Git's name for the bytes, which are the same in every clone
	written int64  // the time shows an edit that was taken back
}

func (f trackedFile) isLink() bool { return strings.HasPrefix(f.content, "120000 ") }

func readTree(ctx context.Context) (tree, error) {
	// Without the optional lock, a commit during a run does not find the index locked.
	status, statusErr := output(command(ctx, "git", "--no-optional-locks", "status", "--porcelain", "-z", "--no-renames",
		"--untracked-files=all"))
	index, indexErr := output(command(ctx, "git", "ls-files", "-z", "-v", "--stage"))
	ignored, ignoredErr := output(command(ctx, "git", "ls-files", "-z", "--others", "--ignored", "--exclude-standard"))
	if err := errors.Join(statusErr, indexErr, ignoredErr); err != nil {
		return tree{}, err
	}
	t := tree{files: map[string]trackedFile{}, ignored: splitAtNull(ignored)}
	for _, entry := range splitAtNull(status) {
		t.uncommitted = append(t.uncommitted, entry[len("XY "):])
	}
	for _, entry := range splitAtNull(index) {
		content, file, _ := strings.Cut(entry, "\t")
		content, watched := strings.CutPrefix(content, "H ")
		if !watched {
			return tree{}, fmt.Errorf("git does not watch %s for changes", file)
		}
		info, err := os.Lstat(file)
		if errors.Is(err, fs.ErrNotExist) {
			t.uncommitted = append(t.uncommitted, file)
			continue
		}
		if err != nil {
			return tree{}, err
		}
		t.files[file] = trackedFile{content, info.ModTime().UnixNano()}
	}
	return t, nil
}

func splitAtNull(list []byte) []string {
	return strings.FieldsFunc(string(list), func(r rune) bool { return r == 0 })
}

// touchedSince returns the files that were written, added or removed since a clean state. A file may be listed twice.
func (t tree) touchedSince(clean tree) (touched []string) {
	for file, state := range t.files {
		if state != clean.files[file] {
			touched = append(touched, file)
		}
	}
	for file := range clean.files {
		if _, ok := t.files[file]; !ok {
			touched = append(touched, file)
		}
	}
	return append(touched, t.uncommitted...)
}
