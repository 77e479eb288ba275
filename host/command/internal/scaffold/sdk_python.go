package scaffold

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/golang"
	"github.com/guesthand/guesthand/host/internal/build/python"
)

// asLibrary makes type checkers treat a copied file like an installed package: they use its types, and do not judge its
// code by the project's settings.
const asLibrary = "# mypy: ignore-errors\n" +
	"# pyright: basic, reportArgumentType=false, reportAssignmentType=false, reportAttributeAccessIssue=false\n" +
	"# pyright: reportIncompatibleMethodOverride=false, reportMissingImports=false, reportOptionalMemberAccess=false\n" +
	"# pyright: reportReturnType=false\n"

// uvConstraints finds the list in a pyproject.toml that `new` has written. uv cannot read it from another file.
var uvConstraints = lazy.Regexp(`(?m)^constraint-dependencies = \[ # guesthand sdk updates this list[^\]]*\]`)

func copyPython(folder string) (copied, error) {
	files, constraints, err := pythonSDK()
	if err != nil {
		return copied{}, err
	}
	dir := filepath.Join(folder, golang.SDKFolder)
	if err := writeSDK(dir, files, "__init__.py", "_guesthand"); err != nil {
		return copied{}, err
	}
	use := "use it with: from guesthand.client import Client\nin tests: from guesthand import testing\n" +
		"install a handler's packages with: pip install -c " + filepath.Join(dir, "constraints.txt")
	return copied{dir, "guesthand.client", use}, updatePyproject(filepath.Join(folder, "pyproject.toml"), constraints)
}

// pythonSDK returns the files of the package guesthand, with its client and its test kit.
func pythonSDK() (files map[string][]byte, constraints []string, err error) {
	if files, err = embedded("python/lib/guesthand/", "*.py", "client/*.py", "_kit/*.py"); err != nil {
		return nil, nil, err
	}
	for name, text := range files {
		files[name] = append([]byte(asLibrary), text...)
	}
	constraints, err = python.Constraints()
	files["constraints.txt"] = constraintsFile(constraints)
	files["py.typed"] = nil
	return files, constraints, err
}

// addPythonSDK copies the package guesthand into the project.
func (p *Project) addPythonSDK() error {
	files, constraints, err := pythonSDK()
	if err != nil {
		return err
	}
	for name, text := range files {
		p.Files["guesthand/"+name] = text
	}
	err = p.render("templates/kits/python", "pyproject.toml.tmpl")
	p.Files["pyproject.toml"] = withUVConstraints(p.Files["pyproject.toml"], constraints)
	return err
}

func constraintsFile(constraints []string) []byte {
	return []byte("# The versions of packages with machine code that run in handlers. Give this file to pip or uv with -c.\n" +
		strings.Join(constraints, "\n") + "\n")
}

func withUVConstraints(pyproject []byte, constraints []string) []byte {
	list := "constraint-dependencies = [ # guesthand sdk updates this list\n"
	for _, line := range constraints {
		list += fmt.Sprintf("    %q,\n", line)
	}
	return []byte(uvConstraints.ReplaceAllString(string(pyproject), list+"]"))
}

func updatePyproject(file string, constraints []string) error {
	old, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if text := withUVConstraints(old, constraints); err == nil && !bytes.Equal(text, old) {
		return os.WriteFile(file, text, 0o644)
	}
	return err
}

func printConstraints(g *cli.Globals, out io.Writer) error {
	constraints, err := python.Constraints()
	if err != nil {
		return err
	}
	if g.JSON {
		return cli.JSONLine(out, map[string][]string{"constraints": constraints})
	}
	_, err = out.Write(constraintsFile(constraints))
	return err
}
