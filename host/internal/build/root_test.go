//go:build unix

package build

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// writeUpload makes a folder up with files, links and a pipe, and a file beside that folder.
func writeUpload(t *testing.T) {
	writeFiles(t, "secret", "up/h.py", "up/data/a", "up/.git/config")
	err := errors.Join(os.Symlink("data/a", "up/inner"), os.Symlink("../secret", "up/outer"), os.Symlink("up/h.py", "into"),
		syscall.Mkfifo("up/pipe", 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

func TestCopyRoot(t *testing.T) {
	writeUpload(t)
	root, err := copyRoot(t.Context(), "up/")
	if err != nil {
		t.Fatal(err)
	}
	checktest.Prints(t, "the copy's name", filepath.Base(root.dir), "up")
	checktest.Prints(t, "leftOut", root.leftOut, "[outer pipe]")
	names, err := fs.Glob(os.DirFS(root.dir), "*")
	checktest.Prints(t, "the copy's entries", []any{names, err}, "[[data h.py inner] <nil>]")
	text, err := os.ReadFile(filepath.Join(root.dir, "inner"))
	checktest.Prints(t, "the text behind the link", []any{string(text), err}, "[up/data/a <nil>]")
	for path, want := range map[string]string{
		"up": "up <nil>", "up/h.py": "up/h.py <nil>", "up/inner": "up/inner <nil>",
		"up/outer": " up/outer is not inside --root up/", "up/gone": " up/gone is not inside --root up/", "into": " into is not inside --root up/",
	} {
		located, err := root.locateNamed(path)
		checktest.Prints(t, "locateNamed("+path+")", fmt.Sprint(root.withOriginalPaths(located), " ", err), want)
	}
	checktest.Prints(t, "remove()", root.remove(), nil)
	if _, err := os.Stat(filepath.Dir(root.dir)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat() after remove = %v, want a missing folder", err)
	}
}

func TestBoundsOfACopy(t *testing.T) {
	writeUpload(t)
	from, err := os.OpenRoot("up")
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	info, err := from.Stat("h.py")
	if err != nil {
		t.Fatal(err)
	}
	for want, r := range map[string]*rootCopy{
		"<nil>":                                 {files: maxRootFiles - 1, bytesLeft: info.Size()},
		"the folder has more than 500000 files": {files: maxRootFiles, bytesLeft: info.Size()},
		"the folder has more than 4 GiB":        {bytesLeft: info.Size() - 1},
	} {
		r.dir = t.TempDir()
		checktest.Prints(t, "copy()", r.copy(from, "h.py", fs.FileInfoToDirEntry(info)), want)
	}

	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	_, err = copyRoot(stopped, "up")
	checktest.Prints(t, "copyRoot() after a stop", err, context.Canceled)
	left, err := os.ReadDir(temp)
	checktest.Prints(t, "the temporary files", []any{left, err}, "[[] <nil>]")
	if _, err := copyRoot(t.Context(), temp); !strings.Contains(fmt.Sprint(err), "where build copies it") {
		t.Errorf("copyRoot() of the temporary folder = %v, want a refusal", err)
	}
}

// failingBuilder fails with an error that names its request's paths.
type failingBuilder struct{ fakeBuilder }

func (b *failingBuilder) Collect(context.Context) (report.Report, error) {
	return report.Report{}, fmt.Errorf("%s %s %s", b.request.Root, b.request.File, b.request.Include)
}

func TestRunWithRoot(t *testing.T) {
	writeUpload(t)
	var log strings.Builder
	r := Request{File: "up/h.py", Root: "up", Include: []string{"up/data"}, SkipStart: true, Log: slog.New(slog.NewTextHandler(&log, nil))}
	b := &failingBuilder{}
	language := Language{New: func(r Request) Builder {
		b.request = r
		return b
	}}
	_, _, err := Run(t.Context(), language, r)
	checktest.Prints(t, "the builder's error", err, "up up/h.py [up/data]")
	copied := b.request.Root
	checktest.Prints(t, "the builder's paths", []any{b.request.File, b.request.Include}, []any{copied + "/h.py", []string{copied + "/data"}})
	if _, err := os.Stat(copied); !filepath.IsAbs(copied) || err == nil {
		t.Errorf("the builder got the root %s, want a copy that is gone after the build", copied)
	}
	if want := "inside it (2): outer, pipe"; !strings.Contains(log.String(), want) {
		t.Errorf("the log is %q, want %q in it", &log, want)
	}
	for want, change := range map[string]func(*Request){
		"<nil>":                           func(*Request) {},
		"secret is not inside":            func(r *Request) { r.File = "secret" },
		"--include: secret is not inside": func(r *Request) { r.Include = []string{"secret"} },
		"--root gone: ":                   func(r *Request) { r.Root = "gone" },
	} {
		changed := r
		change(&changed)
		if _, _, err := Run(t.Context(), new(fakeBuilder).language(), changed); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("Run() = %v, want %s", err, want)
		}
	}
}

func TestNoWarningForACompleteCopy(t *testing.T) {
	writeFiles(t, "up/h.py", "up/worktree/.git")
	var log strings.Builder
	r := Request{File: "up/worktree/.git", Root: "up", SkipStart: true, Log: slog.New(slog.NewTextHandler(&log, nil))}
	var copied []byte
	language := Language{New: func(r Request) Builder {
		var err error
		copied, err = os.ReadFile(r.File)
		return &fakeBuilder{collectErr: err, module: Module{Wasm: []byte("wasm")}}
	}}
	wasm, _, err := Run(t.Context(), language, r)
	checktest.Prints(t, "Run()", fmt.Sprint(string(wasm), " ", err), "wasm <nil>")
	checktest.Prints(t, "the copy of a file with the name .git", string(copied), "up/worktree/.git")
	checktest.Prints(t, "the log", &log, "")
}
