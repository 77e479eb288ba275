package main

import (
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"slices"
	"strings"
)

const frozenAdvice = `A package that is kept only for compatibility gets no new exported name, even if .make/api-added lists it.
Put the name below internal. Only the internal types for which the package has aliases may get new fields and methods.`

// isFrozen reports whether the comment of a package says that it is kept only for compatibility.
func isFrozen(files []string) bool {
	return slices.ContainsFunc(files, func(name string) bool {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.PackageClauseOnly|parser.ParseComments)
		if err != nil {
			log.Fatal(err)
		}
		return strings.Contains(strings.Join(strings.Fields(file.Doc.Text()), " "), "is kept only for compatibility")
	})
}

// newNames returns the exported names that only the second version of a package has. before is nil for a new package.
func newNames(before, after *types.Package) (names []string) {
	if before == nil {
		return []string{after.Path()}
	}
	for _, name := range after.Scope().Names() {
		if token.IsExported(name) && before.Scope().Lookup(name) == nil {
			names = append(names, after.Path()+"."+name)
		}
	}
	return names
}
