package vet

import (
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// LackingPackages describes each installed package that a handler's own code goes on without, unless the configuration
// accepts that. Such code may drop a part of its work, and still succeed.
func LackingPackages(h *config.Handler, p declared.Program) (texts []string) {
	for _, d := range p.Of(declared.Lacks) {
		if !slices.Contains(h.OptionalPackages, d.Name) && !slices.Contains(h.OptionalPackages, "*") {
			texts = append(texts, fmt.Sprintf("%s cannot import the installed package %s, and goes on without it; "+
				"replace the package, or add %s to optional_packages", d.Note, d.Name, declared.Quote(d.Name)))
		}
	}
	return texts
}

// Rehearsal describes the danger of a module whose start calls its packages with made-up values, or returns "". losesData is true
// if such a value can reach the files of a granted folder.
func Rehearsal(h *config.Handler, p declared.Program) (text string, losesData bool) {
	if len(p.Of(declared.Rehearses)) == 0 {
		return "", false
	}
	places := "real requests"
	losesData = len(folders.GrantOf(h.Grants[folders.Key]).WritablePaths()) > 0
	if losesData {
		places += " and the files in its writable folders"
	}
	return "the start of a module from 0.7.0 may call its packages with made-up values, which can reach " + places +
		"; build the module again", losesData
}
