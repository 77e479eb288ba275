package author

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
	"github.com/guesthand/guesthand/host/internal/build"
)

// Source is the operate.Builder of one command.
type Source struct {
	request    build.Request
	neverStart bool
}

var _ operate.Builder = (*Source)(nil)

// AddFlags implements operate.Builder.
func (s *Source) AddFlags(c *cobra.Command) { addBuildFlags(c, &s.request) }

// HasFlags implements operate.Builder.
func (s *Source) HasFlags() bool { return !reflect.ValueOf(s.request).IsZero() }

// Builds implements operate.Builder.
func (s *Source) Builds(file string) bool {
	return slices.ContainsFunc(languages, func(l build.Language) bool { return slices.Contains(l.Extensions, filepath.Ext(file)) })
}

// Build implements operate.Builder.
func (s *Source) Build(c *cobra.Command, g *cli.Globals, file, job string) (module string, remove func(), err error) {
	s.request.File, s.request.SkipStart = file, s.request.SkipStart || s.neverStart
	wasm, _, err := buildModule(g, c, s.request, filepath.Join(filepath.Dir(file), job+".wasm"), true)
	if err != nil {
		return "", nil, err
	}
	dir, err := scratch.MakeDir("guesthand-module-")
	if err != nil {
		return "", nil, err
	}
	module = filepath.Join(dir, strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))+".wasm")
	if err := os.WriteFile(module, wasm, 0o600); err != nil {
		return "", nil, errors.Join(err, os.RemoveAll(dir))
	}
	return module, func() { _ = os.RemoveAll(dir) }, nil // the system tidies its temporary files too
}
