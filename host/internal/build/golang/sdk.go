package golang

import (
	"io/fs"
	"path"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

const (
	sdkPath      = "github.com/guesthand/guesthand/abi/guest/go"
	queueingPath = "github.com/guesthand/guesthand/host/internal/build/golang/queueing"
)

// SDKFolder is the folder in which a Go module has its copy of the SDK.
const SDKFolder = "guesthand"

// SDK returns the files of the SDK's copy for the Go module with this path. The keys are paths below SDKFolder, with
// slashes.
func SDK(module string) (map[string]string, error) {
	own := `"` + module + "/" + SDKFolder
	return copyOf(guest.Files, "go", strings.NewReplacer(`"`+sdkPath, own, `"handler/guesthand`, own))
}

// copyOf returns the Go files below a folder, without tests. It rewrites their import paths and sets their language version,
// so that they compile inside another Go module.
func copyOf(from fs.FS, dir string, imports *strings.Replacer) (map[string]string, error) {
	files := map[string]string{}
	return files, fs.WalkDir(from, dir, func(file string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(from, file)
		files[strings.TrimPrefix(file, dir+"/")] = withVersion(imports.Replace(string(text)))
		return err
	})
}

// withVersion sets a file's language version in its build constraint, because the project's go.mod may name an older version
// than the file needs. It also drops the constraint "ignore" that keeps the patches out of guesthand's own build.
func withVersion(text string) string {
	line := "//go:build go1.24"
	if strings.Contains("\n"+text, "\npackage client\n") { // an application that uses only the client may have an older compiler
		line = "//go:build go1.22"
	}
	first, rest, _ := strings.Cut(text, "\n")
	switch tag, ok := strings.CutPrefix(first, "//go:build "); {
	case !ok:
		return line + "\n\n" + text
	case strings.Contains(tag, "||"):
		line += " && (" + tag + ")"
	case tag != "ignore":
		line += " && " + tag
	}
	return line + "\n" + rest
}
