package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// goPackage is a package as go list describes it.
type goPackage struct {
	ImportPath   string
	Dir          string
	Imports      []string
	TestImports  []string
	XTestImports []string

	folder string // from the repository's root, with slashes
	module string // the folder of its module
}

func (p *goPackage) hasTests() bool { return len(p.TestImports)+len(p.XTestImports) > 0 }

// isEndToEnd reports whether the package's tests run whole programs.
func (p *goPackage) isEndToEnd() bool { return strings.Contains(p.folder, "/e2e/") }

// listPackages lists packages of the module in a folder. It reads only their own files, so it downloads nothing.
func listPackages(ctx context.Context, module string, patterns ...string) (all []*goPackage, _ error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	c := command(ctx, "go", "list", "-C", module, "-e", "-json=ImportPath,Dir,Imports,TestImports,XTestImports")
	c.Args = append(c.Args, patterns...)
	c.Env = append(c.Env, "GOPROXY=off")
	out, err := output(c)
	if err != nil {
		return nil, err
	}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		p := &goPackage{module: module}
		if err := d.Decode(p); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		folder, err := filepath.Rel(root, p.Dir)
		if err != nil {
			return nil, err
		}
		p.folder = filepath.ToSlash(folder)
		all = append(all, p)
	}
}

// allPackages lists the packages of make test-all.
func (t *table) allPackages(ctx context.Context) ([]*goPackage, error) {
	all, err := listPackages(ctx, ".", t.Packages...)
	for _, module := range t.Modules {
		more, listErr := listPackages(ctx, module, "./...")
		all = append(all, more...)
		err = errors.Join(err, listErr)
	}
	return all, err
}

// sortSlowestFirst orders packages for go test, which starts them in the order given.
func (t *table) sortSlowestFirst(packages []*goPackage) {
	rank := func(p *goPackage) uint { return uint(slices.Index(t.Slowest, p.folder)) } // -1 comes last
	slices.SortStableFunc(packages, func(a, b *goPackage) int { return cmp.Compare(rank(a), rank(b)) })
}
