package main

import (
	"go/parser"
	"go/token"
	"log"
	"slices"
	"strings"
)

// exceptions are the new names that frozen packages may have. .make/api-added must list them too.
// Give each in the words of apidiff, with its reason: "./host/ledger.Row.Tree: added". Empty the list after a release.
var exceptions []string

const frozenAdvice = `A package that is kept only for compatibility gets no new exported name, even if .make/api-added lists it.
Move the code that needs the name below internal, and leave an alias for each released type that moves with it.`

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

// isRefused reports whether a frozen package must not have a change, which is given in the words of apidiff.
func isRefused(change string) bool {
	return strings.HasSuffix(change, ": added") && !slices.Contains(exceptions, change)
}
