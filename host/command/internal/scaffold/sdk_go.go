package scaffold

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/golang"
)

// addGoSDK copies the packages of the Go SDK into the project. In the copies, the imports between these packages refer to
// the project's copies.
func (p *Project) addGoSDK() error {
	return fs.WalkDir(guest.Files, "go", func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		source, err := guest.Files.ReadFile(file)
		source = bytes.ReplaceAll(source,
			[]byte(`"github.com/guesthand/guesthand/abi/guest/go/`), []byte(`"handler/guesthand/`))
		p.Files["guesthand"+strings.TrimPrefix(file, "go")] = bytes.Replace(source,
			[]byte(`guesthand "github.com/guesthand/guesthand/abi/guest/go"`), []byte(`"handler/guesthand"`), 1)
		return err
	})
}

func copyGo(folder string) (copied, error) {
	root, module, err := findModule(folder)
	if err != nil {
		return copied{}, cli.Fail(cli.ExitUsage, "for another language, add --lang python or --lang typescript", err)
	}
	dir, path := filepath.Join(root, golang.SDKFolder), module+"/"+golang.SDKFolder
	texts, err := golang.SDK(module)
	if err != nil {
		return copied{}, err
	}
	files := map[string][]byte{}
	for name, text := range texts {
		files[name] = []byte(text)
	}
	return copied{dir, path, fmt.Sprintf("handlers import %q, and producers %q", path, path+"/client")},
		writeSDK(dir, files, "guesthand.go", "// Package guesthand is the SDK")
}

var moduleLine = lazy.Regexp(`(?m)^\s*module[\s("]+([^\s"]+)`)

// findModule returns the folder and the path of the module that contains a folder.
func findModule(folder string) (root, module string, err error) {
	if folder, err = filepath.Abs(folder); err != nil {
		return "", "", err
	}
	if _, err := os.Stat(folder); err != nil {
		return "", "", err
	}
	for root = folder; ; root = filepath.Dir(root) {
		text, err := os.ReadFile(filepath.Join(root, "go.mod"))
		m := moduleLine.FindSubmatch(text)
		switch {
		case m != nil:
			return root, string(m[1]), nil
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return "", "", err
		case err == nil || root == filepath.Dir(root):
			return "", "", fmt.Errorf("%s is not in a Go module; run go mod init", folder)
		}
	}
}
